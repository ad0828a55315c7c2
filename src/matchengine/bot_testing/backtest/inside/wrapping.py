"""Replaces functions and classes of the standard library."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial, update_wrapper, wraps
from pkgutil import resolve_name
from types import ModuleType
from typing import Any

Original = Callable[..., Any]


def wrap(owner: Any, name: str, wrapper: Callable[..., Any]) -> None:
    """Let ``wrapper`` take the calls of a method.  It gets the original method, and then the arguments."""
    original = getattr(owner, name)

    @wraps(original)
    def call(*arguments: Any, **options: Any) -> Any:
        return wrapper(original, *arguments, **options)

    setattr(owner, name, _like_builtin(call, owner.__name__, name) if isinstance(owner, ModuleType) else call)


def _like_builtin(function: Original, module: str, name: str) -> Original:
    """A function that does not become a method if a class keeps it, as in ``class Bot: clock = time.monotonic``."""
    unbound = _Unbound(function)
    update_wrapper(unbound, function)
    unbound.address = f"{module}:{name}"
    return unbound


class _Unbound(partial):  # type: ignore[type-arg]
    address: str

    def __get__(self, instance: object, owner: type | None = None) -> _Unbound:
        return self

    def __reduce__(self) -> tuple[Original, tuple[str]]:
        """It is pickled by its name, as the original is.  Only a forked child gets its work without a pickle."""
        return resolve_name, (self.address,)


def replace_everywhere(original: Original, replacement: Original) -> None:
    """Replace an object in its module, and in those that have imported it by name.  This package keeps the original."""
    replacement = _like_builtin(replacement, original.__module__, original.__name__)
    modules: list[object] = list(sys.modules.values())
    for module in modules:
        names = vars(module) if isinstance(module, ModuleType) else {}
        if names.get("__package__") != __package__:
            names.update({name: replacement for name, value in names.items() if value is original})
