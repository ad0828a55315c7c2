"""What may pass the fence: this computer apart from its proxies, databases, name servers, and the allowed hosts."""

import re
import socket
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from matchengine.bot_testing.bot_start.inside.destinations import (
    BINANCE_TRADING_HOSTS,
    MESSAGES_MARK,
    VENUE_MARK,
    announced_host,
    is_binance,
    is_local,
    plain_name,
    proxied_host,
)
from matchengine.bot_testing.bot_start.preparation import PreparedBot
from matchengine.util.system.seccomp import SocketCall

#: ClickHouse's 9000 is missing, because Binance serves FIX there.
_DATABASE_PORTS: Final = {
    1433: "SQL Server",
    1521: "Oracle",
    3050: "Firebird",
    3306: "MySQL",
    5432: "PostgreSQL",
    5433: "PostgreSQL",
    5439: "Redshift",
    6030: "TDengine",
    6379: "Redis",
    6432: "PgBouncer",
    6543: "Supabase",
    8812: "QuestDB",
    9009: "QuestDB",
    9042: "Cassandra",
    9092: "Kafka",
    11211: "memcached",
    25060: "DigitalOcean",
    26257: "CockroachDB",
    27017: "MongoDB",
    33060: "MySQL",
    50000: "Db2",
}
#: Those of SOCKS, Shadowsocks, Squid, Clash, Privoxy, Tor and V2Ray.
_PROXY_PORTS: Final = frozenset({1080, 1087, 3128, 7890, 7891, 7897, 8118, 9050, 9150, 10808, 10809})
_DNS_PORT: Final = 53
#: To sort the addresses of a name, glibc and musl connect datagram sockets to these ports, and send nothing.
_SORTING_PORTS: Final = (0, 65535)
_HOST_NAME: Final = re.compile(r"[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*")


class FenceRules:
    """Decides the calls of a prepared bot, and lists them.  ``own_ports`` are those of the caller's servers."""

    def __init__(self, bot: PreparedBot, own_ports: Collection[int]) -> None:
        self._bot = bot
        self._own_ports = own_ports
        self._proxy_ports = _PROXY_PORTS | _local_proxy_ports(bot.environment)
        self._name_servers = _name_servers()
        #: The allowed host of each address that one has had.
        self._allowed: dict[str, str] = {}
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
        return call.address is None or self._may_reach(*call.address)

    def _may_reach(self, address: str, port: int) -> bool:
        if port == _DNS_PORT and address in self._name_servers:
            return True  # a compiled driver looks up its database
        if port in _SORTING_PORTS:
            return is_local(address)
        if is_local(address):
            return self._may_reach_local(address, port)
        if host := self._allowed_host_at(address):
            return self._pass(_destination(host, port))
        if port in _DATABASE_PORTS:
            return self._pass(f"{_destination(address, port)} ({_DATABASE_PORTS[port]})")
        return self._block(_destination(address, port))

    def _may_reach_local(self, address: str, port: int) -> bool:
        if port in self._own_ports or address in (VENUE_MARK, MESSAGES_MARK):
            return True
        # The fence does not see a request to a proxy that is encrypted, or written as to a file.
        if port in self._proxy_ports and not self._allowed_host_at(address):
            return self._block(f"the proxy at {_destination(address, port)}")
        return self._pass(_destination(address, port))

    def _allowed_host_at(self, address: str) -> str:
        # A name server may give each caller other addresses, so the bot's own lookups come first.
        if address not in self._allowed:
            self._allowed |= self._bot.allowed_addresses()
        if address not in self._allowed:
            self._allowed |= _hosts_by_address(self._bot.settings.allowed_hosts)
        return self._allowed.get(address, "")

    def _pass(self, destination: str) -> bool:
        self.passed[destination] = None
        return True

    def _block(self, destination: str) -> bool:
        self.blocked[destination] = None
        return False


def parse_allowed_hosts(texts: Iterable[str]) -> list[str]:
    """The hosts of ``--allow``.  Raises ValueError for what is no host, and for Binance under any name."""
    hosts = list(dict.fromkeys(map(_parse_allowed_host, texts)))
    of_binance = _hosts_by_address(BINANCE_TRADING_HOSTS) if hosts else {}
    for address, host in _hosts_by_address(hosts).items():
        if address in of_binance and not is_local(address):
            raise ValueError(f"--allow {host!r} has an address of {of_binance[address]}, which a backtest never opens")
    return hosts


def _parse_allowed_host(text: str) -> str:
    with suppress(ValueError):
        return str(ip_address(text))
    host = plain_name(text)
    if not _HOST_NAME.fullmatch(host):
        raise ValueError(f"--allow {text!r} is not a host without a scheme, port or path, such as api.openai.com")
    if is_binance(host):
        raise ValueError(f"--allow {text!r} is a host of Binance, which a backtest never opens")
    return host


def _hosts_by_address(hosts: Iterable[str]) -> dict[str, str]:
    found: dict[str, str] = {}
    for host in hosts:
        with suppress(OSError):
            found |= {str(address[0]): host for *_, address in socket.getaddrinfo(host, None)}
    return found


def _destination(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _local_proxy_ports(environment: Mapping[str, str]) -> set[int]:
    ports = set()
    for name, value in environment.items():
        names_proxy = name.lower().endswith("_proxy") and name.lower() != "no_proxy"
        if names_proxy:
            with suppress(ValueError):
                proxy = urlsplit(value if "//" in value else f"//{value}")
                if proxy.port and is_local(proxy.hostname or ""):
                    ports.add(proxy.port)
    return ports


def _name_servers() -> list[str]:
    try:
        settings = Path("/etc/resolv.conf").read_text(encoding="utf-8", errors="replace")
    except OSError:
        return []
    return re.findall(r"(?m)^nameserver\s+([^\s%]+)", settings)
