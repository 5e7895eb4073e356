"""Whether two files can be of one ledger (formats.md, the rules for pins in "Receipts")."""

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass

from .epochs import Checkpoint, EpochChain
from .header import Header


@dataclass(frozen=True)
class History:
    """All that a verified file says about the ledger.

    `signed` is the attested header, or that of the checkpoint if there are no attestations.
    """

    chain: EpochChain
    signed: Header
    checkpoint: Checkpoint | None = None
    linked: tuple[Header, ...] = ()
    is_attested: bool = True

    def agrees_with(self, other: History) -> bool:
        """Tell whether one ledger can have both histories."""
        roots = {it.header.height: it.state_root for it in self._checkpoints()}
        return (
            self.admits(other.headers())
            and other.admits(self.headers())
            and all(
                roots.get(it.header.height) in (None, it.state_root) for it in other._checkpoints()
            )
        )

    def is_superseded_by(self, other: History) -> bool:
        """Tell whether a history that agrees with this one has a later change of members."""
        return any(it.header.height >= self.signed.height for it in other.chain.changes)

    def admits(self, others: Sequence[Header]) -> bool:
        """Tell whether one ledger can have this history and these blocks."""
        own = sorted(self.headers(), key=lambda it: it.height)
        for header in others:
            members = self.chain.membership_after(header.height)
            if header.height < self.signed.height and header.membership != members.digest:
                return False
            # The rules are transitive, so the nearest headers stand for all others.
            start = max(bisect_left(own, header.height, key=lambda it: it.height) - 1, 0)
            if not all(header.fits(it) for it in own[start : start + 3]):
                return False
        return True

    def _checkpoints(self) -> list[Checkpoint]:
        return self.chain.changes + ([self.checkpoint] if self.checkpoint else [])

    def headers(self) -> list[Header]:
        """Return all of its blocks."""
        return [self.signed, *self.linked, *(it.header for it in self._checkpoints())]
