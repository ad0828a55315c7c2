"""What a client does with its Ed25519 key."""

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


def pem_of(private):
    return private.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
