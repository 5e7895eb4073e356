"""The encoded requests and results of the store and of applications."""

from .shapes import Maybe, Nested, OneOf, Shape, names

POSITION: Shape = {"height": "u64", "index": "u32"}
REFUSAL = OneOf(
    NotRegistered=None,
    Role={"role": "text"},
    Prefix=None,
    NotOpen="u64",
    OpenCount={"opened": "u64"},
    Stale="u64",
    Conflict="u64",
    TooLarge={"what": "text", "bytes": "u64", "limit": "u64"},
    Malformed="text",
)
_RELATION = names("Equal", "NotEqual", "Less", "Greater")

_OPERATION = OneOf(
    Put={"key": "bytes", "value": "bytes"},
    Get={"key": "bytes"},
    Delete={"key": "bytes"},
    Range={"from": "bytes", "to": Maybe("bytes"), "limit": "u32"},
)
_TARGET = OneOf(Value="bytes", CreateRevision="u64", ModRevision="u64", Version="u64")
TRANSACTION: Shape = {
    "compares": [{"key": "bytes", "relation": _RELATION, "target": _TARGET}],
    "then": [_OPERATION],
    "otherwise": [_OPERATION],
}
_KEY_VALUE: dict[str, Shape] = {
    "key": "bytes",
    "value": "bytes",
    "create_revision": "u64",
    "mod_revision": "u64",
    "version": "u64",
}
_RESULT = OneOf(
    Put={"version": "u64"},
    Get=Maybe(_KEY_VALUE),
    Delete={"deleted": "bool"},
    Range={"entries": [_KEY_VALUE], "more": "bool"},
)
ANSWER = OneOf(Done={"succeeded": "bool", "results": [_RESULT]}, Refused=REFUSAL)

_KEYS: Shape = {"from": "bytes", "to": Maybe("bytes")}
_BOUNDS: Shape = {"min": Maybe("u64"), "max": Maybe("u64")}
_COMPARE: Shape = {
    "keys": _KEYS,
    "relation": _RELATION,
    "target": OneOf(
        Value="bytes", CreateRevision="i64", ModRevision="i64", Version="i64", Lease="i64"
    ),
}
_OP: OneOf = OneOf(
    Range={
        "keys": _KEYS,
        "revision": Maybe("u64"),
        "limit": "u64",
        "sort_by": names("Key", "Version", "CreateRevision", "ModRevision", "Value"),
        "descending": "bool",
        "keys_only": "bool",
        "count_only": "bool",
        "created": _BOUNDS,
        "modified": _BOUNDS,
    },
    Put={
        "key": "bytes",
        "value": Maybe("bytes"),
        "lease": OneOf(**{"None": None, "Attach": "u64", "Keep": None}),
        "previous": "bool",
    },
    Delete={"keys": _KEYS, "previous": "bool"},
    Txn=Nested(lambda: {"compares": [_COMPARE], "then": [_OP], "otherwise": [_OP]}),
)
STORE_CALL = OneOf(
    Barrier=None,
    Op=_OP,
    Compact="u64",
    Lease=OneOf(
        Grant={"lease": Maybe("u64"), "ttl_s": "u64"},
        Renew=["u64"],
        Revoke="u64",
        Inspect={"lease": "u64", "keys": "bool"},
        List={"after": Maybe("u64")},
    ),
)
LEASE_VOTE: Shape = {"voters": "hash", "leases": [("u64", POSITION)]}

_ENTRY: Shape = {**_KEY_VALUE, "lease": Maybe("u64")}
_OP_RESULT: OneOf = OneOf(
    Range={"entries": [_ENTRY], "more": "bool", "count": "u64"},
    Put={"version": "u64", "previous": Maybe(_ENTRY)},
    Delete={"deleted": "u64", "previous": [_ENTRY]},
    Txn=Nested(lambda: {"succeeded": "bool", "results": [_OP_RESULT]}),
)
_LEASE_RESPONSE = OneOf(
    Granted={"lease": "u64", "ttl_s": "u64"},
    Renewed=[OneOf(Renewed={"ttl_s": "u64"}, NotFound=None, Foreign=None)],
    Revoked=None,
    Inspected={"ttl_s": "u64", "keys": ["bytes"]},
    Listed={"leases": ["u64"], "more": "bool"},
    Ended=["u64"],
)
_CALL_ERROR = OneOf(
    Refused=REFUSAL,
    NotSwitched=None,
    EmptyKey=None,
    DuplicateKey=None,
    KeyNotFound=None,
    Compacted={"oldest": "u64"},
    FutureRevision={"current": "u64"},
    PastRevision=None,
    TooMuchWork=None,
    BlockFull=None,
    LeaseNotFound="u64",
    LeaseExists="u64",
    LeaseTtlTooLarge=None,
    TooManyLeases=None,
    LeaseFull="u64",
    OrganizationHasTooManyLeases=None,
)
_RESPONSE = OneOf(
    Barrier={"compacted": "u64"}, Op=_OP_RESULT, Compacted=None, Lease=_LEASE_RESPONSE
)
STORE_REPLY: Shape = {
    "removed": ["bytes"],
    "kept": ["bytes"],
    "reply": OneOf(Ok={"revision": "u64", "response": _RESPONSE}, Err=_CALL_ERROR),
}

_INVOCATION: Shape = {"application": "text", "input": "text"}
APPLICATION_REQUEST = OneOf(Call=_INVOCATION, Query=_INVOCATION)
_FAILURE = OneOf(
    Refused="text",
    Malformed=None,
    Panicked=None,
    OutOfFuel=None,
    Busy=None,
    Unknown=None,
    Suspended=None,
    Reader=None,
    PrefixHasKeys=None,
    Repeated=POSITION,
    KeyReused=POSITION,
    BadModule=None,
)
APPLICATION_ANSWER: Shape = {
    "writes": [{"key": "bytes", "put": Maybe(("u64", "bytes"))}],
    "reply": OneOf(Ok="text", Err=_FAILURE),
}
