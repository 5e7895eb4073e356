"""Descriptions of encoded types, and a decoder that follows them (formats.md, "Accounts")."""

import base64
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .encoding import Reader
from .errors import require

_LEVELS_MAX = 16
_EXACT_MAX = 2**53 - 1


class OneOf:
    """An enum. The shape of a variant without content is None."""

    def __init__(self, **variants: Shape | None) -> None:
        """Take the variants in the order of their numbers."""
        self.variants = variants


@dataclass(frozen=True)
class Maybe:
    """An optional value."""

    shape: Shape


@dataclass(frozen=True)
class Map:
    """A list of keys with their values."""

    key: Shape
    value: Shape


@dataclass(frozen=True)
class Nested:
    """A transaction, which may contain itself."""

    shape: Callable[[], Shape]


Shape = (
    str | OneOf | Maybe | Map | Nested | dict[str, "Shape"] | list["Shape"] | tuple["Shape", ...]
)
"""A dict is a struct, and a list of one shape is a list of any length. A string names a scalar."""

NUMBERS = {"u8": 1, "u16": 2, "u32": 4, "u64": 8, "i64": 8}
"""The bytes of each kind of number."""

HEXADECIMAL = {"hash": 32, "key": 32, "signature": 64}
"""The bytes of the scalars that are shown in hexadecimal."""


def names(*variants: str) -> OneOf:
    """Describe an enum whose variants have no content."""
    return OneOf(**dict.fromkeys(variants))


def read(reader: Reader, shape: Shape, level: int = 0) -> object:
    """Decode a value into the form in which an account shows it."""
    match shape:
        case str():
            return _scalar(reader, shape)
        case dict():
            return {name: read(reader, it, level) for name, it in shape.items()}
        case tuple():
            return [read(reader, it, level) for it in shape]
        case list():
            return reader.listed(lambda it: read(it, shape[0], level))
        case Maybe(inner):
            return reader.optional(lambda it: read(it, inner, level))
        case Map(key, value):
            return dict(reader.listed(lambda it: (str(read(it, key)), read(it, value))))
        case Nested(later):
            require(level < _LEVELS_MAX, "a transaction is nested too deeply")
            return read(reader, later(), level + 1)
        case OneOf():
            name = reader.variant(*shape.variants)
            content = shape.variants[name]
            return name if content is None else {name: read(reader, content, level)}


def shown_bytes(data: bytes) -> object:
    """Return bytes as a text, or in base64 if they are not UTF-8."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def raw_bytes(shown: Any) -> bytes:
    """Return the bytes that an account shows in this form. Bytes stay as they are."""
    if isinstance(shown, bytes):
        return shown
    return shown.encode() if isinstance(shown, str) else base64.b64decode(shown["base64"])


def variant(shown: Any) -> tuple[str, Any]:
    """Return the name and the content of a variant as an account shows it."""
    return (shown, None) if isinstance(shown, str) else next(iter(shown.items()))


def _scalar(reader: Reader, kind: str) -> object:
    if kind in NUMBERS:
        value = int.from_bytes(reader.take(NUMBERS[kind]), "little", signed=kind == "i64")
        return value if abs(value) <= _EXACT_MAX else str(value)
    if kind in HEXADECIMAL:
        return reader.take(HEXADECIMAL[kind]).hex()
    if kind == "bool":
        return reader.flag()
    return reader.text() if kind == "text" else shown_bytes(reader.sized())
