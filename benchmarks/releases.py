"""The versions of the program that a run measures: this one, and an earlier one beside it."""

import re
import shutil
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path

from benchmarks.flow import ROOT


@dataclass(frozen=True)
class Release:
    """A directory with the source and its compiled kernel, and a Python that has its packages."""

    name: str
    directory: Path
    interpreter: str

    def python(self, *arguments: str) -> list[str]:
        """The command that runs its Python on its source, with the benchmarks of this checkout on its path."""
        return ["env", f"PYTHONPATH={self.directory / 'src'}:{ROOT}", self.interpreter, "-P", *arguments]

    def has_futures(self) -> bool:
        return (self.directory / "src/matchengine/exchange/futures").is_dir()

    def has_quick_backtests(self) -> bool:
        return any(self.directory.glob("src/matchengine/**/backtest/stream_schedule.py"))


THIS = Release("matchengine", ROOT, sys.executable)

#: The program that the links of this virtual environment lead to.
_PYTHON = Path(sys.executable).resolve()


def this_version() -> str:
    """The version of this checkout, which an installation may not have followed."""
    return tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]


def earlier_release(source: str) -> Release:
    """From a directory with a built .venv, or from a commit, which is built in build/; ValueError for anything else."""
    directory = Path(source).absolute()
    if not directory.is_dir():
        return _built(source)
    interpreter = directory / ".venv" / "bin" / "python"
    if not interpreter.exists():
        raise ValueError(f"{source} has no .venv; run make venv in it")
    # Two builds of one Python version can differ in speed by more than two releases do.
    if interpreter.resolve() != _PYTHON:
        raise ValueError(
            f"{source} runs on {interpreter.resolve()}, but both versions must run on {_PYTHON};"
            f" run make clean venv PYTHON={_PYTHON} in it"
        )
    return Release(_version_of(directory.name), directory, str(interpreter))


def _version_of(name: str) -> str:
    """The version of a released commit, and otherwise the name itself.  Early releases misreport their own."""
    row = re.search(
        rf"^\| ([\d.]+) \| `{re.escape(name)}` \|", (ROOT / "docs/reference/releases.md").read_text(), re.MULTILINE
    )
    return row[1] if row else name


def _built(commit: str) -> Release:
    command = ["git", "rev-parse", "--short=8", "--verify", "--end-of-options", f"{commit}^{{commit}}"]
    name = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()
    if not name:
        raise ValueError(f"{commit!r} is neither a directory nor a commit of this repository")
    directory = ROOT / "build" / "releases" / name
    # The tree is unpacked whole or not at all.  Its Makefile knows whether it is built.
    if not directory.exists():
        unfinished = directory.with_suffix(".new")
        unfinished.mkdir(parents=True, exist_ok=True)
        archive = subprocess.run(["git", "archive", name], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
        subprocess.run(["tar", "-x", "-C", unfinished], input=archive, check=True)
        unfinished.rename(directory)
    # A release's HashiCorp backend works only with the Go program of that release.
    targets = ["venv", "engine"] if shutil.which("go") else ["venv"]
    subprocess.run(["make", "-C", directory, f"PYTHON={_PYTHON}", *targets], stdout=sys.stderr, check=True)
    return earlier_release(str(directory))
