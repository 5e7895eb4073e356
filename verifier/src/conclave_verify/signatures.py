"""Strict Ed25519 (formats.md, "Hashes and signatures").

OpenSSL checks the equation without the cofactor and compares R as bytes, as Conclave does. But it
accepts points of small order, with which one signature can fit every message.
"""

from enum import IntEnum

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from .encoding import number

# The field's prime, the base point's order and the curve's constant (RFC 8032, section 5.1).
_P = 2**255 - 19
_L = 2**252 + 27742317777372353535851937790883648493
_D = -121665 * pow(121666, -1, _P) % _P

_ORDER_8_Y = 0x05FC536D880238B13933C6D305ACDFD5F098EFF289F4C345B027B2C28F95E826
_SMALL_ORDER_Y = {0, 1, _P - 1, _ORDER_8_Y, _P - _ORDER_8_Y}


class Kind(IntEnum):
    """What a signature is for."""

    REQUEST = 1
    CHECKPOINT = 5
    ATTESTATION = 9
    BUNDLE = 13
    TOKEN = 16
    PAGE = 21


def prefix(cluster: bytes, kind: Kind, epoch: int = 0) -> bytes:
    """Return what a signature covers before its body."""
    return b"conclave/v1" + cluster + number(epoch) + bytes([kind])


def verifies(key: bytes, message: bytes, signature: bytes) -> bool:
    """Tell whether a key of 32 bytes made this signature of 64 bytes."""
    # OpenSSL refuses a point that is not on the curve, and far sooner than Python could.
    if _strong_y(key) is None or _strong_y(signature[:32]) is None:
        return False
    if int.from_bytes(signature[32:], "little") >= _L:
        return False
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signature, message)
    except InvalidSignature:
        return False
    return True


def is_strong_point(encoded: bytes) -> bool:
    """Tell whether 32 bytes are the canonical encoding of a point that is not of small order."""
    y = _strong_y(encoded)
    if y is None:
        return False
    # An x exists if (y^2 - 1) / (d y^2 + 1) is a square. Then their product is one too.
    return pow((y * y - 1) * (_D * y * y + 1), (_P - 1) // 2, _P) == 1


def _strong_y(encoded: bytes) -> int | None:
    """Return the coordinate y, unless it is not canonical or is that of a point of small order."""
    y = int.from_bytes(encoded, "little") % 2**255
    return None if y >= _P or y in _SMALL_ORDER_Y else y
