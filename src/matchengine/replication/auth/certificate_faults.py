"""What can be wrong with a certificate that its authority has signed, such as one from openssl or cert-manager."""

from collections.abc import Iterable
from typing import Final

#: OpenSSL's X509_V_ERR_INVALID_PURPOSE.
WRONG_PURPOSE: Final = 26
NOT_FOR_CLIENTS: Final = (
    "it may not be used by a client, which every node is too; "
    "it needs the extended key usage clientAuth, and the key usage digitalSignature"
)
NOT_FOR_SERVERS: Final = (
    "it may not be used by a server; a node needs the extended key usages serverAuth and clientAuth"
)

#: Types of public keys, by how they begin in DER; the standard library does not show them.  The TLS library of gRPC
#: for Python verifies signatures of the first three only.
_KEYS: Final = {
    "RSA": "06092a864886f70d010101",
    "P-256": "06072a8648ce3d020106082a8648ce3d030107",
    "P-384": "06072a8648ce3d020106052b81040022",
    "P-521": "06072a8648ce3d020106052b81040023",
    "Ed25519": "302a300506032b6570",
    "Ed448": "3043300506032b6571",
}


def key_fault(der: bytes) -> str:
    """Why gRPC does not accept the key in this certificate; ``""`` if it does."""
    found = next((name for name, start in _KEYS.items() if bytes.fromhex(start) in der), "of an unusual type")
    is_accepted = found in ("RSA", "P-256", "P-384")
    return "" if is_accepted else f"its key is {found}, and gRPC accepts only ECDSA P-256, ECDSA P-384 and RSA"


def name_fault(hosts: Iterable[str], host: str) -> str:
    """That a certificate for ``hosts`` is not valid for ``host``; ``""`` if it is."""
    matching = {host.lower(), f"*.{host.lower().partition('.')[2]}"}
    is_valid = any(each.lower().rstrip(".") in matching for each in hosts)
    return "" if is_valid else f"it lacks the DNS name {host} among its subject alternative names"
