"""What others get: a source distribution from which everything can be built and tested, and all commands installed."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import tomllib
import zipfile
from pathlib import Path

import pytest

from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.replication.contracts.backend import BackendName
from matchengine.replication.storage.data_dir import DataDir

ROOT = Path(__file__).resolve().parents[2]
pytestmark = pytest.mark.ci

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]


@pytest.mark.nightly
def test_the_source_distribution_has_every_file(tmp_path):
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=False)
    if listed.returncode != 0:
        pytest.skip("not a git checkout")
    subprocess.run(
        [sys.executable, "setup.py", "--quiet", "sdist", "--dist-dir", tmp_path],
        cwd=ROOT,
        env={**os.environ, "MATCHENGINE_COMPILE": "0"},
        capture_output=True,
        check=True,
    )
    (archive,) = tmp_path.iterdir()
    with tarfile.open(archive) as packed:
        inside = {name.partition("/")[2] for name in packed.getnames()}
    kept = {name for name in listed.stdout.decode().split("\0") if name and not name.startswith(".")}
    assert {name for name in kept - inside if (ROOT / name).exists()} == set()


def build_wheel(directory, choice):
    # Otherwise builds that run side by side overwrite each other's metadata in src.
    own_metadata = ("egg_info", "--egg-base", directory)
    command = [sys.executable, "setup.py", "--quiet", *own_metadata, "bdist_wheel", "-d", directory]
    subprocess.run(command, cwd=ROOT, env={**os.environ, "MATCHENGINE_COMPILE": choice}, check=True)
    (wheel,) = directory.glob("*.whl")
    return wheel


def licences_of(packed):
    metadata = packed.read(f"matchengine-{PROJECT['version']}.dist-info/METADATA").decode()
    return set(re.search("License-Expression: (.*)", metadata)[1].split(" AND "))


@pytest.mark.nightly
def test_a_wheel_for_any_platform_has_every_module(tmp_path):
    """``make wheel`` also installs what it builds; this test only looks into it."""
    wheel = build_wheel(tmp_path, "0")
    assert wheel.name.endswith("-py3-none-any.whl")
    with zipfile.ZipFile(wheel) as packed:
        inside = set(packed.namelist())
        assert licences_of(packed) == {"Apache-2.0", "MIT"}
    assert inside >= {str(path.relative_to(ROOT / "src")) for path in (ROOT / "src" / "matchengine").rglob("*.py")}
    page = (path for path in (ROOT / "src/matchengine/gateways/web/desk/page").rglob("*") if path.is_file())
    assert inside >= {str(path.relative_to(ROOT / "src")) for path in page}
    assert not any(name.endswith((".so", "matchengine-hashicorp")) for name in inside)


@pytest.mark.nightly
def test_a_package_without_the_engine_gives_the_command_that_builds_it(tmp_path, go_programs):
    installed = tmp_path / "site packages"
    shutil.unpack_archive(build_wheel(tmp_path, "0"), installed, "zip")
    environment = {**os.environ, "PYTHONPATH": str(installed), "MATCHENGINE_HASHICORP": "", "PATH": ""}
    DataDir.open(tmp_path / "a", "a", engine=BackendName.HASHICORP).close()
    command = [sys.executable, "-m", "matchengine.cli.main", "log", "show", tmp_path / "a"]
    refused = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    advice = shlex.split(refused.stderr.partition("and run: ")[2])
    assert refused.returncode
    assert str(installed / "matchengine" / "hashicorp-engine") in advice
    subprocess.run(advice, cwd=tmp_path, check=True)
    subprocess.run(command, env=environment, check=True)


#: The first of these phrases that a licence has tells which it is.
PHRASES = {
    "Mozilla Public License": "MPL-2.0",
    "Apache License": "Apache-2.0",
    "Permission is hereby granted, free of charge": "MIT",
    "Neither the name": "BSD-3-Clause",
    "Redistributions in binary form": "BSD-2-Clause",
}


@pytest.mark.skipif(not IS_COMPILED, reason="there is no compiled kernel to copy")
@pytest.mark.nightly
def test_a_wheel_with_the_engine_names_its_platform_and_the_licence_of_each_module(tmp_path, go_programs):
    wheel = build_wheel(tmp_path, "copy")
    assert f"-cp3{sys.version_info.minor}-cp3{sys.version_info.minor}" in wheel.name
    assert not wheel.name.endswith("-any.whl")
    with zipfile.ZipFile(wheel) as packed:
        declared = licences_of(packed)
        program = packed.read("matchengine/hashicorp-engine/matchengine-hashicorp")
        notices = packed.read("matchengine/hashicorp-engine/NOTICES.txt").decode()
    linked = {b"@".join(each).decode() for each in re.findall(rb"\ndep\t(\S+)\t(\S+)", program)}
    texts = dict(re.findall(r"===== (\S+): LICENSE\S*\n(.*?)(?=\n===== |\Z)", notices, re.DOTALL))
    assert len(linked) > 20
    assert linked < texts.keys()
    found = {next((name for phrase, name in PHRASES.items() if phrase in text), text) for text in texts.values()}
    assert found == declared


def build_small_module(directory, source, **variables):
    shutil.copy(ROOT / "setup.py", directory)
    package = directory / "src" / "small"
    package.mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "module.pyx").write_text(source)
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--build-lib", "src"]
    return subprocess.run(
        command, cwd=directory, env=os.environ | variables, capture_output=True, text=True, check=False
    )


UNUSABLE_COMPILERS = {
    "no compiler": {"CC": "no-such-compiler"},
    "no headers": {"CFLAGS": "-nostdinc"},
    "no wide integers": {"CFLAGS": "-D__int128=no_such_type"},
    "no linker": {"LDSHARED": "false"},
}


@pytest.mark.parametrize("variables", UNUSABLE_COMPILERS.values(), ids=UNUSABLE_COMPILERS)
def test_a_build_without_a_usable_compiler_continues_and_translates_nothing(tmp_path, variables):
    built = build_small_module(tmp_path, "Cython would refuse this", MATCHENGINE_COMPILE="", **variables)
    assert built.returncode == 0, built.stderr
    assert "plain Python will run" in built.stderr
    assert "module.pyx" not in built.stderr
    assert not list(tmp_path.rglob("*.so"))


def test_a_build_that_has_to_compile_fails_without_a_compiler(tmp_path):
    built = build_small_module(tmp_path, "", MATCHENGINE_COMPILE="1", CC="no-such-compiler")
    assert built.returncode == 1
    assert "no-such-compiler" in built.stderr


def test_a_module_is_compiled_for_the_full_api_of_one_python(tmp_path):
    source = "cdef extern from *:\n    bint CYTHON_COMPILING_IN_CPYTHON\nprint(CYTHON_COMPILING_IN_CPYTHON)\n"
    built = build_small_module(tmp_path, source, MATCHENGINE_COMPILE="1", CFLAGS="-O0")
    assert built.returncode == 0, built.stderr
    printed = subprocess.check_output([sys.executable, "-c", "import small.module"], cwd=tmp_path / "src", text=True)
    assert printed == "True\n"
    assert (tmp_path / "src" / "small" / f"module{sysconfig.get_config_var('EXT_SUFFIX')}").exists()


def test_every_command_is_installed():
    steps = subprocess.run(
        ["make", "--no-print-directory", "-n", "install", "PREFIX=/prefix"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    last = steps.rstrip().replace("\\\n", "").splitlines()[-1]
    assert all(f"/bin/{command} " in last for command in PROJECT["scripts"])
