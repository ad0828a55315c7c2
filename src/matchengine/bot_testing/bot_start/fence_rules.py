"""What may pass the fence: the run's servers, the bot's own, name servers, and what ``--allow`` names."""

import os
import re
import socket
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from matchengine.bot_testing.bot_start.inside.destinations import (
    BINANCE_TRADING_HOSTS,
    announced_host,
    destination,
    host_of,
    is_allowed,
    is_binance,
    is_local,
    plain_name,
    proxied_host,
)
from matchengine.bot_testing.bot_start.preparation import PreparedBot
from matchengine.util.system.seccomp import SocketCall

_DNS_PORT: Final = 53
#: glibc asks these services for hosts and users, and does without them.  It then sends DNS, which the fence can read.
_NAME_SERVICES: Final = re.compile(r"(/var)?/run/(nscd|systemd/resolve|systemd/userdb)/")
_HOST_NAME: Final = re.compile(r"[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*")
_HOST_AND_PORT: Final = re.compile(r"(?:\[(?P<address>.+)\]|(?P<host>[^:]+)):(?P<port>[0-9]{1,5})")
_MAX_PORT: Final = 65_535


class FenceRules:
    """Decides the calls of a prepared bot, and lists them.  ``own_sockets`` gives the bot's ports and Unix sockets."""

    def __init__(self, bot: PreparedBot, own_sockets: Callable[[], Collection[int | str]]) -> None:
        self._bot = bot
        self._allowed = bot.settings.allowed
        self._own_sockets = own_sockets
        self._name_servers = _name_servers()
        #: The allowed host of each address that one has had.
        self._hosts: dict[str, str] = {}
        #: Both lists have each destination once, in the order of the first calls.
        self.blocked: dict[str, None] = {}
        self.passed: dict[str, None] = {}

    def may_pass(self, call: SocketCall | None) -> bool:
        """Whether a call may continue; None stands for one that cannot be read."""
        if call is None:
            return self._block("the destination of a process that cannot be watched")
        if host := proxied_host(call.data):
            return self._block(f"{host} through a proxy")
        # An allowed host may share its addresses with Binance, as the customers of a CDN do.
        if is_binance(host := announced_host(call.data)):
            return self._block(f"{host} from compiled code")
        if isinstance(call.address, str):
            return self._may_reach_socket(call.address)
        return call.address is None or self._may_reach(*call.address, is_silent=call.connects_datagrams)

    def _may_reach(self, address: str, port: int, *, is_silent: bool) -> bool:
        """To sort the addresses of a name, glibc and musl connect a datagram socket to each, and send nothing."""
        if port == _DNS_PORT and address in self._name_servers:
            return True  # compiled code looks up an allowed host
        if is_local(address) and port in self._bot.settings.own_ports:
            return True
        host = self._host_at(address)
        if is_allowed(self._allowed, host, port):
            return is_silent or self._pass(destination(host, port))
        if is_local(address) and port in self._own_sockets():
            return True
        return not is_silent and self._block(destination(host, port))

    def _may_reach_socket(self, path: str) -> bool:
        if path in self._allowed:
            return self._pass(path)
        if _NAME_SERVICES.match(path):
            return False
        # Libraries try the sockets of services that may not be installed.
        is_missing = not path.startswith("@") and not os.path.exists(path)
        is_in_own_place = any(map(Path(path).is_relative_to, self._bot.settings.own_directories))
        return is_missing or is_in_own_place or path in self._own_sockets() or self._block(path)

    def _host_at(self, address: str) -> str:
        """The allowed host that has this address, or else the address."""
        if is_local(address):
            return address
        # A name server may give each caller other addresses, so the bot's own lookups come first.
        if address not in self._hosts:
            self._hosts |= self._bot.allowed_addresses()
        if address not in self._hosts:
            self._hosts |= _hosts_by_address(map(host_of, self._allowed))
        return self._hosts.get(address, address)

    def _pass(self, target: str) -> bool:
        self.passed[target] = None
        return True

    def _block(self, target: str) -> bool:
        self.blocked[target] = None
        return False


def parse_allowed(texts: Iterable[str]) -> list[str]:
    """What ``--allow`` names.  Raises ValueError for what is no destination, and for Binance under any name."""
    allowed = list(dict.fromkeys(map(_parse_destination, texts)))
    remote = {each: host for each, host in _hosts_by_address(map(host_of, allowed)).items() if not is_local(each)}
    of_binance = _hosts_by_address(BINANCE_TRADING_HOSTS) if remote else {}
    for address in remote.keys() & of_binance.keys():
        raise ValueError(f"--allow {remote[address]!r} has an address of {of_binance[address]}, which is never opened")
    return allowed


def _parse_destination(text: str) -> str:
    if text.startswith("@"):
        return text
    if text.startswith(("/", "./", "../")):
        return os.path.realpath(text)
    parts = _HOST_AND_PORT.fullmatch(text)
    host = plain_name(parts["address"] or parts["host"] if parts else text)
    port = int(parts["port"]) if parts else None
    is_host = _HOST_NAME.fullmatch(host) is not None
    with suppress(ValueError):
        host = str(ip_address(host))
        is_host = True
    if not is_host or (port is not None and not 0 < port <= _MAX_PORT):
        raise ValueError(
            f"--allow {text!r} is not a host, a host with a port, or the path of a Unix socket, "
            "such as api.openai.com or localhost:6379"
        )
    if is_binance(host):
        raise ValueError(f"--allow {text!r} is a host of Binance, which is never opened")
    return destination(host, port)


def _hosts_by_address(hosts: Iterable[str]) -> dict[str, str]:
    found: dict[str, str] = {}
    for host in filter(None, hosts):
        with suppress(OSError):
            found |= {str(address[0]): host for *_, address in socket.getaddrinfo(host, None)}
    return found


def _name_servers() -> list[str]:
    try:
        settings = Path("/etc/resolv.conf").read_text(encoding="utf-8", errors="replace")
    except OSError:
        return []
    return re.findall(r"(?m)^nameserver\s+([^\s%]+)", settings)
