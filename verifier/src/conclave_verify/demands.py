"""Further attestations, and the signers that a caller demands (formats.md, "Endorsed receipts")."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from .document import Node
from .errors import NotProvenError, UnknownSignerError, require
from .facts import ProvenRequest, ProvenValue
from .genesis import Genesis
from .members import MEMBERS_MAX, Member, Membership
from .organization import listed_organization

ENDORSED_FORMAT = "conclave endorsed receipt, version 1"
"""The `format` of an endorsed receipt."""


@dataclass(frozen=True)
class Demand:
    """The signers that a file needs, beyond the f+1 that every file has.

    Attributes:
        signers: How many of the voters have to sign.
        signed_by: Public keys in hexadecimal, or organizations. An organization stands only for its
            keys in the genesis, because a quorum can list any key under its name.
    """

    signers: Literal["quorum"] | None = None
    signed_by: Sequence[str] = ()

    def keys(self, genesis: Genesis) -> dict[str, set[bytes]]:
        """Return the keys that can stand for each name, or raise `UnknownSignerError`."""
        return {name: _keys_of(name, genesis.membership.members) for name in self.signed_by}


def endorse(
    proven: ProvenRequest | ProvenValue, attestations: Node, demand: Demand, genesis: Genesis
) -> ProvenRequest | ProvenValue:
    """Verify further attestations and the demand. Rows whose signers miss it are left out."""
    history, keys = proven.history, demand.keys(genesis)
    state_fault = None
    if history.checkpoint is not None:
        voters = history.chain.voters_of(history.checkpoint.header)
        state_fault = fault_of_signers(history.checkpoint.signers, voters, demand, keys)
    if isinstance(proven, ProvenValue):
        require(not attestations.items(MEMBERS_MAX), "no attestation covers a value")
        require(state_fault is None, str(state_fault))
        return proven

    further = history.chain.endorsers(proven.block, attestations)
    attesters = {*further, *(proven.signers if history.is_attested else ())}
    # A receipt without attestations hangs on its checkpoint, whose signers vouch for the block.
    if history.is_attested or state_fault:
        fault = fault_of_signers(
            list(attesters), history.chain.voters_of(proven.block), demand, keys
        )
        if fault:
            raise NotProvenError(fault if attesters else state_fault)
    by_key = {it.key: it for it in (*further, *proven.signers)}
    proven = replace(proven, signers=tuple(sorted(by_key.values(), key=lambda it: it.id)))
    if state_fault:
        organization = listed_organization(proven.request, genesis)
        return replace(proven, organization=organization, application=None)
    return proven


def _keys_of(name: str, founders: Sequence[Member]) -> set[bytes]:
    if keys := {it.key for it in founders if it.organization == name}:
        return keys
    if re.fullmatch("[0-9a-f]{64}", name):
        return {bytes.fromhex(name)}
    known = ", ".join(sorted({it.organization for it in founders}))
    raise UnknownSignerError(
        f"{name!r} is neither a public key nor an organization with a replica in the genesis, "
        f"which has {known}"
    )


def fault_of_signers(
    signers: Sequence[Member], voters: Membership, demand: Demand, keys: dict[str, set[bytes]]
) -> str | None:
    """Say why these signers do not meet a demand, if they do not."""
    needed = {None: 0, "quorum": voters.quorum}[demand.signers]
    if len(signers) < needed:
        return f"{len(signers)} replicas have signed it, and {needed} are demanded"
    for name, allowed in keys.items():
        if all(it.key not in allowed for it in signers):
            return f"it is not signed by {name}" + "".join(
                f"; only the voters say that {it.key.hex()} is its key"
                for it in signers
                if it.organization == name
            )
    return None
