"""The releases, from the git history."""

import io
import shutil
import subprocess
import zipfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
#: Their commits by version, the oldest first.
RELEASES = {
    "0.1.0": "2d6f9aa",
    "0.2.0": "7f92ef4c",
    "0.3.0": "263a4f69",
    "0.4.0": "b9d11634",
    "0.5.0": "4223b48a",
    "0.6.0": "b7b1b2f4",
    "0.7.0": "faf2a2ca",
    "0.8.0": "0d1c218d",
    "0.9.0": "8593ca9a",
    "0.10.0": "39371965",
    "0.11.0": "9b916f8f",
}
#: The only release whose programs may run beside today's.
PREVIOUS = list(RELEASES)[-1]

_programs = {}


def releases_since(version):
    """``version`` and the later versions."""
    versions = list(RELEASES)
    return versions[versions.index(version) :]


def program_at(commit, tmp_path_factory):
    """The sources of an older version.  Tests share them, because Python takes seconds to compile each copy."""
    if commit not in _programs:
        _programs[commit] = files_at(commit, tmp_path_factory, "src")
    return _programs[commit]


def files_at(commit, tmp_path_factory, name):
    """A new copy of the directory ``name`` of an older version; without history a test is skipped."""
    reason = "git is not installed"
    if shutil.which("git") is not None:
        command = ["git", "archive", "--format=zip", commit, name]
        archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
        if archive.returncode == 0:
            directory = tmp_path_factory.mktemp("old")
            zipfile.ZipFile(io.BytesIO(archive.stdout)).extractall(directory)
            return directory / name
        reason = f"commit {commit[:7]} is not in the repository's history: {archive.stderr.decode().strip()}"
    return pytest.skip(reason)
