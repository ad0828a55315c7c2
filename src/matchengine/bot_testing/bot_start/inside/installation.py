"""Sets up a bot's process: the guard first, then the caller's module, then the redirection."""

from __future__ import annotations

import json
import os
import sys
from functools import partial
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

from . import compiled_clients
from .allowed_hosts import AllowedHosts
from .children import ChildGuard
from .guard import ConnectionGuard
from .hooks import after_import
from .mail import redirect_mail
from .proxy_settings import ignore_proxies
from .redirection import Redirection
from .settings import SETTINGS_VARIABLE, BotSettings
from .usual_clients import UsualClients
from .write_guard import WriteGuard


def install() -> None:
    """The settings stay in the environment, so that the bot's child processes are set up too."""
    settings = BotSettings(**json.loads(os.environ[SETTINGS_VARIABLE]))
    allowed = AllowedHosts(settings)
    guard = ConnectionGuard(settings, allowed)
    guard.install()
    WriteGuard(settings, guard.note_blocked).install()
    # A bot that clears its environment would find no writable directory.
    after_import("tempfile", lambda tempfile: setattr(tempfile, "tempdir", settings.temporary))
    if settings.module:
        _load(Path(settings.module))
    # After the module, so that its own refusal of these clients comes first.
    if not settings.may_run_other_code:
        compiled_clients.watch_imports(partial(compiled_clients.refuse, settings.refusal_file))
    # After the module, which may set variables for the children.
    ChildGuard(settings, guard.note_blocked).install()
    # Last, so that the guard and the module see where a connection really leads.
    Redirection(settings, allowed).install()
    redirect_mail(settings.message_port, allowed)
    ignore_proxies()
    UsualClients(settings.kept_keys).install()


def _load(path: Path) -> None:
    spec = spec_from_file_location(f"matchengine_{path.stem}", path)
    assert spec is not None
    assert spec.loader is not None
    sys.modules[spec.name] = module_from_spec(spec)
    spec.loader.exec_module(sys.modules[spec.name])
