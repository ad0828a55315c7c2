"""A certificate authority in a directory, which makes the certificates of nodes and clients.

Of the library, only this file needs the package ``cryptography``.
"""

import ipaddress
import secrets
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from matchengine.errors import RefusedError
from matchengine.replication.auth.directory import AUTHORITIES, CERTIFICATE, KEY, day, issued_directories
from matchengine.replication.auth.identity import ANY_NODE, AccessRole, Identity, host_of, parse_identity
from matchengine.util.durable_files import make_directory, replace_file

AUTHORITY_KEY: Final = "ca.key"
#: Clocks of other machines may be behind.
_EARLIER: Final = timedelta(hours=1)
#: The mode of a certificate.
_PUBLIC: Final = 0o644


class Authority:
    """The authority in ``directory``; RefusedError if there is none, or if its files do not fit together."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        key = load_pem_private_key(_read(directory, AUTHORITY_KEY), None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)
        self._key = key
        #: All that are trusted, newest first.
        self.certificates = _trusted(directory)
        #: The certificate of the authority that signs.
        self.current = self._own_certificate()

    def _own_certificate(self) -> x509.Certificate:
        # It is not always the newest: a renewal may have been interrupted before it replaced the key.
        for certificate in self.certificates:
            if certificate.public_key() == self._key.public_key():
                return certificate
        raise RefusedError(
            f"{self.directory / AUTHORITY_KEY} fits no certificate in {self.directory / AUTHORITIES}; bring back"
            f" the right file, or replace the authority (`matchengine cert ca --renew --dir {self.directory}`)"
        )

    def issue(self, identity: Identity, hosts: Sequence[str], days: int) -> Path:
        """Make a key and a certificate, instead of earlier ones; returns their directory.

        A certificate keeps the ``hosts`` of the one before it, if none are given.
        """
        directory = self.directory / identity.name
        known = _known(directory)
        if known is not None and (identity.role is AccessRole.NODE) != (known[0].role is AccessRole.NODE):
            raise RefusedError(f"{directory} is for {known[0]}; choose another name")
        given = hosts or (known[1] if known is not None else ())
        key = ec.generate_private_key(ec.SECP256R1())
        certificate = self._sign(identity, key, given, days)
        make_directory(directory)
        replace_file(directory / AUTHORITIES, _pem(self.certificates), _PUBLIC)
        replace_file(directory / KEY, _secret(key))
        replace_file(directory / CERTIFICATE, _pem([certificate]), _PUBLIC)
        return directory

    def _sign(
        self, identity: Identity, key: ec.EllipticCurvePrivateKey, hosts: Sequence[str], days: int
    ) -> x509.Certificate:
        names: list[x509.GeneralName] = [x509.UniformResourceIdentifier(identity.uri)]
        purposes = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if identity.role is AccessRole.NODE:
            names += map(x509.DNSName, (host_of(identity.name), ANY_NODE))
            purposes.append(ExtendedKeyUsageOID.SERVER_AUTH)
        elif hosts:
            # Some programs take the name of a certificate for one of its hosts.
            _check_not_of_nodes((identity.name, *hosts))
            purposes.append(ExtendedKeyUsageOID.SERVER_AUTH)
        names += map(_host, hosts)
        signer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        return (
            # A certificate is worthless when its authority has ended.
            _begun(
                _named(identity.name), self.current.subject, key.public_key(), days, self.current.not_valid_after_utc
            )
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(signs=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(signer, critical=False)
            .sign(self._key, hashes.SHA256())
        )

    def retire(self) -> int:
        """Trust only the newest authority; returns how many were forgotten.

        RefusedError if a certificate in the directory is from one of the others, or if the newest does not sign yet.
        """
        if self.current is not self.certificates[0]:
            raise RefusedError(
                f"the renewal of the authority in {self.directory} was interrupted; repeat it"
                f" (`matchengine cert ca --renew --dir {self.directory}`), then make new certificates"
            )
        for place in issued_directories(self.directory):
            path = place / CERTIFICATE
            certificate = x509.load_pem_x509_certificate(path.read_bytes())
            if certificate.issuer != self.current.subject:
                raise RefusedError(
                    f"{path} is from an older authority; renew it if it should stay valid, "
                    f"or delete {place} to revoke it"
                )
        _distribute(self.directory, self.certificates[:1])
        return len(self.certificates) - 1


def found_authority(directory: Path, days: int, *, renew: bool = False) -> Authority:
    """Make an authority in ``directory``; with ``renew``, one that takes over from the authority there.

    Certificates of the earlier one stay trusted until :meth:`Authority.retire`.
    """
    before = _trusted(directory) if renew else []
    if not renew and (directory / AUTHORITY_KEY).exists():
        raise RefusedError(
            f"{directory} has an authority already; --renew replaces it step by step (docs/guides/security.md)"
        )
    if not renew and issued_directories(directory):
        raise RefusedError(
            f"{directory} has certificates of an authority whose key is elsewhere; put {AUTHORITY_KEY} back, or choose "
            "another directory: a new authority would make them worthless"
        )
    key = ec.generate_private_key(ec.SECP256R1())
    # Authorities that have one name would be mistaken for each other.
    name = _named(f"matchengine authority {day(datetime.now(UTC).timestamp())} {secrets.token_hex(4)}")
    certificate = (
        _begun(name, name, key.public_key(), days)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(signs=True), critical=True)
        .sign(key, hashes.SHA256())
    )
    make_directory(directory)
    # The key comes last: if this is interrupted, the earlier authority still signs, and can be renewed again.  Without
    # an earlier one the directory has no authority yet, and can be given one.
    _distribute(directory, [certificate, *before])
    replace_file(directory / AUTHORITY_KEY, _secret(key))
    return Authority(directory)


def _trusted(directory: Path) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates(_read(directory, AUTHORITIES))


def _read(directory: Path, name: str) -> bytes:
    try:
        return (directory / name).read_bytes()
    except FileNotFoundError:
        raise RefusedError(
            f"{directory / name} does not exist; `matchengine cert ca --dir {directory}` makes an authority"
        ) from None


def _distribute(directory: Path, certificates: Sequence[x509.Certificate]) -> None:
    """Have these trusted by all whose directories are here."""
    for place in (directory, *issued_directories(directory)):
        replace_file(place / AUTHORITIES, _pem(certificates), _PUBLIC)


def _known(directory: Path) -> tuple[Identity, tuple[str, ...]] | None:
    """For whom the certificate in ``directory`` is, and its hosts; None if there is none."""
    with suppress(FileNotFoundError):
        certificate = x509.load_pem_x509_certificate((directory / CERTIFICATE).read_bytes())
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        identity = parse_identity(names.get_values_for_type(x509.UniformResourceIdentifier)[0])
        hosts = [str(name.value) for name in names if isinstance(name, x509.DNSName | x509.IPAddress)]
        return identity, tuple(host for host in hosts if host not in (host_of(identity.name), ANY_NODE))
    return None


def _begun(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    days: int,
    latest: datetime | None = None,
) -> x509.CertificateBuilder:
    """A certificate that ends after ``days``, and not after ``latest``."""
    now = datetime.now(UTC)
    ends = now + timedelta(days=days)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _EARLIER)
        .not_valid_after(ends if latest is None else min(ends, latest))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _named(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _usage(*, signs: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs,
        key_cert_sign=signs,
        crl_sign=signs,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _check_not_of_nodes(hosts: Sequence[str]) -> None:
    """Raise ValueError for a host with which a client could pass for a node."""
    for host in hosts:
        if "*" in host or f".{host.lower().rstrip('.')}".endswith(f".{ANY_NODE}"):
            raise ValueError(f"hosts: {host!r} could stand for a node; a client has no `*` and no name in {ANY_NODE}")


def _host(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host.strip("[]")))
    except ValueError:
        return x509.DNSName(host)


def _pem(certificates: Sequence[x509.Certificate]) -> bytes:
    return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in certificates)


def _secret(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
