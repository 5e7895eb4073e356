"""The words of a receipt for transactions and store calls (formats.md, "Readings")."""

from collections.abc import Iterable, Iterator
from typing import Any

from .failure_words import call_error, lease_id, refusal
from .quoting import shown
from .shapes import raw_bytes, variant

_RELATIONS = {"Equal": "=", "NotEqual": "!=", "Less": "<", "Greater": ">"}
_TARGETS = {"CreateRevision": "created", "ModRevision": "revision", "Version": "version"}


def transaction(asked: Any) -> Iterator[str]:
    """Yield the lines of a transaction."""
    if asked["compares"]:
        yield f"if {len(asked['compares'])} conditions hold:"
    yield from map(_operation, asked["then"])
    if asked["otherwise"]:
        yield "otherwise:"
    yield from map(_operation, asked["otherwise"])


def answer(answered: Any) -> list[str]:
    """Return the lines of a transaction's answer."""
    name, it = variant(answered)
    if name == "Refused":
        return [f"refused: {refusal(it)}"]
    head = "executed" if it["succeeded"] else "executed the other branch"
    return [head, *map(_found, it["results"])]


def call(asked: Any) -> list[str]:
    """Return the lines of a store call."""
    match variant(asked):
        case "Op", it:
            return _op(it)
        case "Compact", it:
            return [f"compact below revision {it}"]
        case "Lease", it:
            return [_lease_call(it)]
        case _:
            return ["barrier"]


def reply(answered: Any) -> list[str]:
    """Return the lines of a store call's reply."""
    name, it = variant(answered)
    if name == "Err":
        return [f"refused: {call_error(it)}"]
    head = f"executed, at revision {it['revision']}"
    match variant(it["response"]):
        case "Op", result:
            return [head, *_result(result)]
        case "Lease", response:
            return [head, _lease_response(response)]
        case _:
            return [head]


def _operation(operation: Any) -> str:
    match variant(operation):
        case "Put", it:
            return f"put {shown(it['key'])} = {shown(it['value'])}"
        case "Range", it:
            return f"range {_span(it)}"
        case name, it:
            return f"{name.lower()} {shown(it['key'])}"


def _found(result: Any) -> str:
    match variant(result):
        case "Put", it:
            return f"put: version {it['version']}"
        case "Get", it:
            return f"get: {shown(it['key'])} = {shown(it['value'])}" if it else "get: no such key"
        case "Delete", it:
            return "delete: deleted" if it["deleted"] else "delete: no such key"
        case _, it:
            return f"range: {len(it['entries'])} entries"


def _op(op: Any) -> list[str]:
    match variant(op):
        case "Put", it:
            value = "its present value" if it["value"] is None else shown(it["value"])
            return [f"put {shown(it['key'])} = {value}{_with_lease(it['lease'])}"]
        case "Txn", it:
            lines = [f"if {_condition(compare)}" for compare in it["compares"]]
            for branch in "then", "otherwise":
                if it[branch]:
                    lines += [f"{branch}:", *_indented(map(_op, it[branch]))]
            return lines
        case name, it:
            return [f"{name.lower()} {_keys(it['keys'])}"]


def _with_lease(lease: Any) -> str:
    match variant(lease):
        case "Attach", it:
            return f", with lease {lease_id(it)}"
        case name, _:
            return ", with its present lease" if name == "Keep" else ""


def _condition(compare: Any) -> str:
    match variant(compare["target"]):
        case "Value", it:
            target, right = "value", shown(it)
        case "Lease", it:
            target, right = "lease", lease_id(it)
        case name, it:
            target, right = _TARGETS[name], it
    return f"{target}({_keys(compare['keys'])}) {_RELATIONS[compare['relation']]} {right}"


def _result(result: Any) -> list[str]:
    match variant(result):
        case "Range", it:
            entries = [
                f"  {shown(entry['key'])}, created at revision {entry['create_revision']}"
                for entry in it["entries"]
            ]
            return [f"range: {len(entries)} of {it['count']} keys", *entries]
        case "Put", it:
            return [f"put: version {it['version']}"]
        case "Delete", it:
            return [f"delete: {it['deleted']} keys"]
        case _, it:
            head = "then:" if it["succeeded"] else "otherwise:"
            return [head, *_indented(map(_result, it["results"]))]


def _lease_call(asked: Any) -> str:
    match variant(asked):
        case "Grant", it:
            return f"grant a lease of {it['ttl_s']} s"
        case "Renew", it:
            return f"renew {len(it)} leases"
        case "Revoke", it:
            return f"revoke lease {lease_id(it)}"
        case "Inspect", it:
            return f"inspect lease {lease_id(it['lease'])}"
        case _:
            return "list the leases"


def _lease_response(response: Any) -> str:
    match variant(response):
        case "Granted", it:
            return f"granted lease {lease_id(it['lease'])} for {it['ttl_s']} s"
        case "Renewed", it:
            return f"renewed {sum(variant(renewal)[0] == 'Renewed' for renewal in it)} leases"
        case "Inspected", it:
            return f"a lease of {it['ttl_s']} s"
        case "Listed", it:
            return f"{len(it['leases'])} leases"
        case "Ended", it:
            return f"ended {len(it)} leases"
        case _:
            return "revoked"


def _keys(keys: Any) -> str:
    is_single = keys["to"] is not None and raw_bytes(keys["to"]) == raw_bytes(keys["from"]) + b"\0"
    return shown(keys["from"]) if is_single else _span(keys)


def _span(keys: Any) -> str:
    end = "" if keys["to"] is None else f" to {shown(keys['to'])}"
    return f"from {shown(keys['from'])}{end}"


def _indented(parts: Iterable[list[str]]) -> list[str]:
    return [f"  {line}" for lines in parts for line in lines]
