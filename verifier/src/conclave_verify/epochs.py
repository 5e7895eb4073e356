"""From the genesis to the members that signed a header (formats.md, "Receipts", steps 4 to 6)."""

from bisect import bisect_right
from dataclasses import dataclass
from itertools import pairwise

from .document import Node
from .encoding import number
from .errors import require
from .genesis import Genesis
from .hashes import digest
from .header import Header
from .members import MEMBERS_MAX, Member, Membership, encode_members
from .signatures import Kind, is_strong_point, prefix

_HEIGHT_MAX = 2**62


@dataclass(frozen=True)
class Checkpoint:
    """A header and the state after it, which a quorum has signed."""

    header: Header
    state_root: bytes
    signers: tuple[Member, ...]


class EpochChain:
    """The verified changes of members. `changes[i]` ends the time of `memberships[i]`."""

    def __init__(self, genesis: Genesis, epochs: Node) -> None:
        """Verify the field `epochs`."""
        self.cluster = genesis.cluster
        self.memberships = [genesis.membership]
        self.changes: list[Checkpoint] = []
        for entry in epochs.items():
            self._follow(entry.fields("header", "certificate", "members"))

    def attesters(self, header: Header, attestations: Node) -> tuple[Member, ...]:
        """Verify that f+1 of the last members attest a header."""
        self._check_latest(header)
        last, message = self.memberships[-1], _statement(Kind.ATTESTATION, header)
        return last.signers(_attestations(attestations), last.faulty + 1, message)

    def endorsers(self, block: Header, attestations: Node) -> tuple[Member, ...]:
        """Verify any number of attestations of a proven block."""
        signatures, message = _attestations(attestations), _statement(Kind.ATTESTATION, block)
        return self.voters_of(block).signers(signatures, len(signatures), message)

    def voters_of(self, block: Header) -> Membership:
        """Return the members that decided a proven block."""
        return self.membership_after(block.height - 1)

    def checkpoint(self, node: Node) -> Checkpoint:
        """Verify that a quorum of the last members signed the `header` with its `certificate`."""
        header = Header.parse(node["header"])
        self._check_latest(header)
        certificate = node["certificate"].fields("checkpoint", "signatures")
        signed = certificate["checkpoint"].fields("epoch", "height", "header", "state_root")
        require(
            (signed["epoch"].number(), signed["height"].number(), signed["header"].hex(32))
            == (header.epoch, header.height, header.hash),
            f"{certificate} is of another header",
        )
        require(header.height <= _HEIGHT_MAX, f"{certificate} has an impossible height")
        root = signed["state_root"].hex(32)
        signatures = [_pair(it) for it in certificate["signatures"].items(MEMBERS_MAX)]
        last = self.memberships[-1]
        message = _statement(Kind.CHECKPOINT, header) + root
        return Checkpoint(header, root, last.signers(signatures, last.quorum, message))

    def membership_after(self, height: int) -> Membership:
        """Return the members in force after the block at this height."""
        return self.memberships[bisect_right(self.changes, height, key=lambda it: it.header.height)]

    def check_earlier(self, block: Header) -> None:
        """Check that a block of any epoch fits between the changes."""
        if not self.changes or block.epoch > self.changes[-1].header.epoch:
            self._check_latest(block)
            return
        require(block.cluster == self.cluster, "it is of another cluster than this genesis")
        for end in (change.header for change in self.changes):
            require(
                end == block or end.can_precede(block) or block.can_precede(end),
                "its block does not fit between its changes of members",
            )
        require(
            block.next_epoch - block.epoch in (0, 1)
            and block.membership == self.membership_after(block.height).digest,
            "its block names another epoch or other members than are proven",
        )

    def _follow(self, entry: Node) -> None:
        change, last = self.checkpoint(entry), self.memberships[-1]
        members = tuple(map(Member.parse, entry["members"].items(MEMBERS_MAX)))
        require(change.header.ends_epoch, f"{entry} does not end its epoch")
        require(change.header.height > 0, f"{entry} has the height 0")
        require(bool(members), f"{entry} has no members")
        require(all(a.id < b.id for a, b in pairwise(members)), f"{entry} has members out of order")
        require(all(is_strong_point(it.key) for it in members), f"{entry} has an unusable key")
        require(members != last.members, f"{entry} changes no members")
        following = digest("membership-change", last.digest, encode_members(members))
        require(change.header.membership == following, f"{entry} has other members than its header")
        self.changes.append(change)
        self.memberships.append(Membership(members, following))

    def _check_latest(self, header: Header) -> None:
        require(header.cluster == self.cluster, "it is of another cluster than this genesis")
        require(
            not self.changes or self.changes[-1].header.can_precede(header),
            f"block {header.height} does not follow the last change of members",
        )
        stays = (header.next_epoch, header.membership) == (
            header.epoch,
            self.memberships[-1].digest,
        )
        require(
            header.ends_epoch or stays,
            f"block {header.height} names another epoch or other members than are proven",
        )


def _statement(kind: Kind, header: Header) -> bytes:
    body = number(header.epoch) + number(header.height) + header.hash
    return prefix(header.cluster, kind, header.epoch) + body


def _attestations(node: Node) -> list[tuple[int, bytes]]:
    entries = [it.fields("replica", "signature") for it in node.items(MEMBERS_MAX)]
    return [(it["replica"].number(2), it["signature"].hex(64)) for it in entries]


def _pair(node: Node) -> tuple[int, bytes]:
    items = node.items(2)
    require(len(items) == 2, f"{node} is not a replica with its signature")
    return items[0].number(2), items[1].hex(64)
