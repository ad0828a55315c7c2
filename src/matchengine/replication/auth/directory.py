"""The directory that ``--tls`` names: a certificate, its key, and the authorities that are trusted.

The files are read again when they have changed.  They arrive one after the other, so what does not fit together is not
used, and the last good files stay in force.
"""

import logging
import math
import os
import ssl
import time
from collections.abc import Callable, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from matchengine.replication.auth.certificate_faults import (
    NOT_FOR_CLIENTS,
    NOT_FOR_SERVERS,
    WRONG_PURPOSE,
    key_fault,
    name_fault,
)
from matchengine.replication.auth.expiry import CertificateExpiry, end_in, remedy
from matchengine.replication.auth.identity import ANY_NODE, AccessRole, Identity, host_of, is_name, parse_identity
from matchengine.util.user_files import expand_home

AUTHORITIES: Final = "ca.crt"
CERTIFICATE: Final = "tls.crt"
KEY: Final = "tls.key"

#: Time between two polls of the files, in seconds.
_POLL_S: Final = 1.0
#: OpenSSL's flag to accept expired certificates.  The check here names the date and the remedy.
_NO_CHECK_TIME: Final = 0x200000

_logger = logging.getLogger(__name__)


class CredentialsError(ValueError):
    """The files of a directory cannot be used, for example because the certificate has expired."""


class Credentials(msgspec.Struct, frozen=True):
    """What one end of a connection shows, and whom it trusts; all in PEM."""

    identity: Identity
    authorities: bytes
    certificate: bytes
    key: bytes
    #: The same for connections that do not use gRPC.  Clients and ports share these, which must not change.
    server_context: ssl.SSLContext
    client_context: ssl.SSLContext
    #: When the certificate ends, in seconds since the epoch.
    ends_at: float
    #: The hosts, by name or by address, for which a certificate of a node or a gateway is good.
    hosts: tuple[str, ...] = ()
    #: When the authority ends that has signed the certificate.
    authority_ends_at: float = math.inf
    #: Why some connections cannot be made with it, although its authority has signed it.
    faults: tuple[str, ...] = ()

    @property
    def expiries(self) -> tuple[CertificateExpiry, CertificateExpiry]:
        """Of the authority, whose end a new certificate does not put off, and of the certificate."""
        return CertificateExpiry(None, self.authority_ends_at), CertificateExpiry(self.identity, self.ends_at)


class _Verified(NamedTuple):
    """The fields of a certificate, and the contexts in which it is shown."""

    details: dict[str, Any]
    der: bytes
    may_serve: bool
    server_context: ssl.SSLContext
    client_context: ssl.SSLContext


class TlsDirectory:
    """The files in ``directory``; ValueError if they cannot be used, with the reason and the remedy."""

    def __init__(self, directory: str | os.PathLike[str], clock: Callable[[], float] = time.monotonic) -> None:
        self.directory = Path(expand_home(directory))
        self._clock = clock
        self._stamp = _stamp(self.directory)
        self._current = read_credentials(self.directory)
        #: The files that could not be used, of which the log has heard.
        self._refused: tuple[object, ...] | None = None
        self._polled_at = clock()
        self._announce()

    @property
    def current(self) -> Credentials:
        """The newest files that can be used: the same object until they change.  May be called on any thread."""
        now = self._clock()
        if now - self._polled_at >= _POLL_S:
            self._polled_at = now
            self._poll()
            self._announce()
        return self._current

    def expired(self) -> CertificateExpiry | None:
        """What has made the newest files worthless; None while they are good."""
        return next((expiry for expiry in self.current.expiries if expiry.has_passed), None)

    def _announce(self) -> None:
        if faults := self._current.faults:
            _log_once(logging.WARNING, faults_text(self.directory, faults), day(time.time()))
        for expiry in self._current.expiries:
            if expiry.is_near:
                _log_once(logging.ERROR if expiry.has_passed else logging.WARNING, str(expiry), day(time.time()))

    def _poll(self) -> None:
        stamp = _stamp(self.directory)
        if stamp == self._stamp:
            return
        try:
            found = read_credentials(self.directory)
            if _stamp(self.directory) != stamp:
                return  # files are still arriving
            if found.identity != self._current.identity:
                raise ValueError(f"tls: {self.directory} is for {found.identity} now, not for {self._current.identity}")
            if faults := [fault for fault in found.faults if fault not in self._current.faults]:
                raise ValueError(faults_text(self.directory, faults))
        except ValueError as error:
            if stamp != self._refused:
                _logger.warning("%(error)s; the files from before stay in force", {"error": error})
            # They are tried again: another owner or a later date may make them usable as they are.
            self._refused = stamp
            return
        self._current, self._stamp = found, stamp
        text = "the certificate of %(identity)s was read again; it ends on %(day)s"
        _logger.info(text, {"identity": found.identity, "day": day(found.ends_at)})


@lru_cache(maxsize=1024)
def _log_once(level: int, text: str, today: str) -> None:
    """Once a day, however many clients of the process use the certificate."""
    del today
    _logger.log(level, "%(notice)s", {"notice": text})


def faults_text(directory: Path, faults: Sequence[str]) -> str:
    """The message about :attr:`Credentials.faults`."""
    return (
        f"tls: connections with {directory / CERTIFICATE} will fail: {'; '.join(faults)} (see docs/guides/security.md)"
    )


def current(tls: TlsDirectory | None) -> Credentials | None:
    """The newest files; None without TLS."""
    return None if tls is None else tls.current


def _stamp(directory: Path) -> tuple[object, ...]:
    """What changes with any of the files."""
    found: list[object] = []
    for name in (AUTHORITIES, CERTIFICATE, KEY):
        try:
            status = (directory / name).stat()
        except OSError:
            found.append(None)
        else:
            found.append((status.st_mtime_ns, status.st_size, status.st_ino))
    return tuple(found)


