"""What a client does with its Ed25519 key."""

import base64

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


def pem_of(private):
    return private.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def signed_by(private, payload):
    return base64.b64encode(private.sign(payload.encode())).decode()
