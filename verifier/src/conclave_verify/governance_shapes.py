"""The encoded operations and replies of governance."""

from .shapes import Map, Maybe, OneOf, Shape, names
from .store_shapes import APPLICATION_ANSWER, POSITION

ROLE = names("Admin", "Writer", "Reader")
_ADDRESSES: dict[str, Shape] = {"address": "text", "client_address": "text"}
JOIN: Shape = {
    "value": {"key": "key", "organization": "text", "seat": Maybe({"id": "u16", **_ADDRESSES})},
    "signature": "signature",
}
_SEATING = OneOf(Voter=None, Replacing="u16", Observer=None)
_ADMISSION: dict[str, Shape] = {"join": JOIN, "seating": _SEATING, "concentrates": "bool"}
_DEPLOY: Shape = {
    "application": "text",
    "version": "u32",
    "prefix": "text",
    "setup": "text",
    "without": ["u16"],
}
_MOTION = OneOf(
    AddReplica=_ADMISSION,
    RemoveReplica={"replica": "u16", "concentrates": "bool"},
    SetOrganization={
        "name": "text",
        "prefixes": Maybe(["bytes"]),
        "quota": Maybe("u32"),
        "owner": Maybe(JOIN),
    },
    RemoveOrganization={"name": "text"},
    SetLimit={"name": "text", "value": "u64"},
    SetOwner={"replica": "u16", "owner": JOIN},
    ReservePrefix={"application": "text", "prefix": "text"},
    Deploy=_DEPLOY,
    Suspend={"application": "text", "suspended": "bool"},
    DeployModule={"deploy": _DEPLOY, "digest": "hash"},
    DeployBuild={"deploy": _DEPLOY, "digest": "hash"},
    Recover={"state": "hash", "keys": "u64"},
    Compact={"revision": "u64"},
    AddOrganization={**_ADMISSION, "keys": {"owner": JOIN, "client": JOIN, "prefix": "text"}},
)
_HEADER: Shape = {
    "cluster": "hash",
    "epoch": "u64",
    "height": "u64",
    "parent": "hash",
    "timestamp": "u64",
    "batch": "hash",
    "results_root": "hash",
    "membership": "hash",
    "next_epoch": "u64",
}
OPERATION = OneOf(
    Notice=OneOf(Owner={"number": "u64", "owner": JOIN}, Ready=None),
    Propose={"motion": _MOTION, "evidence": "bytes"},
    Approve="hash",
    Withdraw="hash",
    ChangeReplica={
        "replica": "u16",
        "key": Maybe(JOIN),
        "address": Maybe("text"),
        "client_address": Maybe("text"),
    },
    DecideOwner={"replica": "u16", "owner": "key", "confirm": "bool"},
    AddClient={"join": JOIN, "role": ROLE, "prefix": "bytes"},
    RemoveClient={"key": "key", "with_added": "bool"},
    Show=None,
    ShowEvidence="hash",
    ListClients={"after": Maybe("key")},
    ListApplications=None,
    ListDeployRuns="text",
    Anchor=[_HEADER],
    Recover={"rows": [("bytes", "bytes")], "next": "hash"},
    NameClient={"key": "key", "name": "text"},
    ListNames=["key"],
)

