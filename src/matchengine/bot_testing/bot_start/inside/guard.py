"""Fails the bot's connections to anything but the run's servers, its own, and what is allowed.

Rules of this file.  A check comes before the first byte leaves, and a name lookup counts as a connection.  The guard
protects from a bot's accidents, and is no sandbox for hostile code.
"""

from __future__ import annotations

import _socket
import errno
import os
import socket
from importlib import import_module
from pathlib import Path
from typing import Any, NoReturn

from .allowed_hosts import AllowedHosts
from .destinations import destination, is_binance, is_local, proxied_host, requested_host
from .hooks import Original, after_import, before_call, on_audit_events, wrap
from .settings import BotSettings


class ConnectionGuard:
    """It also keeps the list of all that the guard has blocked."""

    def __init__(self, settings: BotSettings, allowed: AllowedHosts) -> None:
        self._settings = settings
        self._allowed = allowed
        self._blocked: set[str] = set()

    def install(self) -> None:
        """Guard the rest of the process."""
        on_audit_events(
            {
                "socket.connect": lambda _, address: self._check_address(address),
                "socket.sendto": lambda _, address: self._check_address(address),
                "socket.sendmsg": lambda _, address: self._check_address(address),
                "socket.getnameinfo": lambda address: self._check_lookup(*address),
                "socket.getaddrinfo": self._check_lookup,
                "socket.gethostbyname": self._check_lookup,
                "socket.gethostbyaddr": self._check_lookup,
            }
        )
        self._guard_sockets(socket.socket)
        # gevent and eventlet derive their own classes from the built-in one, whose methods cannot be replaced.
        vars(_socket)["socket"] = type("socket", (_socket.socket,), {"__slots__": ()})
        self._guard_sockets(_socket.socket)
        after_import("ssl", self._guard_tls)
        after_import("asyncio", self._guard_asyncio)
        after_import("pycares", self._guard_resolver)
        after_import("uvloop", _use_asyncio_loop)
        after_import("winloop", _use_asyncio_loop)

    def _guard_sockets(self, kind: type) -> None:
        # These methods look up a name before they raise their audit event.
        for method in ("connect", "connect_ex", "sendto"):
            before_call(kind, method, lambda *arguments: self._check_address(arguments[-1]))
        for method in ("send", "sendall"):
            before_call(kind, method, self._check_sent)
        wrap(kind, "bind", self._bind)

    def _bind(self, bind: Original, server: socket.socket, address: Any) -> None:
        """All of the bot's processes may connect to the servers of one."""
        bind(server, address)
        bound = server.getsockname()
        _append(self._settings.bound_file, str(bound[1]) if isinstance(bound, tuple) else _unix_address(bound))

    def _guard_tls(self, ssl: Any) -> None:
        before_call(ssl.SSLSocket, "send", self._check_sent)
        before_call(ssl.SSLObject, "write", self._check_sent)

    def _guard_asyncio(self, asyncio: Any) -> None:
        """The event loop of Windows calls neither the methods of sockets nor the audit hooks."""
        proactor = getattr(asyncio, "IocpProactor", None)

        def check_datagram(_proactor: Any, _socket: Any, _data: Any, _flags: int = 0, addr: Any = None) -> None:
            self._check_address(addr)

        before_call(proactor, "connect", lambda _, __, address: self._check_address(address))
        before_call(proactor, "send", lambda _, *arguments: self._check_sent(*arguments))
        before_call(proactor, "sendto", check_datagram)

    def _guard_resolver(self, pycares: Any) -> None:
        """With this library, which ccxt installs, aiohttp looks up names in C."""

        def check(_channel: Any, host: Any = None, *_: object, **options: Any) -> None:
            self._check_lookup(host or options.get("name") or options.get("addr"))

        for method in ("getaddrinfo", "gethostbyname", "gethostbyaddr", "query", "search"):
            before_call(pycares.Channel, method, check)

    def _check_address(self, address: Any) -> None:
        if isinstance(address, (str, bytes)):
            self._check_unix_socket(_unix_address(address))
        elif isinstance(address, tuple) and isinstance(address[0], (str, bytes)):
            self._check_port(os.fsdecode(address[0]), address[1])

    def _check_lookup(self, host: str | bytes | None, port: object = None, *_: object) -> None:
        name = os.fsdecode(host or "")
        may_look_up = is_local(name) or name == socket.gethostname() or name in self._allowed
        if not may_look_up:
            self._refuse(destination(name, port))

    def _check_port(self, host: str, port: int) -> None:
        is_own = is_local(host) and (port in self._settings.own_ports or self._has_bound(str(port)))
        if not is_own and not self._allowed.opens(host, port):
            self._refuse(self._allowed.name(host, port))

    def _check_unix_socket(self, path: str) -> None:
        is_own = any(map(Path(path).is_relative_to, self._settings.own_directories)) or self._has_bound(path)
        # Libraries try the sockets of services that may not be installed.
        is_missing = not path.startswith("@") and not os.path.exists(path)
        if not is_own and not is_missing and path not in self._settings.allowed:
            self._refuse(path)

    def _has_bound(self, place: str) -> bool:
        return place in Path(self._settings.bound_file).read_text(encoding="utf-8").splitlines()

    def _check_sent(self, connection: object, data: Any, *_: object, **__: object) -> None:
        """Even "localhost" is refused, because the proxy may be a tunnel to another computer."""
        if host := proxied_host(data):
            self._refuse(f"{host} through a proxy")
        # A bot that has Binance's address from elsewhere escapes the redirection, and would send its key without TLS.
        if is_binance(named := requested_host(data)) and self._leads_elsewhere(connection):
            self._refuse(f"{named} at an address of the bot's own")

    def _leads_elsewhere(self, connection: object) -> bool:
        peer = connection.getpeername() if isinstance(connection, socket.SocketType) else None
        return isinstance(peer, tuple) and not is_local(peer[0]) and peer[0] != self._settings.venue_host

    def note_blocked(self, target: str) -> None:
        """List ``target`` as blocked."""
        if target not in self._blocked:
            self._blocked.add(target)
            _append(self._settings.blocked_file, target)

    def _refuse(self, target: str) -> NoReturn:
        self.note_blocked(target)
        raise PermissionError(errno.EACCES, f"matchengine blocked {target}, which --allow does not name")


def _append(path: str, line: str) -> None:
    with open(path, "a", encoding="utf-8", errors="replace") as file:
        file.write(f"{line}\n")


def _unix_address(address: str | bytes) -> str:
    """The real path of a Unix socket, or the name of an abstract one after "@"."""
    name = os.fsdecode(address)
    return name.replace("\0", "@") if name.startswith("\0") else os.path.realpath(name)


def _use_asyncio_loop(library: Any) -> None:
    """The loops of libuv connect in C, where the guard sees nothing."""
    asyncio = import_module("asyncio")
    library.Loop = getattr(asyncio, "ProactorEventLoop", asyncio.SelectorEventLoop)
