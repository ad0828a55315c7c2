"""The environment in which a Python bot is redirected and guarded, and the check that its command loads the guard."""

import json
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import msgspec

from matchengine.bot_testing.bot_start.inside.commands import guarded_python
from matchengine.bot_testing.bot_start.inside.destinations import BINANCE_DOMAINS
from matchengine.bot_testing.bot_start.inside.settings import SETTINGS_VARIABLE, BotSettings, with_startup_directory
from matchengine.util.grpc_settings import users_environment

_PROBE: Final = "import sys; print('matchengine_inside.guard' in sys.modules)"
_PROBE_TIMEOUT_S: Final = 60


class PreparedBot(msgspec.Struct, frozen=True):
    """The whole environment for a bot's process, and the settings in it."""

    environment: dict[str, str]
    settings: BotSettings

    def blocked(self) -> list[str]:
        """What the guard has refused so far, once each, such as ``api.telegram.org:443``."""
        return list(dict.fromkeys(_lines_of(self.settings.blocked_file)))

    def allowed_addresses(self) -> dict[str, str]:
        """The allowed hosts that the bot's Python has looked up, by the addresses that it has found."""
        return dict(line.split(" ") for line in _lines_of(self.settings.addresses_file))


def prepare_bot(
    directory: Path,
    *,
    url: str,
    message_port: int = 0,
    kept_keys: Iterable[str] = (),
    allowed_hosts: Iterable[str] = (),
    only_binance: bool = False,
    module: Path | None = None,
) -> PreparedBot:
    """Prepare the start of a bot at the gateway at ``url``.  Only a command that passes :func:`require_guard` is safe.

    Connections to chat services lead to ``message_port``, if there is one.  The usual clients get a made-up key, unless
    they have one of ``kept_keys``.  With ``only_binance`` the guard refuses Binance's hosts and nothing else.
    Otherwise it refuses all other computers but the ``allowed_hosts``.
    ``module`` is the ``__init__.py`` of a package that each Python process of the bot imports before its first line.
    The guard writes into ``directory``.
    """
    blocked_file = directory.absolute() / "blocked.txt"
    blocked_file.write_bytes(b"")
    addresses_file = directory.absolute() / "addresses.txt"
    addresses_file.write_bytes(b"")
    venue = urlsplit(url)
    settings = BotSettings(
        venue_host=venue.hostname or "",
        venue_port=venue.port or 0,
        message_port=message_port,
        kept_keys=list(kept_keys),
        allowed_hosts=list(allowed_hosts),
        only_binance=only_binance,
        module=str(module or ""),
        blocked_file=str(blocked_file),
        addresses_file=str(addresses_file),
    )
    return PreparedBot(_environment(settings), settings)


def require_guard(command: Sequence[str]) -> None:
    """Raise ValueError, with the cause and the remedy, unless ``command`` loads the guard.  The bot does not run."""
    python = guarded_python(command)
    # Only a trial reveals a wrapper or an embedded Python that ignores PYTHONPATH.
    settings = BotSettings("127.0.0.1", 0)
    try:
        probe = subprocess.run(  # noqa: S603 - without a shell
            [shutil.which(python) or python, "-c", _PROBE],
            env=_environment(settings),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_PROBE_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ValueError(f"{python} cannot be started: {error}") from error
    if not probe.stdout.rstrip().endswith(b"True"):
        cause = f"{python} does not load the guard; use a Python 3.9 or later that reads PYTHONPATH"
        raise ValueError(f"{cause}\n{probe.stderr.decode(errors='replace')}".rstrip())


def _environment(settings: BotSettings) -> dict[str, str]:
    environment = users_environment()
    environment[SETTINGS_VARIABLE] = json.dumps(settings._asdict())
    environment["PYTHONPATH"] = with_startup_directory(environment.get("PYTHONPATH", ""))
    # The variables that name a proxy stay, because a bot may require them.  Libraries differ in the spelling they read.
    exceptions = environment.get("no_proxy") or environment.get("NO_PROXY", "")
    return environment | dict.fromkeys(("no_proxy", "NO_PROXY"), _hosts_without_proxy(settings, exceptions))


def _hosts_without_proxy(settings: BotSettings, users_exceptions: str) -> str:
    if not settings.only_binance or users_exceptions == "*":
        return "*"
    # Libraries differ in whether a domain needs a dot to stand for its hosts.
    direct = [settings.venue_host, *BINANCE_DOMAINS, *(f".{each}" for each in BINANCE_DOMAINS)]
    return ",".join(filter(None, [users_exceptions, *direct]))


def _lines_of(file: str) -> list[str]:
    return Path(file).read_text(encoding="utf-8").splitlines()