CLOSING = names("Passed", "Withdrawn", "Expired", "Void", "Failed")
_DENIAL = OneOf(
    Malformed=None,
    NotAuthorized=None,
    NoVote=None,
    NotOwnerOf="u16",
    NotManagerOf="text",
    AdminNeedsOwner=None,
    Prefix=None,
    Quota="u32",
    JoinSignature=None,
    JoinKind=None,
    JoinOrganization="text",
    KeyTaken=None,
    IdTaken="u16",
    NameTaken="text",
    UnknownReplica="u16",
    NotVoter="u16",
    UnknownOrganization="text",
    UnknownClient=None,
    UnknownProposal=None,
    Closed=CLOSING,
    VotedTwice=None,
    NotVoted=None,
    TooManyProposals="u32",
    TooFewVoters="u32",
    Full=None,
    Concentrates="text",
    HasReplica="u16",
    InProgress="u16",
    TooOften="u16",
    FixedLimit="text",
    Limit="text",
    TimeoutFalls="u64",
    NoChange=None,
    NoNotice="u16",
    BlockFull=None,
    ApplicationName=None,
    ApplicationPrefix=None,
    OtherPrefix="text",
    PrefixHasKeys=None,
    VersionInForce="u32",
    UnknownApplication=None,
    TooManyApplications=None,
    SetupTooLarge=None,
    KeyProposed=None,
    VersionRan="u32",
    Unanchored=None,
    NoRecovery=None,
    OtherPart={"state": "hash", "next": "hash"},
    RowTooLarge=None,
    Revision={"compacted": "u64", "current": "u64"},
    RecoveryUnfinished=None,
)
_MEMBER: Shape = {"id": "u16", "organization": "text", "key": "key", **_ADDRESSES}
_CONFIGURATION: Shape = {
    "version": "u32",
    "limits": {
        "checkpoint_interval": "u64",
        "window": "u64",
        "in_flight_max": "u64",
        "batch_requests_max": "u32",
        "batch_bytes_max": "u32",
        "request_bytes_max": "u32",
        "key_bytes_max": "u32",
        "value_bytes_max": "u32",
        "view_change_timeout_ms": "u64",
        "clock_window_ms": "u64",
        "rejoin_interval_ms": "u64",
    },
    "members": [_MEMBER],
    "members_digest": "hash",
    "shortest_timeout_ms": "u64",
}


def proposal_of(motion: Shape) -> Shape:
    """Return the shape of a proposal with such a motion."""
    return {
        "id": "hash",
        "motion": motion,
        "proposer": "key",
        "approvals": ["key"],
        "has_evidence": "bool",
        "expires": "u64",
    }


_PROPOSAL = proposal_of(_MOTION)
_OWNERSHIP: Shape = {
    "owner": Maybe("key"),
    "last_notice": "u64",
    "accepted_notice": "u64",
    "waiting": Maybe({"owner": "key", "due": "u64"}),
    "rotated": Maybe("u64"),
    "moved": (Maybe("u64"), Maybe("u64")),
}
_STEP = OneOf(
    Promote="u16",
    Remove={"replica": "u16", "concentrates": "bool"},
    Update={"replica": "u16", "key": "key", **_ADDRESSES},
    Limit={"name": "text", "value": "u64"},
)
_STATE: Shape = {
    "organizations": Map("text", {"prefixes": ["bytes"], "quota": "u32", "owner": Maybe("key")}),
    "ownerships": Map("u16", _OWNERSHIP),
    "learners": Map(
        "u16",
        {"member": _MEMBER, "seating": _SEATING, "concentrates": "bool", "expires": Maybe("u64")},
    ),
    "proposals": [_PROPOSAL],
    "closed": [{"proposal": _PROPOSAL, "closing": CLOSING, "at": "u64"}],
    "pending": [{"number": "u64", "step": _STEP}],
    "pending_count": "u64",
    "leavers": [_MEMBER],
    "former_ids": ["u16"],
    "former_names": ["text"],
}
_CLIENT: Shape = {"key": "key", "organization": "text", "role": ROLE, "prefix": "bytes"}
_RUN: Shape = {
    "version": "u32",
    "digest": Maybe("hash"),
    "position": POSITION,
    "succeeded": "bool",
    "is_module": "bool",
    "approved_by": ["text"],
    "reason": "text",
}
REPLY = OneOf(
    Denied=_DENIAL,
    Done=None,
    Voted={"proposal": "hash", "votes": "u32", "quorum": "u32"},
    Removed=["key"],
    Overview={"epoch": "u64", "configuration": _CONFIGURATION, "governance": _STATE},
    Evidence="bytes",
    Clients={"clients": [{"entry": _CLIENT, "added_by": Maybe("key")}], "more": "bool"},
    Applications=Map("text", {"prefix": "text", "version": Maybe("u32"), "suspended": "bool"}),
    Deployed={"proposal": "hash", "answer": APPLICATION_ANSWER},
    Recovered={"proposal": "hash", "left_out": ["u32"]},
    DeployRuns=[_RUN],
    Names=[("key", "text")],
)
