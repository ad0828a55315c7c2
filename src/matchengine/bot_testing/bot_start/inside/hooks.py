"""Runs our code when the bot imports a library or calls a method."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from functools import wraps
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

Original = Callable[..., Any]


def after_import(name: str, on_import: Callable[[Any], None]) -> None:
    """Pass a module to ``on_import`` before its importer gets it.  A bot pays only for the libraries that it uses."""
    if name in sys.modules:
        on_import(sys.modules[name])
    else:
        sys.meta_path.insert(0, _ImportWatcher(name, on_import))


def wrap(owner: Any, name: str, wrapper: Original) -> None:
    """Let ``wrapper`` take the calls of a function, if this system and version have it.

    It gets the original function, and then the arguments.
    """
    original = getattr(owner, name, None)
    if original is None:
        return

    @wraps(original)
    def call(*arguments: Any, **options: Any) -> Any:
        return wrapper(original, *arguments, **options)

    setattr(owner, name, call)


def before_call(owner: Any, name: str, on_call: Callable[..., None]) -> None:
    """Pass the arguments of each call to ``on_call`` first."""

    def call(original: Original, /, *arguments: Any, **options: Any) -> Any:
        on_call(*arguments, **options)
        return original(*arguments, **options)

    wrap(owner, name, call)


def on_audit_events(checks: Mapping[str, Callable[..., None]]) -> None:
    """Pass the arguments of each audit event to the check that has its name."""

    def audit(event: str, arguments: tuple[Any, ...]) -> None:
        if event in checks:
            checks[event](*arguments)

    sys.addaudithook(audit)


class _ImportWatcher:
    def __init__(self, name: str, on_import: Callable[[Any], None]) -> None:
        self._name = name
        self._on_import = on_import

    def find_spec(self, name: str, path: Any, target: ModuleType | None = None) -> ModuleSpec | None:
        if name != self._name:
            return None
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            spec = finder.find_spec(name, path, target)
            if spec is not None:
                if spec.loader is not None:
                    self._watch(spec.loader)
                return spec
        return None

    def _watch(self, loader: Any) -> None:
        execute = loader.exec_module

        def exec_module(module: ModuleType) -> None:
            execute(module)
            # The loader of a zip file serves several modules.
            if module.__name__ == self._name:
                self._on_import(module)

        loader.exec_module = exec_module
