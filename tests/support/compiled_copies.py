"""Copies of the checkout whose modules are compiled with other flags."""

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def compile_copy(directory: Path, **variables: str) -> None:
    """Copy the checkout into the directory, and compile all its modules there."""
    left_out = shutil.ignore_patterns(".*", "build", "dist", "*.so", "*.egg-info", "__pycache__")
    shutil.copytree(ROOT, directory, ignore=left_out, dirs_exist_ok=True)
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]
    subprocess.run(command, cwd=directory, env=os.environ | variables | {"MATCHENGINE_COMPILE": "1"}, check=True)


def check_book(directory: Path, environment: Mapping[str, str]) -> None:
    """Run the book's tests in such a copy, except the nightly ones."""

    def run(*arguments: str) -> None:
        variables = {**environment, "PYTHONPATH": str(directory / "src")}
        subprocess.run([sys.executable, *arguments], cwd=directory, env=variables, check=True)

    # If these could not be imported, plain Python would run in their place, and pass.
    run("-c", "import matchengine.book.fast_calls, matchengine.book.fast_rows")
    # Capturing the file descriptors would swallow the last words of a process that crashes.
    run("-m", "pytest", "-q", "--capture=sys", "-m", "not nightly", "tests/book")
