"""A request and its result with nothing left out (formats.md, "Accounts")."""

from typing import Any

from . import extended_shapes, governance_shapes, store_shapes
from .encoding import Reader
from .errors import NotProvenError, require
from .request import Tag, tag_of
from .shapes import Maybe, Shape, read, shown_bytes

Kinds = dict[int | None, tuple[str, Shape]]

REQUESTS: Kinds = {
    None: ("Transaction", store_shapes.TRANSACTION),
    Tag.GOVERNANCE: ("Governance", governance_shapes.OPERATION),
    Tag.STORE_CALL: ("StoreCall", store_shapes.STORE_CALL),
    Tag.EXPIRY_VOTE: ("LeaseVote", store_shapes.LEASE_VOTE),
    Tag.APPLICATION: ("Application", store_shapes.APPLICATION_REQUEST),
    Tag.EXTENDED_GOVERNANCE: ("ExtendedGovernance", extended_shapes.OPERATION),
}
"""The name and the shape of the operations that have each tag."""

ANSWERS: Kinds = {
    None: ("Transaction", store_shapes.ANSWER),
    Tag.GOVERNANCE: ("Governance", governance_shapes.REPLY),
    Tag.STORE_CALL: ("StoreCall", store_shapes.STORE_REPLY),
    Tag.APPLICATION: ("Application", store_shapes.APPLICATION_ANSWER),
    Tag.EXTENDED_GOVERNANCE: ("ExtendedGovernance", extended_shapes.REPLY),
}
"""The same for answers."""

_OPERATIONS_MAX = 16_384
_VOTE_LEASES_MAX = 1024
_OTHER_RESULTS: dict[str, Shape] = {
    "Opened": {"session": "u64"},
    "Duplicate": store_shapes.POSITION,
    "Refused": store_shapes.REFUSAL,
}


def account(body: bytes, result: bytes) -> dict[str, object]:
    """Return the account of an encoded request, without its client, and of its encoded result."""
    (request, session), answered = _request(body), _result(result)
    return {
        "outcome": _outcome(answered),
        "request": request,
        "result": answered,
        "session": session,
    }


def outcome_of(result: bytes) -> str:
    """Return the `outcome` of the account that has this encoded result."""
    return _outcome(_result(result))


def read_result(result: bytes) -> tuple[str, Any]:
    """Return the variant of an encoded result, and its content. An answer stays encoded."""
    reader = Reader(result, "its result")
    kind = reader.variant("Executed", *_OTHER_RESULTS)
    return kind, reader.sized() if kind == "Executed" else read(reader, _OTHER_RESULTS[kind])


def decode(data: bytes, kinds: Kinds) -> Any:
    """Decode operations or an answer by their tag. Anything else is `Undecoded`."""
    tag = tag_of(data)
    reader = Reader(data if tag is None else data[9:], "the content")
    try:
        name, shape = kinds[tag]
        value = read(reader, shape)
        reader.end()
        require(_is_within_limits({name: value}), "it has too many parts")
    except KeyError, NotProvenError:
        return {"Undecoded": shown_bytes(data)}
    return {name: value}


def _is_within_limits(decoded: Any) -> bool:
    match decoded:
        case {"LeaseVote": vote}:
            return len(vote["leases"]) <= _VOTE_LEASES_MAX
        case _:
            return _parts(decoded.get("StoreCall")) <= _OPERATIONS_MAX


def _parts(call: Any) -> int:
    """Count the compares and operations in the transactions of a store call."""
    match call:
        case {"Op": op}:
            return _parts(op)
        case {"Txn": txn}:
            ops = txn["then"] + txn["otherwise"]
            return len(txn["compares"]) + len(ops) + sum(map(_parts, ops))
        case _:
            return 0


def _request(body: bytes) -> tuple[object, object]:
    reader = Reader(body, "its request")
    if reader.variant("open", "submit") == "open":
        opened, close = read(reader, "u64"), read(reader, Maybe("u64"))
        nonce = shown_bytes(reader.rest())
        return {"OpenSession": {"opened": opened, "close": close, "nonce": nonce}}, None
    session = read(reader, {"id": "u64", "number": "u64", "acknowledged": "u64"})
    request = decode(reader.sized(), REQUESTS)
    request = request.get("Application", request)
    if call := request.get("Call"):
        call["application"], is_keyed, key = call["application"].partition("#")
        call["idempotency_key"] = key if is_keyed else None
    return request, session


def _result(result: bytes) -> object:
    kind, content = read_result(result)
    return decode(content, ANSWERS) if kind == "Executed" else {kind: content}


def _outcome(result: object) -> str:
    match result:
        case {"Duplicate": _} | {"Application": {"reply": {"Err": {"Repeated": _}}}}:
            return "repeated"
        case {"Refused": _} | {"Transaction": {"Refused": _}} | {"Governance": {"Denied": _}}:
            return "refused"
        case {"Application": {"reply": {"Err": _}}} | {"StoreCall": {"reply": {"Err": _}}}:
            return "refused"
        case {"ExtendedGovernance": {"Denied": _}}:
            return "refused"
        case _:
            return "executed"
