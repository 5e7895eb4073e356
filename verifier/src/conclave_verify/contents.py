"""What a request asked and got, decoded from its signed bytes."""

from collections.abc import Callable
from contextlib import suppress

from .account import account
from .encoding import Reader
from .errors import NotProvenError
from .outcome import read_refusal
from .request import Request, Tag
from .store_call import StoreCall, puts_that_ran

Fields = dict[str, object]
"""Named values. Keys and values of the store are bytes."""

_OPERATIONS = ("put", "get", "delete", "range")


def contents(request: Request) -> Fields:
    """Return the `account`, which has the whole request and its result, and a summary.

    The summary is `outcome`, and whichever of `refusal`, `asked` and `answered` the request has.
    These decode transactions and calls of applications, and give anything else as `hex`, a store
    call also with what it `wrote`.
    """
    fields: Fields = {"account": account(request.body, request.result)}
    fields["outcome"] = request.outcome.kind
    is_call = request.tag == Tag.APPLICATION
    if request.outcome.refusal is not None:
        fields["refusal"] = request.outcome.refusal
    if request.operations is not None:
        fields["asked"] = _decoded(request.operations, _call if is_call else _transaction)
    if request.outcome.answer is not None:
        fields["answered"] = _decoded(request.outcome.answer, _reply if is_call else _answer)
    with suppress(NotProvenError):
        fields["wrote"] = _store_writes(StoreCall.decode(request))
    return fields


def call_and_reply(request: Request) -> tuple[Fields, Fields]:
    """Return only `asked` and `answered` of a call of an application, which takes far less time."""
    return _decoded(request.operations or b"", _call), _decoded(
        request.outcome.answer or b"", _reply
    )


def _store_writes(call: StoreCall) -> Fields:
    kept = iter(call.kept)
    puts = [
        {"key": put.key, "value": next(kept, None) if put.value is None else put.value}
        for put in puts_that_ran(call.operation, call.result)
    ]
    return {"puts": puts, "deleted": call.removed, "revision": call.revision}


def _decoded(data: bytes, read: Callable[[Reader], Fields]) -> Fields:
    reader = Reader(data, "the content")
    try:
        fields = read(reader)
        reader.end()
    except NotProvenError:
        return {"hex": data.hex()}
    return fields


def _transaction(reader: Reader) -> Fields:
    compares, then = reader.listed(_compare), reader.listed(_operation)
    return {"compares": compares, "then": then, "otherwise": reader.listed(_operation)}


def _compare(reader: Reader) -> Fields:
    fields: Fields = {"key": reader.sized(), "relation": reader.variant("=", "!=", "<", ">")}
    target = reader.variant("value", "create_height", "mod_height", "version")
    return fields | {target: reader.sized() if target == "value" else reader.number()}


def _operation(reader: Reader) -> Fields:
    kind = reader.variant(*_OPERATIONS)
    fields: Fields = {"operation": kind, "key": reader.sized()}
    if kind == "put":
        fields["value"] = reader.sized()
    elif kind == "range":
        fields |= {"end": reader.optional(Reader.sized), "limit": reader.number(4)}
    return fields


def _answer(reader: Reader) -> Fields:
    if reader.variant("done", "refused") == "refused":
        return {"refusal": read_refusal(reader)}
    return {"succeeded": reader.flag(), "results": reader.listed(_result)}


def _result(reader: Reader) -> Fields:
    match reader.variant(*_OPERATIONS):
        case "put":
            return {"version": reader.number()}
        case "get":
            return {"entry": reader.optional(_entry)}
        case "delete":
            return {"deleted": reader.flag()}
        case _:
            return {"entries": reader.listed(_entry), "more": reader.flag()}


def _entry(reader: Reader) -> Fields:
    fields: Fields = {"key": reader.sized(), "value": reader.sized()}
    return fields | {it: reader.number() for it in ("create_height", "mod_height", "version")}


def _call(reader: Reader) -> Fields:
    Tag.APPLICATION.reader(reader.take(9), "the call")
    return {reader.variant("call", "query"): reader.text(), "input": reader.text()}


# A repeated call and a reused idempotency key name the first call.
_FAILURES_WITH_POSITION = (9, 10)


def _reply(reader: Reader) -> Fields:
    Tag.APPLICATION.reader(reader.take(9), "the reply")
    writes = reader.listed(_write)
    if reader.variant("reply", "failure") == "reply":
        return {"writes": writes, "reply": reader.text()}
    failure = reader.number(4)
    if failure in _FAILURES_WITH_POSITION:
        return {"failure": failure, "first": {"height": reader.number(), "index": reader.number(4)}}
    return {"failure": failure, "refusal": reader.text() if failure == 0 else None}


def _write(reader: Reader) -> Fields:
    key = reader.sized()
    if reader.flag():
        return {"key": key, "version": reader.number(), "value": reader.sized()}
    return {"key": key, "deleted": True}
