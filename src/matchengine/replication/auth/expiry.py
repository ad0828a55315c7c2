"""When certificates expire, and the words with which that is announced.

TLS checks a certificate only when a connection begins.  The ports check it again while the connection is open.
"""

import ssl
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, Final

import msgspec

from matchengine.replication.auth.identity import AccessRole, Identity

#: How long before its end a certificate is announced, in seconds.  ``ops/alerts.yml`` has the same limit.
NOTICE_S: Final = 28 * 86_400
#: Tags of DER: the version of a certificate, and a time with a year of two digits.
_VERSION, _SHORT_TIME = 0xA0, 0x17


class CertificateExpiry(msgspec.Struct, frozen=True):
    """The certificate of ``holder``, or of the authority if that is None, ends ``at`` these seconds since the epoch."""

    holder: Identity | None
    at: float

    @property
    def has_passed(self) -> bool:
        """Whether the certificate has expired."""
        return time.time() >= self.at

    @property
    def is_near(self) -> bool:
        """Whether the certificate expires within four weeks, or has expired."""
        return time.time() >= self.at - NOTICE_S

    def __str__(self) -> str:
        when = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(self.at))
        whose, verb = self.holder or "the authority", "expired" if self.has_passed else "expires"
        return f"the certificate of {whose} {verb} on {when}; make a new one ({remedy(self.holder)})"


def remedy(identity: Identity | None) -> str:
    """The command that makes a certificate; None stands for the authority."""
    if identity is None:
        return "matchengine cert ca --renew"
    if identity.role is AccessRole.NODE:
        return f"matchengine cert node {identity.name}"
    return f"matchengine cert client {identity.name} --role {identity.role.name.lower()}"


def end_in(certificate: Mapping[str, Any]) -> float:
    """When a certificate in the form of :meth:`ssl.SSLObject.getpeercert` ends, in seconds since the epoch."""
    return float(ssl.cert_time_to_seconds(certificate["notAfter"]))


@lru_cache(maxsize=1024)
def end_in_pem(certificate: bytes) -> float:
    """The same for a verified certificate in PEM, which is all that gRPC shows, and which ``ssl`` cannot decode."""
    data = ssl.PEM_cert_to_DER_cert(certificate.decode("ascii"))
    # RFC 5280, section 4.1: the signed part has an optional version, serial number, algorithm, issuer and validity.
    signed = _parts(_parts(data)[0][1])[0][1]
    validity = [value for tag, value in _parts(signed) if tag != _VERSION][3]
    tag, text = _parts(validity)[1]
    century = "" if tag != _SHORT_TIME else "20" if text < b"50" else "19"
    return datetime.strptime(century + text.decode("ascii"), "%Y%m%d%H%M%SZ").replace(tzinfo=UTC).timestamp()


def _parts(data: bytes) -> list[tuple[int, bytes]]:
    """Tag and content of each value in a row of DER."""
    parts = []
    while data:
        start = 2 + max(data[1] - 0x80, 0)  # a length above 127 is given in that many further bytes
        end = start + (int.from_bytes(data[2:start]) if start > 2 else data[1])
        parts.append((data[0], data[start:end]))
        data = data[end:]
    return parts
