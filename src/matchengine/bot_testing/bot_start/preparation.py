"""The environment in which a Python bot is redirected and guarded, and the check that its command loads the guard."""

import json
import os
import shutil
import subprocess
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import msgspec

from matchengine.bot_testing.bot_start.inside.commands import guarded_python
from matchengine.bot_testing.bot_start.inside.settings import SETTINGS_VARIABLE, BotSettings, with_startup_directory
from matchengine.util.grpc_settings import users_environment

REFUSAL_FILE: Final = "refusal.txt"
_CACHE_VARIABLES: Final = ("XDG_CACHE_HOME", "MPLCONFIGDIR", "NUMBA_CACHE_DIR", "npm_config_cache")
_MODEL_VARIABLES: Final = {"HF_HOME": "huggingface", "TORCH_HOME": "torch"}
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

    def refusal(self) -> str:
        """Why the bot must not run, if one of its processes has found that."""
        return Path(self.settings.refusal_file).read_text(encoding="utf-8")


def prepare_bot(
    notes: Path,
    *,
    url: str,
    message_port: int = 0,
    other_ports: Collection[int] = (),
    kept_keys: Iterable[str] = (),
    allowed: Iterable[str] = (),
    directory: Path | None = None,
    temporary: Path | None = None,
    writable: Iterable[Path] = (),
    may_run_other_code: bool = False,
    module: Path | None = None,
) -> PreparedBot:
    """Prepare the start of a bot at the gateway at ``url``.  The guard writes into the directory ``notes``.

    The bot's own files are in ``directory`` and ``temporary``, and it may also change what is ``writable``.
    Mail and connections to chat services lead to ``message_port``, and the run has servers at ``other_ports`` too.  The
    usual clients get a made-up key, unless they have one of ``kept_keys``.  Other code is a program that is not Python,
    or a known client that connects in compiled code.  ``module`` is the ``__init__.py`` of a package that each Python
    process of the bot imports before its first line.
    """
    notes = notes.resolve()

    def new_file(name: str) -> str:
        (notes / name).write_bytes(b"")
        return str(notes / name)

    venue = urlsplit(url)
    own_directories = [each for each in (directory, temporary) if each]
    settings = BotSettings(
        venue_host=venue.hostname or "",
        venue_port=venue.port or 0,
        message_port=message_port,
        own_ports=[venue.port or 0, message_port, *other_ports],
        kept_keys=list(kept_keys),
        allowed=list(allowed),
        own_directories=list(map(str, own_directories)),
        temporary=str(temporary) if temporary else None,
        writable=list(map(str, (notes, *own_directories, *writable))),
        may_run_other_code=may_run_other_code,
        module=str(module or ""),
        blocked_file=new_file("blocked.txt"),
        addresses_file=new_file("addresses.txt"),
        bound_file=new_file("bound.txt"),
        refusal_file=new_file(REFUSAL_FILE),
    )
    return PreparedBot(_environment(settings) | (_temporary_places(temporary) if temporary else {}), settings)


def _temporary_places(directory: Path) -> dict[str, str]:
    """The variables that lead temporary files and the usual caches into ``directory``."""
    owners_cache = Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"))
    java_options = os.environ.get("JAVA_TOOL_OPTIONS", "")
    return {
        **dict.fromkeys(("TMPDIR", "TEMP", "TMP"), str(directory)),
        **{name: str(directory / name.lower()) for name in _CACHE_VARIABLES},
        # The bot cannot download its models again, so it reads them where they are.
        **{name: os.environ.get(name, str(owners_cache / part)) for name, part in _MODEL_VARIABLES.items()},
        "JAVA_TOOL_OPTIONS": f'{java_options} -Djava.io.tmpdir="{directory}"'.lstrip(),
    }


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
    return environment | dict.fromkeys(("no_proxy", "NO_PROXY"), "*")


def _lines_of(file: str) -> list[str]:
    return Path(file).read_text(encoding="utf-8").splitlines()
