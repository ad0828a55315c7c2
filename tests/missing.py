"""Tests that need what a machine may not have."""

from __future__ import annotations

import importlib.util
import os

import pytest


def skip_unless_required(variable: str, reason: str) -> None:
    """Skip the test, or fail where the variable says that nothing may be missing."""
    if os.environ.get(variable) == "1":
        pytest.fail(reason)
    pytest.skip(reason)


def require_notebook_packages(*names: str) -> None:
    for name in names:
        if importlib.util.find_spec(name) is None:
            reason = f"the package {name} is not installed: make notebook-packages installs it"
            skip_unless_required("MATCHENGINE_REQUIRE_NOTEBOOK", reason)
