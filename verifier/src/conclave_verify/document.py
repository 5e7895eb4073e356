"""Strict access to JSON and TOML, so that no two programs read one file differently."""

import json
import re
from dataclasses import dataclass

from .errors import NotProvenError, require

FILE_BYTES_MAX = 64 << 20
"""The size of the largest receipt or token file."""

_VALUES_MAX = 1 << 21
_DIGITS_MAX = len(str(2**64))


@dataclass(frozen=True)
class Node:
    """A value and its place in a file. Methods raise `NotProvenError` for another shape."""

    value: object
    place: str = ""

    def __str__(self) -> str:
        """Name the place for an error."""
        return f"`{self.place}`" if self.place else "the file"

    def __contains__(self, name: str) -> bool:
        """Tell whether this object has a field."""
        return name in self._object()

    def __getitem__(self, name: str) -> Node:
        """Return a required field of this object."""
        require(name in self, f"{self} lacks the field `{name}`")
        return self.get(name)

    def get(self, name: str, default: object = None) -> Node:
        """Return a field that may be left out."""
        return Node(self._object().get(name, default), f"{self.place}.{name}".lstrip("."))

    def fields(self, *known: str) -> Node:
        """Refuse all other fields, and return this object."""
        for name in self._object():
            require(name in known, f"{self} has the unknown field {name[:40]!a}")
        return self

    def items(self, most: int = FILE_BYTES_MAX) -> list[Node]:
        """Return the items of a list."""
        if not isinstance(self.value, list):
            raise NotProvenError(f"{self} is not a list")
        require(len(self.value) <= most, f"{self} has more than {most} items")
        return [Node(item, f"{self.place}[{index}]") for index, item in enumerate(self.value)]

    def number(self, width: int = 8) -> int:
        """Return a whole number that fits `width` bytes."""
        # `isinstance` would accept booleans.
        if type(self.value) is not int or not 0 <= self.value < 256**width:
            raise NotProvenError(f"{self} is not a whole number of {8 * width} bits")
        return self.value

    def quoted_number(self) -> int:
        """Return a whole number of 64 bits that is written as a text."""
        is_number = re.fullmatch("0|[1-9][0-9]{0,19}", self.text()) is not None
        return Node(int(self.text()) if is_number else None, self.place).number()

    def text(self) -> str:
        """Return a text that UTF-8 can encode."""
        if not isinstance(self.value, str) or re.search(r"[\ud800-\udfff]", self.value):
            raise NotProvenError(f"{self} is not a valid text")
        return self.value

    def hex(self, size: int | None = None) -> bytes:
        """Return the bytes of a lower-case hexadecimal text."""
        text = self.text()
        is_hex = len(text) % 2 == 0 and not re.search("[^0-9a-f]", text)
        require(is_hex, f"{self} is not lower-case hexadecimal")
        require(size in (None, len(text) // 2), f"{self} does not have {size} bytes")
        return bytes.fromhex(text)

    def _object(self) -> dict[str, object]:
        if not isinstance(self.value, dict):
            raise NotProvenError(f"{self} is not an object")
        return self.value


def parse_json(data: bytes) -> Node:
    """Parse a file, and refuse duplicate fields."""
    text = decode_text(data)
    # A parsed value takes far more memory than its text.
    require(sum(map(text.count, ",[{")) <= _VALUES_MAX, "the file has too many values")
    try:
        return Node(json.loads(text, object_pairs_hook=_unique, parse_int=_unsigned))
    except json.JSONDecodeError as error:
        raise NotProvenError(f"the file is cut off or not JSON at line {error.lineno}") from None
    except RecursionError:
        raise NotProvenError("the file is nested too deeply") from None


def decode_text(data: bytes) -> str:
    """Decode UTF-8, or UTF-16 with a byte order mark."""
    require(len(data) <= FILE_BYTES_MAX, "the file is larger than 64 MiB")
    encoding = "utf-16" if data.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8-sig"
    try:
        return data.decode(encoding)
    except UnicodeDecodeError:
        raise NotProvenError("the file is damaged, or is not UTF-8 text") from None


def _unique(pairs: list[tuple[str, object]]) -> dict[str, object]:
    fields = dict(pairs)
    require(len(fields) == len(pairs), "an object has the same field twice")
    return fields


def _unsigned(digits: str) -> int:
    # Once it is converted, "-0" looks like 0.
    require(digits[0] != "-" and len(digits) <= _DIGITS_MAX, "a number is negative or too large")
    return int(digits)
