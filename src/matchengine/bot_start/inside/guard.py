"""Fails the bot's connections that would leave this computer, and lists them in a file.

Rules of this file.  A check comes before the first byte leaves, and a name lookup counts as a connection.  The guard
protects from a bot's accidents, and is no sandbox for hostile code.
"""

from __future__ import annotations

import errno
import os
import socket
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any, Final, NoReturn

from .commands import guarded_python, program_name, split_command
from .destinations import is_binance, is_local, proxied_host, requested_host
from .hooks import after_import, before_call
from .settings import SETTINGS_VARIABLE, STARTUP_DIRECTORY, BotSettings

#: The standard library asks these programs about the system, and bots set up their terminal with them.
_OFFLINE_PROGRAMS: Final = frozenset({"uname", "ldconfig", "file", "ver", "clear", "cls", "color", ""})
#: Libraries ask git for their own version when they are imported.
_OFFLINE_GIT_COMMANDS: Final = frozenset({"branch", "describe", "log", "rev-list", "rev-parse", "show"})


class ConnectionGuard:
    """With ``only_binance`` it refuses Binance's hosts, and otherwise all other computers and unguarded programs."""

    def __init__(self, settings: BotSettings) -> None:
        self._settings = settings
        self._blocked: set[str] = set()

    def install(self) -> None:
        """Guard the rest of the process."""
        checks = self._audit_checks()

        def audit(event: str, arguments: tuple[Any, ...]) -> None:
            if event in checks:
                checks[event](*arguments)

        sys.addaudithook(audit)
        # These methods look up a name before they raise their audit event.
        for method in ("connect", "connect_ex", "sendto"):
            before_call(socket.socket, method, lambda *arguments: self._check_address(arguments[-1]))
        for method in ("send", "sendall"):
            before_call(socket.socket, method, self._check_sent)
        after_import("ssl", self._guard_tls)
        after_import("asyncio", self._guard_asyncio)
        after_import("pycares", self._guard_resolver)
        after_import("uvloop", _use_asyncio_loop)
        after_import("winloop", _use_asyncio_loop)

    def _audit_checks(self) -> dict[str, Callable[..., None]]:
        connections: dict[str, Callable[..., None]] = {
            "socket.connect": lambda _, address: self._check_address(address),
            "socket.sendto": lambda _, address: self._check_address(address),
            "socket.sendmsg": lambda _, address: self._check_address(address),
            "socket.getnameinfo": self._check_address,
            "socket.getaddrinfo": self._check_lookup,
            "socket.gethostbyname": self._check_lookup,
            "socket.gethostbyaddr": self._check_lookup,
        }
        if self._settings.only_binance:
            return connections
        return {
            **connections,
            "subprocess.Popen": lambda program, words, _, variables: self._check_child(program, words, variables),
            "os.exec": self._check_child,
            "os.posix_spawn": self._check_child,
            "os.spawn": lambda _, *child: self._check_child(*child),
            "os.system": self._check_shell,
            "os.startfile": lambda path, _: self._check_shell(path),
        }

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
        has_host = isinstance(address, tuple) and isinstance(address[0], (str, bytes))
        if has_host:
            self._check_host(os.fsdecode(address[0]), address[1])

    def _check_lookup(self, host: str | bytes | None, port: object = None, *_: object) -> None:
        name = os.fsdecode(host or "")
        if name != socket.gethostname():
            self._check_host(name, port)

    def _check_host(self, host: str, port: object) -> None:
        is_refused = is_binance(host) if self._settings.only_binance else not is_local(host)
        if is_refused:
            self._refuse(f"{host}:{port}" if port else host)

    def _check_sent(self, connection: object, data: Any, *_: object, **__: object) -> None:
        """Even "localhost" is refused, because the proxy may be a tunnel to another computer."""
        host = proxied_host(data)
        is_refused = is_binance(host) if self._settings.only_binance else bool(host)
        if is_refused:
            self._refuse(f"{host} through a proxy")
        # A bot that has Binance's address from elsewhere escapes the redirection, and would send its key without TLS.
        if is_binance(named := requested_host(data)) and self._leads_elsewhere(connection):
            self._refuse(f"{named} at an address of the bot's own")

    def _leads_elsewhere(self, connection: object) -> bool:
        peer = connection.getpeername() if isinstance(connection, socket.socket) else None
        return isinstance(peer, tuple) and not is_local(peer[0]) and peer[0] != self._settings.venue_host

    def _check_child(self, program: Any, arguments: Any, variables: Any) -> None:
        # Windows has a command line instead of a list.
        words = split_command(arguments) if isinstance(arguments, str) else [os.fsdecode(each) for each in arguments]
        command = [os.fsdecode(program or words[0]), *words[1:]]
        name = program_name(command[0])
        first = command[1] if command[1:] else ""
        is_offline = name in _OFFLINE_PROGRAMS or (name in ("git", "git.cmd") and first in _OFFLINE_GIT_COMMANDS)
        if (name, first) in (("sh", "-c"), ("cmd", "/c")):
            self._check_shell(" ".join(command[2:]))
        elif not is_offline and not _inherits_guard(command, variables):
            self._refuse(f"the unguarded program {name}")

    def _check_shell(self, line: str | bytes) -> None:
        command = os.fsdecode(line).strip()
        if command not in _OFFLINE_PROGRAMS:
            # The rest of the line may hold a secret.
            self._refuse(f"the shell command {command.split()[0].partition('=')[0]}")

    def _refuse(self, target: str) -> NoReturn:
        if target not in self._blocked:
            self._blocked.add(target)
            with open(self._settings.blocked_file, "a", encoding="utf-8", errors="replace") as file:
                file.write(f"{target}\n")
        rule = "must not reach Binance" if self._settings.only_binance else "must stay on this computer"
        raise PermissionError(errno.EACCES, f"matchengine blocked {target}: a bot under test {rule}")


def _inherits_guard(command: list[str], variables: Any) -> bool:
    try:
        guarded_python(command)
    except ValueError:
        return False
    environment = os.environ if variables is None else variables
    paths = environment.get("PYTHONPATH", "").split(os.pathsep)
    return SETTINGS_VARIABLE in environment and paths[0] == STARTUP_DIRECTORY


def _use_asyncio_loop(library: Any) -> None:
    """The loops of libuv connect in C, where the guard sees nothing."""
    asyncio = import_module("asyncio")
    library.Loop = getattr(asyncio, "ProactorEventLoop", asyncio.SelectorEventLoop)
