"""Files that cannot read ``.python-version`` agree with it."""

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
OLDEST = (ROOT / ".python-version").read_text().strip()
SETTINGS = tomllib.loads((ROOT / "pyproject.toml").read_text())
#: The oldest first.
VERSIONS = re.findall(r"Python :: (3\.\d+)", "\n".join(SETTINGS["project"]["classifiers"]))


def test_the_package_and_the_container_have_the_oldest_python():
    assert VERSIONS[0] == OLDEST
    assert SETTINGS["project"]["requires-python"] == f">={OLDEST}"
    assert SETTINGS["tool"]["mypy"]["python_version"] == OLDEST
    assert f"ARG PYTHON_VERSION={OLDEST}\n" in (ROOT / "ops/Containerfile").read_text()


def test_the_newest_python_is_tested():
    assert f"NEWEST_PYTHON ?= python{VERSIONS[-1]}\n" in (ROOT / "Makefile").read_text()


def test_the_workflow_builds_a_wheel_for_each_python():
    assert SETTINGS["tool"]["cibuildwheel"]["build"] == [f"cp{each.replace('.', '')}-*" for each in VERSIONS]
