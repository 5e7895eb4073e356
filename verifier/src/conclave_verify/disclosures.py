"""Disclosures of sealed values (formats.md, "Sealed values")."""

import base64
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

from .account import ANSWERS, REQUESTS, decode
from .document import Node
from .errors import NotProvenError, require
from .facts import Disclosed, ProvenRequest, ProvenValue
from .genesis import Genesis
from .hashes import digest
from .receipts import verify_any
from .request import Request
from .store_call import StoreCall, puts_that_ran

DISCLOSURE_FORMAT = "conclave disclosure, version 1"
"""The `format` of a disclosure."""

_MARK = b"\0sealed1"
_COMMITMENT = slice(40, 72)
_HEADER_AND_TAG_BYTES = 88
_PADDING_BYTES = 64


def verify_disclosure(file: Node, genesis: Genesis) -> ProvenRequest | ProvenValue:
    """Verify the proof in a disclosure, and that it shows the disclosed value."""
    file.fields("format", "proof", "key", "value", "blinding")
    proven = verify_any(file["proof"], genesis)
    key, value = file["key"].hex(), file["value"].hex()
    commitment = digest("commitment", file["blinding"].hex(32), key, value)
    require(
        _commitment(dict(_stored(proven)).get(key, b"")) == commitment,
        "its proof does not show that its key had its value",
    )
    return replace(proven, disclosed=Disclosed(key, value))


def _commitment(stored: bytes) -> bytes | None:
    padded = len(stored) - _HEADER_AND_TAG_BYTES
    is_envelope = stored.startswith(_MARK) and padded > 0 and padded % _PADDING_BYTES == 0
    return stored[_COMMITMENT] if is_envelope else None


def _stored(proven: ProvenRequest | ProvenValue) -> Iterator[tuple[bytes, bytes]]:
    """Yield the proven row, or the writes of a request in their order, of which the last counts."""
    if isinstance(proven, ProvenRequest):
        yield from ((_bytes(key), _bytes(value)) for key, value in _shown_puts(proven.request))
        with suppress(NotProvenError):
            call = StoreCall.decode(proven.request)
            kept = iter(call.kept)
            for put in puts_that_ran(call.operation, call.result):
                yield put.key, next(kept, b"") if put.value is None else put.value
    elif proven.entry is not None:
        yield proven.key, proven.entry.value


def _shown_puts(request: Request) -> list[Any]:
    """Return the puts that ran, as an account shows them, unless the request is a store call.

    A deletion counts as a put of nothing.
    """
    asked = decode(request.operations or b"", REQUESTS)
    match asked, decode(request.outcome.answer or b"", ANSWERS):
        case {"Transaction": branches}, {"Transaction": {"Done": done}}:
            branch = branches["then" if done["succeeded"] else "otherwise"]
            ran = zip(branch, done["results"], strict=False)
            kinds = {"Put", "Delete"}
            writes = [it[kind] for it, result in ran for kind in kinds.intersection(it, result)]
            return [(it["key"], it.get("value", "")) for it in writes]
        case {"Governance": {"Recover": part}}, {"Governance": {"Recovered": recovered}}:
            return [row for at, row in enumerate(part["rows"]) if at not in recovered["left_out"]]
        case _, {"Application": answer} | {"Governance": {"Deployed": {"answer": answer}}}:
            return [(it["key"], it["put"][1]) for it in answer["writes"] if it["put"]]
        case _:
            return []


def _bytes(shown: Any) -> bytes:
    return shown.encode() if isinstance(shown, str) else base64.b64decode(shown["base64"])
