"""Where a connection leads: to this computer, to Binance, to a chat service, or onward through a proxy."""

from __future__ import annotations

import re
from collections.abc import Collection
from ipaddress import ip_address
from typing import Any, Final

_BINANCE_HOST: Final = re.compile(r"(.+\.)?binance(future|ops)?\.(com\.)?[a-z]+\.?", re.IGNORECASE)
BINANCE_TRADING_HOSTS: Final = (
    *(f"{name}.binance.com" for name in ("api", "api1", "api2", "api3", "api4", "api-gcp", "fapi", "dapi", "papi")),
    *("ws-api.binance.com", "ws-fapi.binance.com", "api.binance.us"),
)
#: The services through which bots tell their owners what they do, by their domains.
MESSENGERS: Final = {
    "api.telegram.org": "Telegram",
    "discord.com": "Discord",
    "discordapp.com": "Discord",
    "slack.com": "Slack",
    "webhook.office.com": "Teams",
    "chat.googleapis.com": "Google Chat",
    "oapi.dingtalk.com": "DingTalk",
    "qyapi.weixin.qq.com": "WeCom",
    "open.feishu.cn": "Feishu",
    "api.pushover.net": "Pushover",
    "ntfy.sh": "ntfy",
}

#: "CONNECT host:port HTTP/1.1", or a request with a whole URL, as in "GET http://user@host/ HTTP/1.1".
#: The version may lie beyond the bytes that are read, so a very long URL counts without it.
_HTTP_PROXY: Final = re.compile(
    rb"(?=[A-Z]+ (?:\S+ HTTP/\d|\S{4000}))(?:CONNECT |[A-Z]+ (?:http|ws)s?://)(?:[^\s/]*@)?(\[\S+?\]|[\w.-]+)"
)
#: Version 4, CONNECT, a port that is not 0, the address, the user's name, and in SOCKS4a the host's name.
_SOCKS4: Final = re.compile(rb"\x04\x01(?!\0\0)..(?P<ip>.{4})[^\0]*\0(?:(?P<name>[\w.-]+)\0)?", re.DOTALL)
#: Version 5, CONNECT or UDP, a reserved byte, an IPv4 or IPv6 address or else a name with its length, and the port.
_SOCKS5: Final = re.compile(rb"\x05[\x01\x03]\0(?:[\x01\x04](?P<ip>.{4}|.{16})|\x03.(?P<name>[\w.:-]+))..", re.DOTALL)
_HOST_HEADER: Final = re.compile(rb"[A-Z]+ /\S* HTTP/1\.[01]\r\n(?:.+\n)*?[Hh]ost: *([\w.-]+)")
#: The header of a DNS query with one question, and the labels of its name, each after its length.
_DNS_QUERY: Final = re.compile(rb"..[\0\x01].\0\x01\0{5}.(?P<name>(?:[\x01-\x2c][\w-]+)+)\0", re.DOTALL)
#: A ClientHello of TLS up to its extension server_name, which has three lengths before the name.
_TLS_HELLO: Final = re.compile(rb"\x16\x03...\x01.*?\0\0\0.\0.\0\0(?P<length>.)(?P<name>[\w-]+\.[\w.-]+)", re.DOTALL)
#: Every protocol of proxies, and a usual request, names the host within this many bytes.
_HEAD_BYTES: Final = 4096
#: The addresses to which Binance's hosts and the chat services resolve; see :mod:`redirection`.
VENUE_MARK: Final = "127.66.0.1"
MESSAGES_MARK: Final = "127.66.0.2"


def is_local(host: str) -> bool:
    """Whether a name or an address means this computer, without asking a name server."""
    try:
        address = ip_address(host)
    except ValueError:
        return host.lower() in ("", "localhost")
    address = getattr(address, "ipv4_mapped", None) or address
    return address.is_loopback or address.is_unspecified


def plain_name(host: str) -> str:
    """The one spelling of a host's name: in lower case, and without a final dot."""
    return host.lower().removesuffix(".")


def destination(host: str, port: object = None) -> str:
    """A host with its port, if there is one, as ``--allow`` takes them and as messages name them."""
    if host.removeprefix("::ffff:") == VENUE_MARK:
        host = "binance.com"
    name = "localhost" if is_local(host) else plain_name(host)
    if not port:
        return name
    return f"[{name}]:{port}" if ":" in name else f"{name}:{port}"


def host_of(target: str) -> str:
    """The host in a :func:`destination`; ``""`` for a Unix socket."""
    if target.startswith(("/", "@")):
        return ""
    has_port = target.startswith("[") or target.count(":") == 1
    return target.rpartition(":")[0].strip("[]") if has_port else target


def is_allowed(allowed: Collection[str], host: str, port: int | str) -> bool:
    """Whether ``--allow`` names this host, alone or with this port."""
    return destination(host) in allowed or destination(host, port) in allowed


def is_binance(host: str) -> bool:
    """Whether a name is in one of Binance's domains, including the testnets."""
    return _BINANCE_HOST.fullmatch(host) is not None


def messenger_at(host: str) -> str:
    """The name of the chat service that has this host; ``""`` for any other host."""
    name = f".{host.lower()}"
    return next((service for domain, service in MESSENGERS.items() if name.endswith(f".{domain}")), "")


def proxied_host(data: Any) -> str:
    """The host to which these bytes ask an HTTP or SOCKS proxy to connect, or ``""`` if they are no such request."""
    head = bytes(memoryview(data)[:_HEAD_BYTES])
    if request := _HTTP_PROXY.match(head):
        return request[1].decode(errors="replace")
    if request := _SOCKS5.fullmatch(head) or _SOCKS4.fullmatch(head):
        host = request["name"].decode() if request["name"] else str(ip_address(request["ip"]))
        return "binance.com" if host == VENUE_MARK else host
    return ""


def announced_host(data: bytes) -> str:
    """The host that these bytes name as a DNS query or as the beginning of TLS, or ``""`` if they are neither."""
    if query := _DNS_QUERY.match(data):
        return ".".join(re.findall(r"[\w-]+", query["name"].decode()))
    hello = _TLS_HELLO.match(data)
    return hello["name"][: ord(hello["length"])].decode() if hello else ""


def requested_host(data: Any) -> str:
    """The host that these bytes name as the beginning of an HTTP request, or ``""`` if they are none."""
    request = _HOST_HEADER.match(bytes(memoryview(data)[:_HEAD_BYTES]))
    return request[1].decode() if request else ""
