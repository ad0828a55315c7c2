"""Whether the matching kernel was compiled, or the reference book runs in its place."""

from collections.abc import Iterator
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

from matchengine.cli.exits import complain
from matchengine.errors import MatchEngineError
from matchengine.exchange.matching_engine import IS_COMPILED

#: Exists in a source checkout only.
_SETUP = Path(__file__).parents[3] / "setup.py"
_SLOW_BOOK = (
    "this installation has no compiled kernel, so it uses the slow order book, which gives the same results;"
    " for more speed, install a compiled wheel, or install again with gcc or clang and Python's headers"
)


def describe() -> str:
    """The kind of build as text."""
    return "compiled" if IS_COMPILED else "plain Python, which is slow"


def _module_of(source: Path) -> Path | None:
    """The compiled module that this Python imports.  Those of other versions may lie beside it."""
    candidates = (source.with_suffix(suffix) for suffix in EXTENSION_SUFFIXES)
    return next(filter(Path.exists, candidates), None)


def _sources() -> Iterator[Path]:
    """What may have been compiled: a ``.pyx`` file, or Python whose types are in a ``.pxd`` file."""
    yield from (_SETUP.parent / "src").rglob("*.pyx")
    yield from filter(Path.exists, (types.with_suffix(".py") for types in (_SETUP.parent / "src").rglob("*.pxd")))


def is_stale() -> bool:
    """Whether a compiled module in this checkout is older than its source, or than a ``.pxd`` file beside that."""
    return _SETUP.exists() and any(
        file.stat().st_mtime > module.stat().st_mtime
        for source in _sources()
        if (module := _module_of(source))
        for file in (source, *source.parent.glob("*.pxd"))
    )


def require_fresh() -> None:
    """Raise MatchEngineError if :func:`is_stale`."""
    if is_stale():
        raise MatchEngineError("the compiled kernel is older than its source; run make kernel")


def check_kernel() -> None:
    """Refuse a stale kernel, and say if there is none.  Installers hide what the build has said.

    A command that runs an exchange calls this once.  A node has the same fact in its log instead.
    """
    require_fresh()
    if not IS_COMPILED:
        complain(_SLOW_BOOK)
