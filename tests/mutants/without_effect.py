"""Mistakes that no test can notice, each with the reason."""

from __future__ import annotations

#: By what ``make mutants`` prints for it.
WITHOUT_EFFECT: dict[str, str] = {}
