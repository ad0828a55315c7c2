"""Compiled modules serve one version of Python, so each supported version needs a build of its own."""

import os
import re
import tomllib

import pytest

from compiled_copies import ROOT, check_book, compile_copy

PYTHONS = ROOT / "build/pythons"
SETTINGS = tomllib.loads((ROOT / "pyproject.toml").read_text())
#: The oldest first.
VERSIONS = re.findall(r"Python :: (3\.\d+)", "\n".join(SETTINGS["project"]["classifiers"]))


def test_the_workflow_builds_a_wheel_for_each_python():
    assert SETTINGS["tool"]["cibuildwheel"]["build"] == [f"cp{each.replace('.', '')}-*" for each in VERSIONS]


@pytest.mark.nightly
@pytest.mark.parametrize("version", [VERSIONS[0], VERSIONS[-1]])
def test_the_compiled_book_passes_its_tests_on_the_oldest_and_the_newest_python(version, tmp_path):
    python = PYTHONS / version / "bin/python"
    if not python.exists():
        pytest.skip(f"Python {version} is not installed: tests/install.sh pythons installs it")
    compile_copy(tmp_path, python)
    check_book(tmp_path, python, os.environ)
