"""Finds out why a connection with TLS fails: gRPC tells a client only that there is none."""

import contextlib
import socket
import ssl
from pathlib import Path
from typing import Any, Final

from matchengine.errors import MatchEngineError
from matchengine.replication.auth.certificate_faults import NOT_FOR_SERVERS, WRONG_PURPOSE, key_fault, name_fault
from matchengine.replication.auth.directory import AUTHORITIES, CERTIFICATE, KEY, read_credentials
from matchengine.replication.auth.identity import ANY_NODE, Identity, parse_identity
from matchengine.util.addresses import parse_address

_TIMEOUT_S: Final = 5.0
#: The same for a client that has waited long enough.
_SHORT_S: Final = 1.0
#: OpenSSL's X509_V_ERR_CERT_HAS_EXPIRED.
_HAS_EXPIRED: Final = 10
#: The beginning of an HTTP/2 connection, with empty settings.
_HELLO: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes((0, 0, 0, 4, 0, 0, 0, 0, 0))


def explain_silence(address: str, directory: str, host: str = ANY_NODE) -> str:
    """Why a client with the certificate in ``directory``, or with none, hears nothing from a node that listens.

    ``""`` if the reason is not TLS.  The node's certificate must be valid for ``host``.
    """
    with contextlib.suppress(OSError, ValueError), _connect(address, _SHORT_S) as plain:  # ValueError: no host:port
        if not directory:
            reason = f"{address} talks TLS, and this client has no certificate (option --tls)"
            return reason if _talks_tls(plain) else ""
        try:
            read_credentials(Path(directory))  # the client's own certificate may have expired since its start
            _shake_hands(plain, address, Path(directory), host)
        except (MatchEngineError, ValueError) as error:
            return str(error)
    return ""


def _talks_tls(plain: socket.socket) -> bool:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        context.wrap_socket(plain).close()
    except OSError:
        return False
    return True


def probe(address: str, directory: str) -> tuple[Identity, str]:
    """Whom the node at ``address`` shows a certificate for, and the version of TLS.

    MatchEngineError says what keeps the client with the certificate in ``directory`` from talking to it.
    """
    try:
        with _connect(address, _TIMEOUT_S) as plain:
            return _shake_hands(plain, address, Path(directory))
    except OSError as error:
        raise MatchEngineError(f"nothing answers at {address}: {error.strerror or error}") from None


def _shake_hands(plain: socket.socket, address: str, directory: Path, host: str = ANY_NODE) -> tuple[Identity, str]:
    """As :func:`probe`; TimeoutError if the node is silent, which has nothing to do with TLS."""
    try:
        connection = _context(directory).wrap_socket(plain)
    except TimeoutError:
        raise
    except ssl.SSLCertVerificationError as error:
        trusted = f"{directory / AUTHORITIES} has the authorities that are trusted here"
        hints = {_HAS_EXPIRED: "`matchengine cert node` makes a new one", WRONG_PURPOSE: NOT_FOR_SERVERS}
        hint = hints.get(error.verify_code, trusted)
        raise MatchEngineError(
            f"the certificate of the node at {address} is not accepted: {error.verify_message}; {hint}"
        ) from None
    except OSError as error:
        raise MatchEngineError(
            f"{address} does not talk TLS ({getattr(error, 'reason', None) or error}); "
            "the node there was started without --tls, or it is another program"
        ) from None
    with connection:
        details: dict[str, Any] = connection.getpeercert() or {}
        names = details.get("subjectAltName", ())
        hosts = (value for kind, value in names if kind == "DNS")
        if fault := name_fault(hosts, host) or key_fault(connection.getpeercert(binary_form=True) or b""):
            raise MatchEngineError(f"the certificate of the node at {address} is not accepted: {fault}")
        _require_welcome(connection, address, directory)
        uri = next((value for kind, value in names if kind == "URI"), "")
        return parse_identity(uri), str(connection.version())


def _connect(address: str, timeout_s: float) -> socket.socket:
    return socket.create_connection(parse_address(address), timeout_s)


def _context(directory: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False  # OpenSSL's error would not say what to add
    context.load_verify_locations(directory / AUTHORITIES)
    context.load_cert_chain(directory / CERTIFICATE, directory / KEY)
    context.set_alpn_protocols(["h2"])
    return context


def _require_welcome(connection: ssl.SSLSocket, address: str, directory: Path) -> None:
    """The node judges the client's certificate only after the client has finished its part."""
    reason = "it closed the connection"
    with contextlib.suppress(TimeoutError):
        try:
            connection.sendall(_HELLO)
            if connection.recv(1):
                return
        except OSError as error:
            reason = getattr(error, "reason", None) or reason
    unknown = "it is from an authority that the node does not trust, or has ended by the node's clock"
    why = "; ".join(read_credentials(directory).faults) or unknown
    raise MatchEngineError(f"the node at {address} does not accept the certificate shown to it ({reason}): {why}")
