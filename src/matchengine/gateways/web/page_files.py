"""The files of the page for browsers, and the limits that a browser enforces for them."""

from __future__ import annotations

from collections.abc import Iterator
from importlib.resources import files
from importlib.resources.abc import Traversable
from pathlib import PurePosixPath
from typing import Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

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


def _files_in(folder: Traversable, path: str = "") -> Iterator[tuple[str, bytes]]:
    for each in folder.iterdir():
        if each.is_dir():
            yield from _files_in(each, f"{path}{each.name}/")
        else:
            yield path + each.name, each.read_bytes()


def page_routes() -> list[Route]:
    """``/`` and the files below ``/page/``."""
    found = dict(_files_in(files("matchengine.gateways.web").joinpath("page")))

    async def answer(request: Request) -> Response:
        name = request.path_params.get("name", "index.html")
        if name not in found:
            return Response("there is no such file\n", 404, media_type="text/plain")
        return Response(found[name], headers={**_HEADERS, "Content-Type": _TYPES[PurePosixPath(name).suffix]})

    return [Route("/", answer), Route("/page/{name:path}", answer)]
