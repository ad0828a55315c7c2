"""How other machines reach a venue's web gateway: the addresses to tell them, and a certificate for those.

The package ``cryptography`` is imported where it is needed, because a venue without HTTPS can do without it.
"""

import ipaddress
import socket
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import psutil

from matchengine.replication.auth.directory import CERTIFICATE
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.up.venue_file.model import UpSettings
from matchengine.util.addresses import Address, parse_address

_EVERY_INTERFACE: Final = ("0.0.0.0", "::")  # noqa: S104 - only recognized here
_LOOPBACK: Final = ("127.0.0.1", "localhost")
_AUTHORITY_DAYS: Final = 36_500
_CERTIFICATE_DAYS: Final = 365
#: A certificate with less time left is replaced at the start.
_MIN_VALID: Final = timedelta(days=90)


def web_urls(settings: UpSettings, address: str) -> list[str]:
    """What browsers open to reach the gateway that listens at ``address``; at least one."""
    host, port = parse_address(address)
    hosts = [host]
    if host in _EVERY_INTERFACE:
        named = _certified(settings.https)[0] if settings.https else []
        hosts = [each for each in named if each not in _LOOPBACK and "*" not in each] or _own_hosts(host)
    return [f"{'https' if settings.https else 'http'}://{Address(each, port)}/" for each in hosts]


def prepare_certificate(settings: UpSettings) -> None:
    """Make the certificate of ``https = true``.  One that still fits stays, as browsers warn about each new one."""
    if settings.https != (directory := UpSettings.own_certificate(settings.directory)):
        return
    from matchengine.replication.auth import authority  # noqa: PLC0415 - optional

    host = parse_address(settings.web).host
    hosts = [*dict.fromkeys([*(_own_hosts(host) if host in _EVERY_INTERFACE else [host]), *_LOOPBACK])]
    named, ends = _certified(directory)
    if named != hosts or ends < datetime.now(UTC) + _MIN_VALID:
        if not (directory.parent / authority.AUTHORITY_KEY).exists():
            authority.found_authority(directory.parent, _AUTHORITY_DAYS)
        identity = Identity(AccessRole.VIEWER, directory.name)
        authority.Authority(directory.parent).issue(identity, hosts, _CERTIFICATE_DAYS)


def _own_hosts(listening: str) -> list[str]:
    """The IPv4 addresses of this machine in its networks, or loopback without a network; for IPv6, its name."""
    if ":" in listening:
        return [socket.gethostname()]
    found = [
        ipaddress.IPv4Address(each.address)
        for interface in psutil.net_if_addrs().values()
        for each in interface
        if each.family == socket.AF_INET
    ]
    return [str(each) for each in found if not (each.is_loopback or each.is_link_local)] or [_LOOPBACK[0]]


def _certified(directory: Path) -> tuple[list[str], datetime]:
    """The hosts of the certificate in a directory, and when it ends."""
    from cryptography import x509  # noqa: PLC0415 - optional

    try:
        certificate = x509.load_pem_x509_certificate((directory / CERTIFICATE).read_bytes())
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except OSError, ValueError, x509.ExtensionNotFound:
        return [], datetime.now(UTC)
    hosts = [str(each.value) for each in names if isinstance(each, x509.DNSName | x509.IPAddress)]
    return hosts, certificate.not_valid_after_utc
