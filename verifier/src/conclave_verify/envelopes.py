"""The shapes of sealed values and of sealed inputs (formats.md, "Sealed values")."""

import re
from collections.abc import Sequence

from .json_parts import is_text

type Labelled = tuple[str, str, bytes | None]
"""The maker and the subject of a sealed input, and its commitment if it has one."""

_FIELDS = ["about", "by", "prefix", "sealed"]
_MARK = b"\0sealed1"
_COMMITMENT = slice(40, 72)
_HEADER_AND_TAG_BYTES = 88
_PADDING_BYTES = 64


def commitment_in(stored: bytes) -> bytes | None:
    """Return the commitment of an envelope, or None for other bytes."""
    padded = len(stored) - _HEADER_AND_TAG_BYTES
    is_envelope = stored.startswith(_MARK) and padded > 0 and padded % _PADDING_BYTES == 0
    return stored[_COMMITMENT] if is_envelope else None


def as_envelope(fields: Sequence[tuple[str, object]]) -> Labelled | None:
    """Read the fields of an object, if it is a sealed input."""
    if sorted(name for name, _ in fields) != _FIELDS or not all(is_text(it) for _, it in fields):
        return None
    found = {name: str(value) for name, value in fields}
    is_hex = len(found["sealed"]) % 2 == 0 and not re.search("[^0-9a-fA-F]", found["sealed"])
    commitment = commitment_in(bytes.fromhex(found["sealed"])) if is_hex else None
    return found["by"], found["about"], commitment
