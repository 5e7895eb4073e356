"""Proofs of rows in the state (formats.md, "Proofs of rows" and "State root")."""

from itertools import pairwise

from .document import Node
from .encoding import Reader, listed, number
from .errors import require
from .hashes import digest, hash_in

_TABLES = {"store": 6, "registry": 8, "coordination": 13}

# A subtree is its number of leaves and its hash.
_Subtree = tuple[int, bytes]
_EMPTY: _Subtree = (0, bytes(32))


def proven_row(row: Node, table: str, key: bytes, state_root: bytes) -> bytes | None:
    """Verify a row's proof, and return its value, or None if the row does not exist."""
    row.fields("value", "nodes")
    value = None if row["value"].value is None else row["value"].hex()
    reader = Reader(row["nodes"].hex(), str(row["nodes"]))
    inner_nodes, page = reader.listed(_children, 64), reader.optional(_page) or {}
    reader.end()

    path = digest("state-path", table.encode(), key)
    below = _EMPTY
    if page:
        below = len(page), hash_in("state-page", listed([at + leaf for at, leaf in page.items()]))
    for depth, children in reversed(list(enumerate(inner_nodes))):
        require(children[int(path.hex()[depth], 16)] == below, f"{row} is not a path to this row")
        leaves = sum(count for count, _ in children)
        require(leaves < 2**64, f"{row} counts too many leaves")
        below = leaves, hash_in("state-inner", b"".join(map(_encode, children)))
    require(hash_in("state-root", _encode(below)) == state_root, f"{row} is of another state")

    leaf = None
    if value is not None:
        leaf = digest("state-leaf", bytes([_TABLES[table]]), key, digest("state-value", value))
    require(page.get(path) == leaf, f"{row} has another value in its checkpoint's state")
    return value


def _children(reader: Reader) -> list[_Subtree]:
    present = reader.listed(lambda it: (it.number(1), it.number(), it.take(32)), 16)
    children, previous = [_EMPTY] * 16, -1
    for digit, leaves, child in present:
        require(previous < digit < 16 and leaves > 0, "an inner node of a proof is malformed")
        children[digit], previous = (leaves, child), digit
    return children


def _page(reader: Reader) -> dict[bytes, bytes]:
    leaves = reader.listed(lambda it: (it.take(32), it.take(32)), 16)
    is_sorted = all(a[0] < b[0] for a, b in pairwise(leaves))
    require(bool(leaves) and is_sorted, "the page of a proof is malformed")
    return dict(leaves)


def _encode(subtree: _Subtree) -> bytes:
    return number(subtree[0]) + subtree[1]
