"""TLS for connections that do not use gRPC: the same directories, the same certificates."""

import ssl
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any

from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.expiry import CertificateExpiry, end_in
from matchengine.replication.auth.identity import Identity, parse_identity


def server_contexts(tls: TlsDirectory) -> Callable[[], ssl.SSLContext]:
    """Returns the context for the next connection to a port at which clients have to show a certificate."""
    return lambda: tls.current.server_context


def client_context(tls: TlsDirectory) -> ssl.SSLContext:
    """For one connection to a node, whose name there is :data:`matchengine.replication.auth.identity.ANY_NODE`."""
    return tls.current.client_context


@lru_cache(maxsize=64)
def trusted_by(context: ssl.SSLContext) -> frozenset[bytes]:
    """The certificates of the authorities that a context trusts, in DER."""
    return frozenset(context.get_ca_certs(binary_form=True))


def possible_signers(connection: ssl.SSLObject) -> frozenset[bytes]:
    """Those of :func:`trusted_by` on which the peer's verified certificate may depend.

    A resumed session of TLS 1.2 has no chain, so its certificate may depend on any of them.
    """
    trusted = trusted_by(connection.context)
    chain = connection.get_verified_chain()
    return trusted.intersection(chain) if chain else trusted


def expiry_in(certificate: Mapping[str, Any] | None) -> CertificateExpiry | None:
    """The end of such a certificate as :func:`identity_in` takes; None without one of ours."""
    identity = identity_in(certificate)
    return CertificateExpiry(identity, end_in(certificate)) if certificate and identity else None


def identity_in(certificate: Mapping[str, Any] | None) -> Identity | None:
    """Whom a verified certificate names, in the form of :meth:`ssl.SSLObject.getpeercert`; None without one of ours."""
    names = (certificate or {}).get("subjectAltName", ())
    try:
        (uri,) = (value for kind, value in names if kind == "URI")
        return parse_identity(uri)
    except ValueError:
        return None
