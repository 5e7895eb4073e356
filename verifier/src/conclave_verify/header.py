"""The header of a block (formats.md, "Requests, blocks and results")."""

import struct
from dataclasses import dataclass, fields
from functools import cached_property

from .document import Node
from .encoding import Reader
from .hashes import digest

_LAYOUT = struct.Struct("<32sQQ32sQ32s32s32sQ")


@dataclass(frozen=True)
class Header:
    """A header. `timestamp` counts ms since 1970, and `membership` holds after the block."""

    cluster: bytes
    epoch: int
    height: int
    parent: bytes
    timestamp: int
    batch: bytes
    results_root: bytes
    membership: bytes
    next_epoch: int

    @staticmethod
    def parse(node: Node) -> Header:
        """Read a header that is written as an object."""
        node.fields(*(field.name for field in fields(Header)))
        return Header(
            node["cluster"].hex(32),
            node["epoch"].number(),
            node["height"].number(),
            node["parent"].hex(32),
            node["timestamp"].number(),
            node["batch"].hex(32),
            node["results_root"].hex(32),
            node["membership"].hex(32),
            node["next_epoch"].number(),
        )

    @staticmethod
    def decode(node: Node) -> Header:
        """Read a header that is written as its encoding."""
        return Header(*_LAYOUT.unpack(node.hex(_LAYOUT.size)))

    @staticmethod
    def read(reader: Reader) -> Header:
        """Decode a header."""
        return Header(*_LAYOUT.unpack(reader.take(_LAYOUT.size)))

    @cached_property
    def hash(self) -> bytes:
        """The hash that replicas sign."""
        return digest("header", _LAYOUT.pack(*(getattr(self, it.name) for it in fields(self))))

    @property
    def ends_epoch(self) -> bool:
        """Whether this is the last block of its epoch."""
        return self.next_epoch == self.epoch + 1

    def is_child_of(self, parent: Header) -> bool:
        """Tell whether this block directly follows another."""
        return (
            self.cluster == parent.cluster
            and self.height == parent.height + 1
            and self.parent == parent.hash
            and self.epoch == parent.next_epoch >= parent.epoch
            and self.timestamp >= parent.timestamp
        )

    def can_precede(self, later: Header) -> bool:
        """Tell whether height, time and epoch allow this block to come before another."""
        return (
            self.height < later.height
            and self.timestamp <= later.timestamp
            and self.next_epoch <= later.epoch
        )

    def fits(self, other: Header) -> bool:
        """Tell whether one ledger can have both headers, by the last two rules for pins."""
        low, high = (self, other) if self.height < other.height else (other, self)
        return low == high or (
            low.can_precede(high)
            and (high.height > low.height + 1 or high.parent == low.hash)
            and (low.next_epoch != high.next_epoch or low.membership == high.membership)
        )
