"""A pytest plugin: ``-p plain_kernel`` runs all tests as where the kernel could not be compiled."""

from __future__ import annotations

import sys
from importlib.machinery import PathFinder, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path

import pytest

KERNEL = "matchengine.exchange.kernel"


class SourceOnly(PathFinder):
    """Finds the kernel's modules as source, compiled or not, and no other module that is compiled."""

    @classmethod
    def find_spec(cls, fullname, path=None, target=None):
        if not fullname.startswith("matchengine."):
            return None
        file = Path(*path) / f"{fullname.rpartition('.')[2]}.py"
        if not fullname.startswith(f"{KERNEL}."):
            if file.with_suffix(".pyx").exists():
                raise ModuleNotFoundError(fullname)
            return None
        return spec_from_file_location(fullname, file, loader=SourceFileLoader(fullname, str(file)))


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests():
    """Before the first of them imports the kernel."""
    sys.meta_path.insert(0, SourceOnly)