def read_credentials(directory: Path, now: float | None = None) -> Credentials:
    """The files in ``directory``; ValueError unless they fit together and are in force at ``now``, in epoch seconds."""
    authorities, certificate, key = (_read(directory, name) for name in (AUTHORITIES, CERTIFICATE, KEY))
    details, der, may_serve, server, client = _verified(directory, _stamp(directory))
    names = details.get("subjectAltName", ())
    uris = [value for kind, value in names if kind == "URI"]
    if len(uris) != 1:
        raise CredentialsError(
            f"tls: {directory / CERTIFICATE} has {len(uris)} URIs; one names the node or the client, as the subject "
            "alternative name spiffe://matchengine/ROLE/NAME"
        )
    try:
        identity = parse_identity(uris[0])
    except ValueError as error:
        raise CredentialsError(f"tls: {directory / CERTIFICATE}: {error}") from None
    begins_at, ends_at = ssl.cert_time_to_seconds(details["notBefore"]), end_in(details)
    now = time.time() if now is None else now
    if not begins_at <= now < ends_at:
        what = f"ended on {day(ends_at)}" if now >= ends_at else f"begins only on {day(begins_at)}"
        raise CredentialsError(
            f"tls: the certificate of {identity} in {directory} {what}; make a new one ({remedy(identity)})"
        )
    hosts = tuple(value for kind, value in names if kind != "URI")
    trusted = server.get_ca_certs()
    # An intermediate authority, which comes with the certificate, is not among them.
    signers = [each for each in trusted if each["subject"] == details["issuer"]] or trusted
    authority_ends_at = max(map(end_in, signers), default=ends_at)
    faults = [key_fault(der)]
    if identity.role is AccessRole.NODE:
        faults += ["" if may_serve else NOT_FOR_SERVERS]
        faults += [name_fault(hosts, host) for host in (ANY_NODE, host_of(identity.name))]
    found = tuple(filter(None, faults))
    return Credentials(
        identity, authorities, certificate, key, server, client, ends_at, hosts, authority_ends_at, found
    )


def issued_directories(authority: Path) -> list[Path]:
    """The directories with a certificate in that of an authority, sorted; not copies of them, such as ``nodeA 2``."""
    return sorted(path.parent for path in authority.glob(f"*/{CERTIFICATE}") if is_name(path.parent.name))


def day(seconds: float) -> str:
    """The day (UTC) of a time in seconds since the epoch."""
    return time.strftime("%Y-%m-%d", time.gmtime(seconds))


def _read(directory: Path, name: str) -> bytes:
    try:
        return (directory / name).read_bytes()
    except OSError as error:
        raise CredentialsError(
            f"tls: {directory / name} cannot be read: {error.strerror}; `matchengine cert` makes such directories"
        ) from None


@lru_cache(maxsize=64)
def _verified(directory: Path, stamp: tuple[object, ...]) -> _Verified:
    """Loads the files; ValueError if the key does not fit the certificate or none of the authorities has signed it.

    Python shows the fields only of a certificate that a peer has presented.  So the directory talks to itself.  That
    takes milliseconds, so the result is kept for further clients of the process, as long as the files have this
    ``stamp``.
    """
    del stamp
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.verify_mode = ssl.CERT_REQUIRED
    # A client that resumes a TLS session does not show its certificate again, which may have ended, or whose authority
    # may be retired.  Python can switch sessions off only for TLS 1.3; those of TLS 1.2 end after two hours, or with
    # this context when the files change.
    server.num_tickets = 0
    try:
        for context in (server, client):
            context.minimum_version = ssl.TLSVersion.TLSv1_2
            context.load_verify_locations(directory / AUTHORITIES)
            context.load_cert_chain(directory / CERTIFICATE, directory / KEY, password="")
        return _examine(server, client)
    except ssl.SSLCertVerificationError as error:
        if error.verify_code == WRONG_PURPOSE:
            raise CredentialsError(faults_text(directory, [NOT_FOR_CLIENTS])) from None
        raise CredentialsError(
            f"tls: no authority in {directory / AUTHORITIES} has signed {directory / CERTIFICATE}: "
            f"{error.verify_message}"
        ) from None
    except (OSError, ValueError) as error:  # also ssl.SSLError
        reason = getattr(error, "reason", None) or error
        raise CredentialsError(f"tls: the files in {directory} do not fit together: {reason}") from None


def _examine(server: ssl.SSLContext, client: ssl.SSLContext) -> _Verified:
    """The certificate that both have, which may be one for clients only, or have ended."""
    flags = server.verify_flags
    server.verify_flags = client.verify_flags = flags | ssl.VerifyFlags(_NO_CHECK_TIME)
    client.check_hostname, may_serve = False, True
    try:
        seen = _shake_hands(server, client)
    except ssl.SSLCertVerificationError:
        client.verify_mode, may_serve = ssl.CERT_NONE, False
        seen = _shake_hands(server, client)
    server.verify_flags = client.verify_flags = flags
    client.verify_mode, client.check_hostname = ssl.CERT_REQUIRED, True
    return _Verified(seen.getpeercert() or {}, seen.getpeercert(binary_form=True) or b"", may_serve, server, client)


def _shake_hands(server: ssl.SSLContext, client: ssl.SSLContext) -> ssl.SSLObject:
    """The server's end of a connection, which has the client's certificate."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    serving = server.wrap_bio(to_server, to_client, server_side=True)
    calling = client.wrap_bio(to_client, to_server)
    waiting = [calling, serving]
    while waiting:
        end = waiting.pop(0)
        try:
            end.do_handshake()
        except ssl.SSLWantReadError:
            waiting.append(end)
    return serving
