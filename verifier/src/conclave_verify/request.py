"""A signed request and its result (formats.md, "Receipts", steps 2 and 3)."""

from dataclasses import dataclass
from enum import IntEnum

from .document import Node
from .encoding import Reader, number, sized
from .errors import require
from .hashes import digest
from .header import Header
from .merkle import root_of
from .outcome import Outcome
from .signatures import Kind, prefix, verifies

VERSION_4 = "conclave receipt, version 4"
"""The format in which the numbers of a request are strings."""

_MARKER = b"\xff" * 8
_ENCODED_BYTES_MAX = 8 << 20
_BUNDLE_REQUESTS_MAX = 64
_EXACT_MAX = 1 << 53
_UNACKNOWLEDGED_MAX = 1024


class Tag(IntEnum):
    """The kinds of tagged operations."""

    GOVERNANCE = 1
    STORE_CALL = 3
    EXPIRY_VOTE = 5
    APPLICATION = 6
    EXTENDED_GOVERNANCE = 8

    def reader(self, data: bytes | None, what: str) -> Reader:
        """Return a reader of what follows this tag in an operation or an answer."""
        reader = Reader(data or b"", what)
        require(reader.take(9) == _MARKER + bytes([self]), f"{what} is of another kind")
        return reader


@dataclass(frozen=True)
class Request:
    """A request that a block holds.

    Attributes:
        client: The key that signed it.
        operations: The encoded transaction or tagged operation; None if it opens a session.
        outcome: What the ledger did with it.
        index: Its position in the block.
        leaf: The Merkle leaf of the request and its result.
        body: The encoded request, without its client.
        result: The encoded outcome.
    """

    client: bytes
    operations: bytes | None
    outcome: Outcome
    index: int
    leaf: bytes
    body: bytes = b""
    result: bytes = b""

    @property
    def tag(self) -> int | None:
        """The tag, if this is a tagged operation."""
        return tag_of(self.operations)


def tag_of(data: bytes | None) -> int | None:
    """Return the tag of an operation or an answer, if it has one."""
    return data[8] if data and data.startswith(_MARKER) and len(data) > 8 else None


def verify_request(file: Node, block: Header) -> Request:
    """Verify that the client signed a receipt's request, and that the block has its result."""
    request = file["request"].fields("client", "body")
    client = request["client"].hex(32)
    body, operations = _encode_body(request["body"], file["format"].text() == VERSION_4)
    if "bundle" in file:
        bundle = file["bundle"].fields("salt", "path")
        require(bundle["path"]["count"].number() <= _BUNDLE_REQUESTS_MAX, "its bundle is too large")
        name = digest("bundled-request", client + body, bundle["salt"].hex(16))
        root = root_of(digest("merkle-leaf", name), bundle["path"])
        message = prefix(block.cluster, Kind.BUNDLE) + root
    else:
        name = digest("request", client + body)
        message = prefix(block.cluster, Kind.REQUEST) + client + body
    require(
        verifies(client, message, file["signature"].hex(64)),
        "the client's signature does not verify",
    )
    result = file["result"].hex()
    require(
        max(len(client + body), len(result)) <= _ENCODED_BYTES_MAX,
        "its request or result is larger than 8 MiB",
    )
    leaf = digest("merkle-leaf", name, result)
    require(
        root_of(leaf, file["path"]) == block.results_root, "its block does not have this result"
    )
    index = file["path"]["index"].number()
    return Request(client, operations, Outcome.decode(result), index, leaf, body, result)


def _encode_body(body: Node, is_quoted: bool) -> tuple[bytes, bytes | None]:
    if "open_session" in body:
        node = body.fields("open_session")["open_session"].fields("opened", "close", "nonce")
        close = b"\0" if node["close"].value is None else b"\1" + number(node["close"].number())
        return number(0, 4) + number(node["opened"].number()) + close + node["nonce"].hex(16), None
    node = body.fields("submit")["submit"].fields("session", "number", "acknowledged", "operations")
    read = Node.quoted_number if is_quoted else Node.number
    session, own, acknowledged = (read(node[it]) for it in ("session", "number", "acknowledged"))
    require(
        is_quoted or own != acknowledged or own < _EXACT_MAX,
        "its large numbers were rounded, as JavaScript and jq before 1.7 do; use the original file,"
        " or `conclave receipt get`",
    )
    require(
        session > 0 and 0 < own - acknowledged <= _UNACKNOWLEDGED_MAX, "its request is malformed"
    )
    operations = node["operations"].hex()
    numbers = number(session) + number(own) + number(acknowledged)
    return number(1, 4) + numbers + sized(operations), operations
