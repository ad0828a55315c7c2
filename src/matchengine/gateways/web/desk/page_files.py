"""The files of the page, and the limits that a browser enforces for them."""

from collections.abc import Iterator
from importlib.resources import files
from importlib.resources.abc import Traversable
from pathlib import PurePosixPath
from typing import Final

from aiohttp import web

_TYPES: Final = {
    "": "text/plain; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
#: Only files of this gateway are executed, and the page speaks with nothing else.
_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_HEADERS: Final = {
    "Cache-Control": "no-cache",
    "Content-Security-Policy": _POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


def _files_in(directory: Traversable, path: str = "") -> Iterator[tuple[str, bytes]]:
    for each in directory.iterdir():
        if each.is_dir():
            yield from _files_in(each, f"{path}{each.name}/")
        elif PurePosixPath(each.name).suffix in _TYPES and not each.name.startswith("."):
            yield path + each.name, each.read_bytes()


class PageFiles:
    """``/`` and the files below ``/page/``."""

    def __init__(self) -> None:
        self._files = dict(_files_in(files("matchengine.gateways.web.desk").joinpath("page")))

    def response_for(self, path: str) -> web.Response | None:
        """The file at a path, if there is one."""
        name = "index.html" if path == "/" else path.removeprefix("/page/")
        if name not in self._files:
            return None
        headers = {**_HEADERS, "Content-Type": _TYPES[PurePosixPath(name).suffix]}
        return web.Response(body=self._files[name], headers=headers)
