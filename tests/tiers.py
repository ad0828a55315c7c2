"""Puts single cases of a parametrized test into a later tier: ``[0, *nightly(range(1, 20))]``."""

from __future__ import annotations

import pytest


def ci(cases):
    return _marked(cases, pytest.mark.ci)


def nightly(cases):
    return _marked(cases, pytest.mark.nightly)


def nightly_between(cases):
    """The first and the last case stay in their tier, such as the oldest and the newest release."""
    cases = list(cases)
    if len(cases) < 3:
        return cases
    return [cases[0], *nightly(cases[1:-1]), cases[-1]]


def _marked(cases, mark):
    """A tuple holds the values of several arguments."""
    return [pytest.param(*(case if isinstance(case, tuple) else [case]), marks=mark) for case in cases]
