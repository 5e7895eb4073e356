"""The replicas of an epoch (formats.md, "Cluster and members")."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from .document import Node
from .encoding import listed, number, sized
from .errors import require
from .signatures import verifies

MEMBERS_MAX = 1000
"""The most voters that a cluster can have."""


@dataclass(frozen=True)
class Member:
    """A replica that votes."""

    id: int
    organization: str
    key: bytes
    address: str
    client_address: str

    @staticmethod
    def parse(node: Node) -> Member:
        """Read a member of a receipt."""
        node.fields("id", "organization", "key", "address", "client_address")
        return Member(
            node["id"].number(2),
            node["organization"].text(),
            node["key"].hex(32),
            node["address"].text(),
            node["client_address"].text(),
        )


@dataclass(frozen=True)
class Membership:
    """The members by id, and the digest that covers them and all earlier ones."""

    members: tuple[Member, ...]
    digest: bytes

    @property
    def faulty(self) -> int:
        """The number f of members that may lie."""
        return (len(self.members) - 1) // 3

    @property
    def quorum(self) -> int:
        """The number of signatures in a certificate."""
        return (len(self.members) + self.faulty + 2) // 2

    def signers(
        self, signatures: Sequence[tuple[int, bytes]], needed: int, message: bytes
    ) -> tuple[Member, ...]:
        """Check that exactly `needed` members signed the message followed by their own id."""
        ids = [replica for replica, _ in signatures]
        require(len(ids) == needed, f"it has {len(ids)} signatures where {needed} are required")
        require(all(a < b for a, b in pairwise(ids)), "its signers are not distinct and in order")
        by_id = {member.id: member for member in self.members}
        for replica, signature in signatures:
            require(replica in by_id, f"replica {replica} is not a member")
            require(
                verifies(by_id[replica].key, message + number(replica, 2), signature),
                f"the signature of replica {replica} does not verify",
            )
        return tuple(by_id[replica] for replica in ids)


def encode_members(members: Sequence[Member]) -> bytes:
    """Encode a list of members."""
    return listed([_encode(member) for member in members])


def _encode(member: Member) -> bytes:
    addresses = sized(member.address) + sized(member.client_address)
    return number(member.id, 2) + sized(member.organization) + member.key + addresses
