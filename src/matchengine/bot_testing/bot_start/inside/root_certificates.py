"""Loads a client's root certificates only when one of its connections really uses TLS.

``requests.get`` parses all of them for each call, which takes many times as long as a redirected request.

Rules of this file.  No setting of verification changes.  A context that has not loaded its certificates trusts nobody.
"""

from __future__ import annotations

import os
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from .hooks import Original, before_call, wrap


class _Load(NamedTuple):
    """A call that is put off.  ``function`` gets the context, and then the arguments."""

    function: Original
    arguments: tuple[Any, ...]
    options: tuple[tuple[str, Any], ...] = ()


class DeferredCertificates:
    """Changes the contexts of the module ``ssl``."""

    def __init__(self, ssl: Any) -> None:
        self._ssl = ssl
        self._context_class = ssl.SSLContext
        self._loads: WeakKeyDictionary[Any, set[_Load]] = WeakKeyDictionary()

    def install(self) -> None:
        """Defer the loading in the rest of the process."""
        wrap(self._context_class, "load_verify_locations", self._defer_file)
        for name in ("load_default_certs", "set_default_verify_paths"):
            wrap(self._context_class, name, self._defer)
        for name in ("wrap_socket", "wrap_bio", "get_ca_certs", "cert_store_stats"):
            before_call(self._context_class, name, self._load)

    def _can_wait(self, context: Any) -> bool:
        """A subclass, such as gevent's, and a server can use a context without the methods that load."""
        return type(context) is self._context_class and context.protocol == self._ssl.PROTOCOL_TLS_CLIENT

    def _defer(self, load: Original, context: Any, *arguments: Any, **options: Any) -> None:
        if self._can_wait(context):
            self._loads.setdefault(context, set()).add(_Load(load, arguments, tuple(options.items())))
        else:
            load(context, *arguments, **options)

    def _defer_file(
        self, load: Original, context: Any, cafile: Any = None, capath: Any = None, cadata: Any = None
    ) -> None:
        is_only_file = capath is None and cadata is None
        # The file is read now, because it may be a temporary one.
        content = _content_of(cafile) if is_only_file and self._can_wait(context) else b""
        if self._ssl.PEM_HEADER.encode() in content:
            self._defer(_load_copy, context, load, content)
        else:
            load(context, cafile, capath, cadata)

    def _load(self, context: Any, *_arguments: Any, **_options: Any) -> None:
        # One load can defer another.  Each stays listed until it is done, so that no other thread connects without it.
        while loads := self._loads.get(context):
            for load in loads.copy():
                load.function(context, *load.arguments, **dict(load.options))
                loads.discard(load)


def _content_of(path: Any) -> bytes:
    """Empty for what cannot be read, so that ``ssl`` raises its own error."""
    with suppress(OSError, TypeError, ValueError):
        return Path(os.fsdecode(path)).read_bytes()
    return b""


def _load_copy(context: Any, load: Original, content: bytes) -> None:
    """``ssl`` takes revocation lists, and comments that are not ASCII, only from a file."""
    with import_module("tempfile").TemporaryDirectory() as directory:
        path = Path(directory, "roots.pem")
        path.write_bytes(content)
        load(context, path)
