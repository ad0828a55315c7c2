"""Options of a command from a file and from the environment as well.

The options of the command's function are the only schema: a key of the file is the name of an option, and so is a
variable after its prefix.  The command line comes first, then the environment, then the file.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cyclopts import App, ArgumentCollection
from cyclopts.config import Dict, Env

from matchengine.util.printable import json_line
from matchengine.util.user_files import read_toml

_FILE_OPTION: Final = "--config"
_PAIR: Final = re.compile(r"\\u(d[89ab][0-9a-f]{2})\\u(d[c-f][0-9a-f]{2})")


class Variables(Env):
    """Variables such as ``MATCHENGINE_NODE_DATA_DIR``; one that is not an option is refused."""

    def __call__(self, app: App, commands: tuple[str, ...], arguments: ArgumentCollection) -> None:
        """See :class:`cyclopts.config.Env`."""
        known = {self.prefix + name.lstrip("-").replace("-", "_").upper() for each in arguments for name in each.names}
        for name in os.environ:
            if name.startswith(self.prefix) and name not in known:
                raise ValueError(f"{name}: there is no such option; options are {', '.join(sorted(known))}")
        super().__call__(app, commands, arguments)


def settings_file(app: App, commands: tuple[str, ...], arguments: ArgumentCollection) -> None:
    """Take options from the file that ``--config`` names; raises ValueError if it cannot be read."""
    given = next((each.tokens for each in arguments if _FILE_OPTION in each.names), ())
    if not given:
        return
    path = Path(given[-1].value)
    settings = read_toml(path)
    if stray := {"config", "print_config"} & settings.keys():
        raise ValueError(f"{path}: {stray.pop()} is for the command line only")
    for command in reversed(commands):
        settings = {command: settings}
    Dict(data=settings, source=str(path))(app, commands, arguments)


def as_toml(settings: Mapping[str, object]) -> str:
    """The lines of a file with these settings, without those that are None."""
    return "\n".join(f"{name} = {_toml_value(value)}" for name, value in settings.items() if value is not None)


def _toml_value(value: object) -> str:
    # What else JSON and TOML write differently does not occur: nulls, dates, and objects.
    return _PAIR.sub(_one_escape, json_line(str(value) if isinstance(value, Path) else value))


def _one_escape(pair: re.Match[str]) -> str:
    """JSON escapes a character beyond 16 bits as two, and TOML as one."""
    return f"\\U{ord(bytes.fromhex(pair[1] + pair[2]).decode('utf-16-be')):08x}"
