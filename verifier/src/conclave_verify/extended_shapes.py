"""The encoded operations and replies of extended governance, which seals and configures."""

from .governance_shapes import CLOSING, JOIN, ROLE, proposal_of
from .shapes import Map, Maybe, OneOf, Shape

_RECIPIENT: Shape = {
    "algorithm": "u8",
    "organization": "text",
    "number": "u32",
    "key": "bytes",
    "owner": "key",
}
_SIGNED_RECIPIENT: Shape = {"value": _RECIPIENT, "signature": "signature"}
_WRAP: Shape = {"recipient": _SIGNED_RECIPIENT, "secrets": "bytes"}
_GENERATION: Shape = {
    "value": {
        "prefix": "text",
        "organization": "text",
        "number": "u32",
        "previous": "hash",
        "secrets": ["hash"],
        "wraps": [_WRAP],
        "former_keys": [{"number": "u32", "digest": "hash", "generation": "u32"}],
        "signer": "key",
    },
    "signature": "signature",
}
OPERATION = OneOf(
    AddGeneration=_GENERATION,
    ListSeals=None,
    ShowGeneration={"prefix": "text", "number": "u32"},
    CheckPrefix={"prefix": "text", "organization": "text"},
    Propose=OneOf(Configure={"application": "text", "setup": "text"}),
    ListProposals=None,
    ListEventPrefixes=None,
    PublishKey=_SIGNED_RECIPIENT,
    ShowKey="text",
    AddLimitedClient={"join": JOIN, "role": ROLE, "prefix": "bytes", "applications": ["text"]},
    ListCallable=["key"],
)

_SEAL: Shape = {
    "prefix": "text",
    "organization": "text",
    "since": "u64",
    "generation": "u32",
    "fingerprint": "hash",
    "signer": "key",
}
_NEWEST_KEY: Shape = {"organization": "text", "number": "u32", "owner": "key"}
_DENIAL = OneOf(
    Malformed=None,
    BlockFull=None,
    NotOwnerIn="text",
    InvalidPrefix=None,
    ForeignPrefix="text",
    PrefixHasKeys=None,
    Overlaps="text",
    OutOfOrder="u32",
    TooManySeals=None,
    TooManyGenerations=None,
    TooManyRecipients=None,
    RecipientNotSigned="text",
    KeyReplaced={"organization": "text", "newest": "u32"},
    InvalidKey="text",
    UnknownGeneration=None,
    NotAbandoned="text",
    RecipientComesFirst="text",
)
REPLY = OneOf(
    Denied=_DENIAL,
    Done=None,
    Seals={"changed": "u64", "prefixes": [_SEAL], "keys": [_NEWEST_KEY]},
    Generation=_GENERATION,
    Proposals={
        "open": [proposal_of("bytes")],
        "closed": [{"proposal": proposal_of("bytes"), "closing": CLOSING, "at": "u64"}],
    },
    EventPrefixes=Map("text", "text"),
    Key=Maybe(_SIGNED_RECIPIENT),
    Callable=Map("key", ["text"]),
)
