"""Disclosures of sealed values (formats.md, "Sealed values")."""

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Any

from .account import ANSWERS, REQUESTS, decode
from .document import Node
from .envelopes import as_envelope, commitment_in
from .errors import NotProvenError, require
from .facts import Disclosed, DisclosedInput, ProvenRequest, ProvenValue
from .genesis import Genesis
from .hashes import digest
from .json_parts import LEVELS_MAX, is_text, parse
from .receipts import verify_any
from .request import Request
from .shapes import raw_bytes
from .store_call import StoreCall, puts_that_ran

DISCLOSURE_FORMAT = "conclave disclosure, version 1"
"""The `format` of a disclosure."""

INPUT_FORMAT = "conclave disclosure, version 2"
"""The `format` of the disclosure of a sealed input."""

_NAME_CHARACTERS_MAX = 100
_PATHS_MAX = 256


def verify_disclosure(file: Node, genesis: Genesis) -> ProvenRequest | ProvenValue:
    """Verify the proof in a disclosure, and that it shows the disclosed value."""
    file.fields("format", "proof", "key", "value", "blinding")
    proven = verify_any(file["proof"], genesis)
    key, value = file["key"].hex(), file["value"].hex()
    commitment = digest("commitment", file["blinding"].hex(32), key, value)
    require(
        commitment_in(dict(_stored(proven)).get(key, b"")) == commitment,
        "its proof does not show that its key had its value",
    )
    return replace(proven, disclosed=Disclosed(key, value))


def verify_input(file: Node, genesis: Genesis) -> ProvenRequest | ProvenValue:
    """Verify the proof in a disclosure, and that it shows an envelope with the disclosed input."""
    file.fields("format", "proof", "key", "by", "about", "value", "blinding")
    proven = verify_any(file["proof"], genesis)
    key, value = file["key"].hex(), file["value"].hex()
    by, about = file["by"].text(), file["about"].text()
    parts = file["blinding"].hex(32), by.encode(), about.encode(), value
    text = dict(_stored(proven)).get(key, b"") if key else _successful_input(proven)
    opened = by, about, digest("call-commitment", *parts)
    found = (".".join(path) for path, it in _envelopes(parse(text), ()) if it == opened)
    paths = tuple(islice(found, _PATHS_MAX))
    require(bool(paths), "its proof does not show an envelope with its labels and its value")
    return replace(proven, disclosed_input=DisclosedInput(key, by, about, value, paths))


def _successful_input(proven: ProvenRequest | ProvenValue) -> bytes:
    if isinstance(proven, ProvenRequest):
        asked = decode(proven.request.operations or b"", REQUESTS)
        match asked, decode(proven.request.outcome.answer or b"", ANSWERS):
            case {"Application": {"Call": call}}, {"Application": {"reply": {"Ok": _}}}:
                return raw_bytes(call["input"])
    return b""


def _envelopes(
    value: object, path: tuple[str, ...]
) -> Iterator[tuple[tuple[str, ...], tuple[str, str, bytes | None]]]:
    """Yield the path of each envelope, with its labels and its commitment."""
    if len(path) == LEVELS_MAX:
        return
    parts: list[tuple[str, object]] = []
    if isinstance(value, tuple) and all(is_text(name) for name, _ in value):
        fields = [(name, it) for name, it in value if name != "$opened"]
        if envelope := as_envelope(fields):
            yield path, envelope
        parts = list(_with_steps(fields))
    elif isinstance(value, list):
        parts = [(str(index), item) for index, item in enumerate(value)]
    for step, part in parts:
        yield from _envelopes(part, (*path, step))


def _with_steps(fields: list[tuple[str, object]]) -> Iterator[tuple[str, object]]:
    """Yield each field under the name that it has in a path."""
    steps = [
        re.sub(r"[.#\\]", r"\\\g<0>", name[:_NAME_CHARACTERS_MAX])
        + ("…" if len(name) > _NAME_CHARACTERS_MAX else "")
        for name, _ in fields
    ]
    counts, seen = Counter(steps), Counter[str]()
    for step, (_, value) in zip(steps, fields, strict=True):
        seen[step] += 1
        yield f"{step}#{seen[step]}" if counts[step] > 1 else step, value


def _stored(proven: ProvenRequest | ProvenValue) -> Iterator[tuple[bytes, bytes]]:
    """Yield the proven row, or the writes of a request in their order, of which the last counts."""
    if isinstance(proven, ProvenRequest):
        for key, value in _shown_puts(proven.request):
            yield raw_bytes(key), raw_bytes(value)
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
