"""Merkle paths of results and bundles (formats.md, "Requests, blocks and results")."""

from .document import Node
from .encoding import number
from .errors import require
from .hashes import hash_in


def root_of(leaf: bytes, path: Node) -> bytes:
    """Follow a path from its leaf to the root."""
    path.fields("index", "count", "siblings")
    index, count = path["index"].number(4), path["count"].number(4)
    siblings = [it.hex(32) for it in path["siblings"].items(32)]
    require(index < count, f"{path} has an index beyond its leaves")
    node, width = leaf, count
    while width > 1:
        if index ^ 1 < width:
            require(bool(siblings), f"{path} has too few siblings")
            sibling = siblings.pop(0)
            node = hash_in("merkle-node", sibling + node if index % 2 else node + sibling)
        index, width = index // 2, (width + 1) // 2
    require(not siblings, f"{path} has too many siblings")
    return hash_in("merkle-root", number(count) + node)
