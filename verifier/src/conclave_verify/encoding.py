"""The binary encoding (formats.md, "Encoding")."""

from collections.abc import Callable, Sequence
from typing import TypeVar

from .errors import NotProvenError, require

T = TypeVar("T")


def number(value: int, width: int = 8) -> bytes:
    """Encode a whole number in `width` bytes."""
    return value.to_bytes(width, "little")


def sized(value: bytes | str) -> bytes:
    """Encode bytes or a text after their length."""
    data = value.encode() if isinstance(value, str) else value
    return number(len(data)) + data


def listed(items: Sequence[bytes]) -> bytes:
    """Encode a list of encoded items."""
    return number(len(items)) + b"".join(items)


class Reader:
    """Decodes bytes from the front. Each method raises `NotProvenError` if they are malformed."""

    def __init__(self, data: bytes, what: str) -> None:
        """Read `data`, which errors call `what`."""
        self._data = data
        self._offset = 0
        self._reason = f"{what} is malformed"

    def take(self, count: int) -> bytes:
        """Read a fixed number of bytes."""
        start, self._offset = self._offset, self._offset + count
        require(self._offset <= len(self._data), self._reason)
        return self._data[start : self._offset]

    def rest(self) -> bytes:
        """Read all that is left."""
        return self.take(len(self._data) - self._offset)

    def end(self) -> None:
        """Refuse trailing bytes."""
        require(self._offset == len(self._data), self._reason)

    def number(self, width: int = 8) -> int:
        """Read a whole number of `width` bytes."""
        return int.from_bytes(self.take(width), "little")

    def flag(self) -> bool:
        """Read a boolean."""
        value = self.number(1)
        require(value <= 1, self._reason)
        return value == 1

    def variant(self, *names: str) -> str:
        """Read the index of a variant, and return its name."""
        index = self.number(4)
        require(index < len(names), self._reason)
        return names[index]

    def sized(self) -> bytes:
        """Read bytes after their length."""
        return self.take(self.number())

    def text(self) -> str:
        """Read UTF-8 after its length."""
        try:
            return self.sized().decode()
        except UnicodeDecodeError:
            raise NotProvenError(self._reason) from None

    def optional(self, read: Callable[[Reader], T]) -> T | None:
        """Read an optional value."""
        return read(self) if self.flag() else None

    def with_bytes(self, read: Callable[[Reader], T]) -> tuple[T, bytes]:
        """Read a value, and return it with its encoding."""
        start = self._offset
        return read(self), self._data[start : self._offset]

    def listed(self, read: Callable[[Reader], T], most: int | None = None) -> list[T]:
        """Read a list of up to `most` items. The size of the input bounds any other list."""
        count = self.number()
        require(most is None or count <= most, self._reason)
        return [read(self) for _ in range(count)]
