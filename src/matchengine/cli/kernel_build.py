"""Whether the matching kernel was compiled, or the reference book runs in its place."""

from __future__ import annotations

from pathlib import Path

from matchengine.errors import MatchEngineError
from matchengine.exchange.matching_engine import IS_COMPILED

#: Exists in a source checkout only.
_SETUP = Path(__file__).parents[3] / "setup.py"


def describe() -> str:
    """The kind of build as text."""
    return "compiled" if IS_COMPILED else "plain Python, which is slow"


def is_stale() -> bool:
    """Whether a compiled module in this checkout is older than its source, or than a ``.pxd`` file beside that."""
    return _SETUP.exists() and any(
        file.stat().st_mtime > module.stat().st_mtime
        for source in (_SETUP.parent / "src").rglob("*.pyx")
        for module in source.parent.glob(f"{source.stem}.*so")
        for file in (source, *source.parent.glob("*.pxd"))
    )


def require_fresh() -> None:
    """Raise MatchEngineError if :func:`is_stale`."""
    if is_stale():
        raise MatchEngineError("the compiled kernel is older than its source; run make kernel")
