"""What a verified file proves."""

from dataclasses import dataclass, field

from .header import Header
from .history import History
from .members import Member
from .request import Request


@dataclass(frozen=True)
class Disclosed:
    """A sealed key with its plain value."""

    key: bytes
    value: bytes


@dataclass(frozen=True)
class DisclosedInput:
    """A sealed input with its plain value. `key` is empty if the call's input holds it."""

    key: bytes
    claimed_by: str
    about: str
    value: bytes
    fields: tuple[str, ...] = ()
    """The path of each field that holds its envelope, such as `bids.0.rate`."""


@dataclass(frozen=True)
class Proven:
    """A block, the members whose signatures prove it, and what a disclosure adds to that."""

    block: Header
    signers: tuple[Member, ...]
    history: History = field(repr=False, compare=False)
    disclosed: Disclosed | None = field(default=None, kw_only=True)
    disclosed_input: DisclosedInput | None = field(default=None, kw_only=True)

    def founder(self, signer: Member) -> Member | None:
        """Return the entry of the genesis with a signer's key. Without it, the name is hearsay."""
        founders = self.history.chain.memberships[0].members
        return next((it for it in founders if it.key == signer.key), None)

    def is_superseded_by(self, pin: Proven) -> bool:
        """Tell whether a pin shows that the members have changed since they signed."""
        return self.history.is_superseded_by(pin.history)


@dataclass(frozen=True)
class Application:
    """The version of an application, and the digest of its source if the ledger has it."""

    version: int
    digest: bytes | None


@dataclass(frozen=True)
class ProvenRequest(Proven):
    """A request and its result. `organization` and `application` are None unless proven."""

    request: Request
    organization: str | None
    application: Application | None


@dataclass(frozen=True)
class Entry:
    """A key with its value, and the heights of the blocks that created and last changed it."""

    key: bytes
    value: bytes
    create_height: int
    mod_height: int
    version: int


@dataclass(frozen=True)
class ProvenValue(Proven):
    """The state of a key after the block. `entry` is None if the key does not exist."""

    key: bytes
    entry: Entry | None


@dataclass(frozen=True)
class ProvenToken:
    """A fencing token.

    Attributes:
        token: The number, which is higher than that of each earlier holder.
        key: The holder's key in the store.
        holder: The client that signed the token file; None for a bare receipt.
        held: The call that found the key to be the oldest.
    """

    token: int
    key: bytes
    holder: bytes | None
    held: ProvenRequest
