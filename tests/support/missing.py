"""Tests that need a package which ``make venv`` does not install."""

import importlib.util

import pytest


def require_packages(*names: str) -> None:
    """Unlike ``pytest.importorskip``, it imports nothing: most of these packages are used in another process."""
    for name in names:
        if importlib.util.find_spec(name) is None:
            pytest.skip(f"the package {name} is not installed: tests/install.sh clients installs it")
