"""Extracts, which prove all rows of a date or all changes of a period (formats.md, "Extracts")."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from io import Reader as Stream
from itertools import count

from .changes import Change
from .demands import Demand, fault_of_signers
from .document import Node
from .encoding import Reader
from .epochs import EpochChain
from .errors import require
from .facts import Proven
from .genesis import Genesis
from .hashes import digest
from .header import Header
from .members import MEMBERS_MAX, Member
from .openings import Opening, disclose
from .signatures import Kind, prefix
from .verify import check_age

FORMAT_PREFIX = b"conclave extract,"
"""The first bytes of every version of an extract."""

_FORMAT = b"conclave extract, version 1\n"
_UNKNOWN_FORMAT = "it is an extract of a later release, or was saved as text"
_RECORD_BYTES_MAX = 8 << 20
_NO_CURSOR = b"\0"


@dataclass(frozen=True)
class Edge:
    """A point between two blocks.

    Attributes:
        before: The last block before it; None at the start of the ledger.
        date: If a time has named the point: that time, and the first block that is not earlier.
    """

    before: Header | None
    date: tuple[int, Header] | None

    @property
    def height(self) -> int:
        """The height of the last block before it."""
        return self.before.height if self.before else 0


@dataclass(frozen=True)
class Scope:
    """The keys and the time of an extract. Without a `start`, it has the rows at its `end`."""

    key: bytes
    is_prefix: bool
    omits_bookkeeping: bool
    start: Edge | None
    end: Edge


@dataclass(frozen=True)
class ProvenExtract:
    """What an extract proves. `disclosed` and `sealed` count its sealed values and inputs."""

    scope: Scope
    signers: tuple[Member, ...]
    count: int
    disclosed: int
    sealed: int


def verify_extract(
    file: Stream[bytes],
    genesis: Genesis,
    on_row: Callable[[Change], object] = id,
    *,
    pins: Sequence[Proven] = (),
    max_age_ms: int | None = None,
    demand: Demand | None = None,
) -> ProvenExtract:
    """Verify an extract, one page at a time.

    Args:
        file: The file, which is opened in binary mode.
        genesis: The cluster's genesis, from somebody you trust.
        on_row: Gets each row, as `Sheet.add` does. They prove nothing until this function returns.
        pins: Results of `verify_receipt` for files that you trust.
        max_age_ms: How old the last block may be, by this machine's clock.
        demand: Further signers that the file needs.

    Raises:
        NotProvenError: The file is cut off, altered or too old, or fails a pin or the demand.
        UnknownSignerError: The demand names an unknown organization.
    """
    demand = demand or Demand()
    keys = demand.keys(genesis)
    require(file.read(len(_FORMAT)) == _FORMAT, _UNKNOWN_FORMAT)
    head = _record(file)
    require(head.take(32) == genesis.cluster, "it is of another cluster than this genesis")
    chain = EpochChain(genesis, Node(head.listed(_change_of_members), "epochs"))
    scope, encoded = head.with_bytes(_scope)
    ids = head.listed(lambda it: it.number(2), MEMBERS_MAX)
    head.end()
    headers, voters = _checked_headers(scope, chain), chain.memberships[-1]
    require(len(ids) > voters.faulty, f"it has fewer than {voters.faulty + 1} signers")
    statement = prefix(genesis.cluster, Kind.PAGE) + voters.digest
    statement += digest("extract-scope", encoded)

    start, rows, disclosed, sealed = _NO_CURSOR, 0, 0, 0
    for index in count():
        page = _record(file)
        changes, end = page.sized(), page.with_bytes(lambda it: it.optional(_cursor))[1]
        signatures = page.listed(lambda it: it.take(64), MEMBERS_MAX)
        require(len(signatures) == len(ids), "a page lacks a signature, or has a spare one")
        message = statement + start + end + digest("extract-changes", changes)
        signers = voters.signers(list(zip(ids, signatures, strict=True)), len(ids), message)
        # A head that nobody has signed must not be taken for a contradiction.
        if index == 0:
            _check_pins(chain, headers, pins)
            fault = fault_of_signers(signers, voters, demand, keys)
            require(fault is None, str(fault))
            check_age(scope.end.before.timestamp if scope.end.before else 0, max_age_ms, genesis)
        for change in _rows(changes, page, genesis):
            rows, disclosed, sealed = rows + 1, disclosed + change.disclosed, sealed + change.sealed
            on_row(change)
        if (start := end) == _NO_CURSOR:
            break
    require(not file.read(1), "bytes follow its last page")
    return ProvenExtract(scope, signers, rows, disclosed, sealed)


def _rows(changes: bytes, page: Reader, genesis: Genesis) -> Iterator[Change]:
    reader, openings = Reader(changes, "a page"), page.listed(Opening.read)[::-1]
    page.end()
    for row in range(reader.number()):
        change, own = Change.read(reader, genesis), []
        while openings and openings[-1].row == row:
            own.append(openings.pop())
        disclose(change, own)
        yield change
    reader.end()
    require(not openings, "a disclosed value belongs to no row")


def _checked_headers(scope: Scope, chain: EpochChain) -> list[Header]:
    """Check that the blocks fit the dates and the members, and return all blocks of the file."""
    headers, ends = [], [it.header for it in chain.changes]
    fits = scope.start is None or scope.start.height <= scope.end.height
    for edge in filter(None, (scope.start, scope.end)):
        if edge.before:
            headers.append(edge.before)
        if edge.date:
            time, after = edge.date
            headers.append(after)
            fits &= after.height == edge.height + 1 and time <= after.timestamp
            fits &= edge.before is None or edge.before.timestamp < time
    for header in headers:
        fits &= header.membership == chain.membership_after(header.height).digest
        fits &= all(header.cluster == end.cluster and header.fits(end) for end in ends)
    require(fits, "its blocks do not fit its dates or its changes of members")
    return ends + headers


def _check_pins(chain: EpochChain, headers: Sequence[Header], pins: Sequence[Proven]) -> None:
    for history in (pin.history for pin in pins):
        # Former voters keep their keys, and could sign any date.
        require(
            all(
                it.membership == chain.membership_after(it.height).digest
                for it in history.headers()
            ),
            "the pin shows that the voters have changed since it was signed; ask for a new extract",
        )
        require(history.admits(headers), "its blocks contradict the pin")


def _record(file: Stream[bytes]) -> Reader:
    size = file.read(4)
    length = int.from_bytes(size, "little")
    require(length <= _RECORD_BYTES_MAX, "it is damaged")
    data = file.read(length)
    require((len(size), len(data)) == (4, length), "it is cut off")
    return Reader(data, "the extract")


def _scope(reader: Reader) -> Scope:
    key, is_prefix, omits = reader.sized(), reader.flag(), reader.flag()
    return Scope(key, is_prefix, omits, reader.optional(_edge), _edge(reader))


def _edge(reader: Reader) -> Edge:
    before = reader.optional(Header.read)
    return Edge(before, reader.optional(lambda it: (it.number(), Header.read(it))))


def _cursor(reader: Reader) -> bytes:
    return reader.sized() if reader.variant("key", "place") == "key" else reader.take(16)


def _change_of_members(reader: Reader) -> dict[str, object]:
    """Decode a change of members into the shape that it has in a receipt."""
    fields = asdict(Header.read(reader))
    header = {name: it.hex() if isinstance(it, bytes) else it for name, it in fields.items()}
    checkpoint = {
        "epoch": reader.number(),
        "height": reader.number(),
        "header": reader.take(32).hex(),
        "state_root": reader.take(32).hex(),
    }
    signatures = reader.listed(lambda it: [it.number(2), it.take(64).hex()], MEMBERS_MAX)
    certificate = {"checkpoint": checkpoint, "signatures": signatures}
    return {"header": header, "certificate": certificate, "members": reader.listed(_member)}


def _member(reader: Reader) -> dict[str, object]:
    return {
        "id": reader.number(2),
        "organization": reader.text(),
        "key": reader.take(32).hex(),
        "address": reader.text(),
        "client_address": reader.text(),
    }
