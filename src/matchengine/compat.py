"""What earlier releases offered under another spelling: modules, names, members, arguments, flags and keys of JSON.

Rules of this file.  An old spelling is written here and in the changelog, and nowhere else; other modules have a hook
of one line at most.  Its use gives a DeprecationWarning at the line of the user's program.  Every layer may import this
module, so it reaches the others by name only, and not before an old spelling is used.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from functools import partial, wraps
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import FrameType, ModuleType
from typing import Annotated, Any, Final, TypeVar, cast

import msgspec

F = TypeVar("F", bound=Callable[..., Any])

#: Old places and their successors: ``module``, with all of its names, or ``module:name``, which takes precedence.
#: A module that is gone needs no file.  One that stays but has lost names or submodules needs :func:`moved_from`.
MOVED: Final = {
    "matchengine.client:NoLeaderError": "matchengine:NoLeaderError",
    "matchengine.client:SessionExpiredError": "matchengine:SessionExpiredError",
    "matchengine.client:SessionRefusedError": "matchengine:SessionRefusedError",
    "matchengine.client.calls:may_retry": "matchengine.client:may_retry",
    "matchengine.raft.config": "matchengine.raft.settings",
}

#: Flags that are gone, by command: each stands for this value of another option.
FLAGS: Final = {"submit": {"ioc": ("tif", "ioc")}}


def warn(old: str, new: str) -> None:
    """Warn at the nearest line that is not ours; Python shows that in a main program and in tests."""
    frame: FrameType | None = sys._getframe()  # noqa: SLF001 - documented, in spite of its name
    level = 1
    while frame and (module := frame.f_globals.get("__name__", "")).partition(".")[0] in ("matchengine", "importlib"):
        # The module warnings does not count the frames of the import system.
        level += not module.startswith("importlib._bootstrap")
        frame = frame.f_back
    warnings.warn(f"{old} is deprecated; use {new}", DeprecationWarning, stacklevel=level)


def _find(place: str) -> Any:
    """The object at ``module`` or ``module:name``."""
    module, _, name = place.partition(":")
    return getattr(import_module(module), name) if name else import_module(module)


# --- modules and names ---------------------------------------------------------------------


def moved_from(module: str) -> Callable[[str], Any]:
    """The ``__getattr__`` of a module that has lost names or submodules."""
    return partial(_moved_name, module)


def _moved_name(module: str, name: str) -> Any:
    old, successor = f"{module}:{name}", MOVED.get(module)
    if name == "__path__" and _has_moved(f"{module}."):
        return []  # Python looks for submodules in packages only
    if old in MOVED:
        new = MOVED[old]
    elif successor and not name.startswith("__") and hasattr(_find(successor), name):
        new = f"{successor}:{name}"
    else:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    warn(f"{module}.{name}", new.replace(":", "."))
    return _find(new)


def _has_moved(*prefixes: str) -> bool:
    return any(old.startswith(prefixes) for old in MOVED)


class MovedModules:
    """Finder and loader of the modules in :data:`MOVED`.

    Each is an empty module that hands out the objects of its successors, so no source is ever executed twice.
    """

    @classmethod
    def install(cls) -> None:
        """Python asks the last finder only for modules that no other has, so other imports cost nothing more."""
        sys.meta_path.append(cls)

    @classmethod
    def find_spec(cls, name: str, _path: Sequence[str] | None, _target: ModuleType | None = None) -> ModuleSpec | None:
        """See :class:`importlib.abc.MetaPathFinder`."""
        if name.startswith("matchengine.") and (name in MOVED or _has_moved(f"{name}:", f"{name}.")):
            return ModuleSpec(name, cast("Any", cls))
        return None

    @staticmethod
    def create_module(_spec: ModuleSpec) -> None:
        """See :class:`importlib.abc.Loader`."""

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        """See :class:`importlib.abc.Loader`."""
        vars(module)["__getattr__"] = moved_from(module.__name__)


# --- arguments, flags and keys -------------------------------------------------------------


def order_terms(terms: Mapping[str, Any]) -> Any:
    """The terms of ``ExchangeClient.new_order``, with a time in force in the place of ``ioc``."""
    if "ioc" not in terms:
        return terms
    warn("ioc=", "time_in_force=IOC")
    others = {name: value for name, value in terms.items() if name != "ioc"}
    return {**others, "time_in_force": _find("matchengine:IOC")} if terms["ioc"] else others


def old_flags(command: F) -> F:
    """``command`` with its :data:`FLAGS`, which its help does not show."""
    import inspect  # noqa: PLC0415 - the core has no other use for these

    from cyclopts import Parameter  # noqa: PLC0415

    flags, signature = FLAGS[command.__name__], inspect.signature(command)

    @wraps(command)
    def run(*arguments: Any, **options: Any) -> Any:
        for flag, (option, value) in flags.items():
            if options.pop(flag, False):
                if options.setdefault(option, value) != value:
                    raise ValueError(f"--{flag} is --{option} {value}, but --{option} is {options[option]}; give one")
                # By default, Python shows the deprecations of the main program only.
                text = f"--{flag} is deprecated; use --{option} {value}"
                warnings.warn_explicit(text, DeprecationWarning, "<command line>", 1, module="__main__")
        return command(*arguments, **options)

    hidden = Annotated[bool, Parameter(negative="", show=False)]
    added = [
        inspect.Parameter(flag, inspect.Parameter.KEYWORD_ONLY, default=False, annotation=hidden) for flag in flags
    ]
    vars(run)["__signature__"] = signature.replace(parameters=[*signature.parameters.values(), *added])
    run.__annotations__ = {**command.__annotations__, **dict.fromkeys(flags, hidden)}
    return cast("F", run)


def with_old_status_keys(status: Any) -> dict[str, Any]:
    """A line of ``cluster status --json``.  It cannot warn: there is no telling which keys its reader wants."""
    keys: dict[str, Any] = msgspec.to_builtins(status)
    old = {key: keys[f"{key}_index"] for key in ("last", "commit", "applied", "snapshot")}
    contact_ms = status.last_contact_ms
    contact = "" if not status.answers else "never" if contact_ms is None else f"{contact_ms:.0f} ms"
    return {**keys, **old, "last_contact": contact}
