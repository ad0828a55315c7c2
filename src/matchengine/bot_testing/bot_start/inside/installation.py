"""Sets up a bot's process: the guard first, then the caller's module, then the redirection."""

from __future__ import annotations

import json
import os
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

from . import compiled_clients
from .allowed_hosts import AllowedHosts
from .children import ChildGuard
from .guard import ConnectionGuard
from .mail import redirect_mail
from .proxy_settings import ProxySettings
from .redirection import Redirection
from .settings import SETTINGS_VARIABLE, BotSettings
from .usual_clients import UsualClients


def install() -> None:
    """The settings stay in the environment, so that the bot's child processes are set up too."""
    settings = BotSettings(**json.loads(os.environ[SETTINGS_VARIABLE]))
    allowed = AllowedHosts(settings)
    guard = ConnectionGuard(settings, allowed)
    guard.install()
    if settings.only_binance:
        compiled_clients.watch_imports(compiled_clients.warn_of)
    if settings.module:
        _load(Path(settings.module))
    # After the module, which may set variables for the children.
    ChildGuard(settings, guard.note_blocked).install()
    # Last, so that the guard and the module see where a connection really leads.
    Redirection(settings, allowed).install()
    if settings.message_port:
        redirect_mail(settings.message_port, allowed)
    ProxySettings(only_binance=settings.only_binance).install()
    UsualClients(settings.kept_keys).install()


def _load(path: Path) -> None:
    spec = spec_from_file_location(f"matchengine_{path.stem}", path)
    assert spec is not None
    assert spec.loader is not None
    sys.modules[spec.name] = module_from_spec(spec)
    spec.loader.exec_module(sys.modules[spec.name])
