"""The rows and changes of an extract (formats.md, "Extracts")."""

from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from .encoding import Reader
from .errors import NotProvenError
from .genesis import Genesis

_YEAR_10000_MS = 253_402_300_800_000


@dataclass
class Change:
    """A put or a delete. A row is the last put of its key.

    Attributes:
        key: The key.
        value: None for a delete. That of an event is its data.
        version: The key's version; 0 for a delete.
        kind: `put`, `delete`, `expiry` or `recovery`.
        height: Its block.
        index: Its request within that block.
        timestamp: The time of that block, in ms since 1970.
        client: The key that signed the request.
        organization: The organization of that key, if it is a client's.
        application: The application that was called.
        event: The kind of an event.
        disclosed: The number of its sealed values and inputs that are opened in `value`.
        sealed: The number of those that stay sealed.
        flaw: What `value` lacks, in the words of the column `$incomplete`.
    """

    key: bytes
    value: bytes | None
    version: int
    kind: str
    height: int
    index: int
    timestamp: int | None = None
    client: bytes = b""
    organization: str | None = None
    application: str | None = None
    event: str | None = None
    disclosed: int = 0
    sealed: int = 0
    flaw: str | None = None

    @staticmethod
    def read(reader: Reader, genesis: Genesis) -> Change:
        """Decode a change."""
        key = reader.sized()
        version, value = reader.optional(lambda it: (it.number(), it.sized())) or (0, None)
        if reader.variant("none", "attach", "keep") == "attach":
            reader.number()
        height, index, _step = reader.number(), reader.number(4), reader.number(4)
        kind = "put" if version else "delete"
        change = Change(key, value if version else None, version, kind, height, index)
        if reader.flag():
            change._read_origin(reader, genesis)
        return change

    def _read_origin(self, reader: Reader, genesis: Genesis) -> None:
        self.timestamp, self.client = reader.number(), reader.take(32)
        self.organization = reader.optional(Reader.text)
        cause = reader.variant("write", "call", "deployment", "recovery", "expiry")
        if cause == "write" and self.organization is None and self.client in genesis.clients:
            self.organization = genesis.clients[self.client][0]
        if cause == "call":
            self.application = reader.text()
        if cause in {"deployment", "recovery"}:
            reader.take(32)
        if cause in {"recovery", "expiry"}:
            self.kind = cause
        if reader.flag() and self.value is not None:
            self.event, self.value = _decode_event(self.value)


def date(timestamp: int) -> str:
    """Write a time of the ledger in RFC 3339."""
    if timestamp >= _YEAR_10000_MS:
        return f"{timestamp} ms after 1970-01-01T00:00:00Z"
    time = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=timestamp)
    return time.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _decode_event(value: bytes) -> tuple[str | None, bytes]:
    reader = Reader(value, "an event")
    if len(value) == 24:
        forgotten, number, digest = reader.number(), reader.number(), reader.take(8)
        newest = f"{number}-{digest.hex()}" if number else "0"
        return None, f"the newest event is {newest}, and {forgotten} are forgotten".encode()
    with suppress(NotProvenError):
        # The event before it, its position and its time, and then its caller.
        reader.take(36)
        reader.optional(lambda it: (it.text(), it.take(32)))
        kind, data = reader.text(), reader.text()
        reader.end()
        return kind, data.encode()
    return None, value
