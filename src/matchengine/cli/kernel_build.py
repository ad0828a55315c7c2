"""Whether the matching kernel was compiled or runs as plain Python."""

from __future__ import annotations

from pathlib import Path

from matchengine.errors import MatchEngineError
from matchengine.exchange import kernel
from matchengine.exchange.matching_engine import IS_COMPILED

_DIRECTORY = Path(kernel.__file__).parent
#: Exists in a source checkout only.
_SETUP = _DIRECTORY.parents[3] / "setup.py"
_SOURCES = (".py", ".pyx", ".pxd")


def describe() -> str:
    """The kind of build as text."""
    return "compiled" if IS_COMPILED else "plain Python, which is slow"


def is_stale() -> bool:
    """Whether the compiled kernel in this checkout, or another compiled module, is older than its source.

    Python imports the compiled module, so changes of the source would have no effect.
    """
    if not (_SETUP.exists() and IS_COMPILED):
        return False
    builds = [(list(_DIRECTORY.glob("*.so")), [file for file in _DIRECTORY.iterdir() if file.suffix in _SOURCES])]
    builds += [
        (list(source.parent.glob(f"{source.stem}.*so")), [source, *source.parent.glob("*.pxd")])
        for source in (_SETUP.parent / "src").rglob("*.pyx")
    ]
    return any(
        max(file.stat().st_mtime for file in sources) > min(file.stat().st_mtime for file in modules)
        for modules, sources in builds
        if modules and sources
    )


def require_fresh() -> None:
    """Raise MatchEngineError if :func:`is_stale`."""
    if is_stale():
        raise MatchEngineError("the compiled kernel is older than its source; run make kernel")
