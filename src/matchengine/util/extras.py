"""The one message for an optional package that is missing.

Rules of this file.  The message installs the packages of an extra, and never this distribution by its name: in the
public registry, that name belongs to another project.
"""

import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

from matchengine.errors import MatchEngineError
from matchengine.util.system import command_line


class MissingExtraError(MatchEngineError, ModuleNotFoundError):
    """A package of an extra is not installed; the message has the command that installs the extra."""


@contextmanager
def needs_extra(extra: str) -> Iterator[None]:
    """Raise MissingExtraError if the block cannot import a package of ``extra``.

    The error for any other missing module stays as it is, because installing the extra would not help.
    """
    try:
        yield
    except ModuleNotFoundError as error:
        package = (error.name or "").partition(".")[0]
        requirements = _requirements(extra)
        if package not in map(_module_of, requirements):
            raise
        command = command_line([*_installer(), *requirements])
        text = f"the package {package} is missing; this installs the extra {extra}: {command}"
        raise MissingExtraError(text, name=package) from None


def _requirements(extra: str) -> list[str]:
    """The packages of an extra with their versions, such as ``aiohttp>=3.14.1``."""
    lines = (line.partition(";") for line in metadata.requires("matchengine") or ())
    return [requirement.strip() for requirement, _, marker in lines if f'extra == "{extra}"' in marker]


def _module_of(requirement: str) -> str:
    name = re.split(r"[^\w-]", requirement)[0]
    return name.replace("-", "_")


def _installer() -> list[str]:
    """The command that installs into this environment.  It names the environment, which is often not in PATH."""
    if find_spec("pip"):
        return [sys.executable, "-m", "pip", "install"]
    # uv makes environments without pip, also when it works for pipx.
    environment = Path(sys.prefix)
    if (environment / "pipx_metadata.json").exists():
        return ["pipx", "inject", environment.name]
    return ["uv", "pip", "install", "--python", sys.executable]
