"""The commands that ``up`` proposes start this program in another shell, however it was installed."""

import os
import shutil
import sys
import sysconfig
from pathlib import Path

import pytest

from matchengine.cli.up import _program


@pytest.fixture
def scripts(tmp_path, monkeypatch):
    """The directory of an environment's commands, which is all that PATH has, as with uvx."""
    directory = tmp_path / "environment" / "scripts"
    directory.mkdir(parents=True)
    monkeypatch.setattr(sysconfig, "get_path", lambda name: str(directory))
    monkeypatch.setenv("PATH", str(directory))
    return directory


def install(directory):
    return shutil.copy(sys.executable, directory / f"matchengine{sysconfig.get_config_var('EXE')}")


def test_a_command_in_a_lasting_path_needs_only_its_name(scripts, tmp_path, monkeypatch):
    install(scripts)
    install(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert _program() == ["matchengine"]


def test_a_command_of_an_environment_elsewhere_has_its_whole_path(scripts):
    script = install(scripts)
    assert [*map(Path, _program())] == [script]


def test_a_command_below_the_working_directory_has_a_relative_path(scripts, tmp_path, monkeypatch):
    script = install(scripts)
    monkeypatch.chdir(tmp_path)
    assert [*map(Path, _program())] == [script.relative_to(tmp_path)]


def test_without_a_command_python_runs_the_module(scripts):
    assert _program() == [sys.executable, "-P", "-m", "matchengine.cli.main"]
