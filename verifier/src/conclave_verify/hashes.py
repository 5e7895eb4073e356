"""Hashes with a domain (formats.md, "Hashes and signatures")."""

import hashlib

from .encoding import sized


def hash_in(domain: str, data: bytes) -> bytes:
    """Compute `H(domain, data)`."""
    label = f"conclave/v1/{domain}".encode()
    return hashlib.sha256(bytes([len(label)]) + label + data).digest()


def digest(domain: str, *parts: bytes) -> bytes:
    """Compute `digest(domain, parts...)`."""
    return hash_in(domain, b"".join(map(sized, parts)))
