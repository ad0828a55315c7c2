"""Where the bot is in its code, for messages."""

from __future__ import annotations

import sysconfig
import threading
import traceback
from collections.abc import Collection
from pathlib import Path
from typing import Final

from .masking import masked
from .private_names import current_frames

_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")
_OWN_PACKAGE: Final = str(Path(__file__).parents[3])


def stack_of(ident: int | None) -> list[traceback.FrameSummary]:
    """The calls of a thread, without ours."""
    frame = current_frames().get(ident or 0)
    return _without_ours(traceback.extract_stack(frame)) if frame else []


def _without_ours(stack: list[traceback.FrameSummary]) -> list[traceback.FrameSummary]:
    return [each for each in stack if not each.filename.startswith((_OWN_PACKAGE, "<frozen"))]


def _nearest(stack: list[traceback.FrameSummary]) -> traceback.FrameSummary:
    """The last call in the bot's own code if there is one, or else in a package."""
    installed = [each for each in stack if "-packages" in each.filename]
    own = [each for each in stack if each not in installed and not each.filename.startswith(_STANDARD_LIBRARY)]
    return (own or installed or stack)[-1]


def places_of(idents: Collection[int | None]) -> str:
    """A line for each of these threads."""
    names = {each.ident: each.name for each in threading.enumerate()}
    lines = []
    for ident in idents:
        if stack := stack_of(ident):
            place = _nearest(stack)
            name = names.get(ident, "a thread")
            lines.append(f"  {name} at {place.filename}:{place.lineno}: {masked(place.line or '')}")
    return "\n".join(lines)


def trace_of(error: BaseException) -> tuple[str, list[str]]:
    """The file and the line that are most likely at fault, and all calls."""
    stack = _without_ours(traceback.extract_tb(error.__traceback__))
    if not stack:
        return "", []
    place = _nearest(stack)
    return f"{place.filename}:{place.lineno}", [f"{each.filename}:{each.lineno} in {each.name}" for each in stack]
