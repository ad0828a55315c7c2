"""Python imports this module before the bot's first line."""

import os
import sys
import traceback
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import module_from_spec
from pathlib import Path

_HERE = Path(__file__).parent
_OLDEST_PYTHON = (3, 9)


def _set_up() -> None:
    package = module_from_spec(ModuleSpec("matchengine_inside", None, is_package=True))
    package.__path__.append(str(_HERE.parent))
    sys.modules[package.__name__] = package
    try:
        import_module("matchengine_inside.installation").install()
    except Exception:  # noqa: BLE001 - Python would print the error, and run the bot without its guard
        traceback.print_exc()
        os._exit(1)


def _run_hidden_sitecustomize() -> None:
    """The bot's environment may have a module of this name too."""
    spec = PathFinder.find_spec(__name__, [entry for entry in sys.path if Path(entry) != _HERE])
    if spec and spec.loader:
        spec.loader.exec_module(module_from_spec(spec))


if __name__ == "sitecustomize":
    # In an older Python, `require_guard` finds no guard.
    if sys.version_info >= _OLDEST_PYTHON:
        _set_up()
    elif "MATCHENGINE_BOT_CHILD" in os.environ:
        sys.stderr.write("matchengine: a child of the bot cannot be guarded, because its Python is older than 3.9\n")
        os._exit(1)
    _run_hidden_sitecustomize()
