"""Disclosures of sealed values (formats.md, "Sealed values")."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Any

from .account import ANSWERS, REQUESTS, decode
from .document import Node
from .errors import NotProvenError, require
from .facts import Disclosed, DisclosedInput, ProvenRequest, ProvenValue
from .genesis import Genesis
from .hashes import digest
from .receipts import verify_any
from .request import Request
from .shapes import raw_bytes
from .store_call import StoreCall, puts_that_ran

DISCLOSURE_FORMAT = "conclave disclosure, version 1"
"""The `format` of a disclosure."""

INPUT_FORMAT = "conclave disclosure, version 2"
"""The `format` of the disclosure of a sealed input."""

_ENVELOPE_FIELDS = ["about", "by", "prefix", "sealed"]
_LEVELS_MAX = 128
_NAME_CHARACTERS_MAX = 100
_PATHS_MAX = 256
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


def verify_input(file: Node, genesis: Genesis) -> ProvenRequest | ProvenValue:
    """Verify the proof in a disclosure, and that it shows an envelope with the disclosed input."""
    file.fields("format", "proof", "key", "by", "about", "value", "blinding")
    proven = verify_any(file["proof"], genesis)
    key, value = file["key"].hex(), file["value"].hex()
    by, about = file["by"].text(), file["about"].text()
    parts = file["blinding"].hex(32), by.encode(), about.encode(), value
    text = dict(_stored(proven)).get(key, b"") if key else _successful_input(proven)
    opened = by, about, digest("call-commitment", *parts)
    found = (".".join(path) for path, it in _envelopes(_parse(text), ()) if it == opened)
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


def _parse(text: bytes) -> object:
    """Parse JSON, with objects as tuples of their fields. Anything else is None."""
    try:
        return _load(_without_deep_parts(text.decode()))
    except ValueError, RecursionError:
        return None


def _load(text: str) -> object:
    # Numbers do not matter here, and `int` refuses the constants that JSON lacks.
    return json.loads(text, object_pairs_hook=tuple, parse_int=len, parse_constant=int)


def _without_deep_parts(text: str) -> str:
    """Check each part that is nested too deeply for `json` by itself, and put null in its place."""
    tokens: list[str] = []
    starts = []
    for token in re.findall(r'"(?:[^"\\]|\\.)*"?|[^][{}"]+|.', text, re.DOTALL):
        tokens.append(token)
        if token in {"[", "{"}:
            starts.append(len(tokens) - 1)
        elif token in {"]", "}"} and starts:
            start = starts.pop()
            if len(starts) >= _LEVELS_MAX:
                _load("".join(tokens[start:]))
                tokens[start:] = [" null "]
    return "".join(tokens)


def _envelopes(
    value: object, path: tuple[str, ...]
) -> Iterator[tuple[tuple[str, ...], tuple[str, str, bytes | None]]]:
    """Yield the path of each envelope, with its labels and its commitment."""
    if len(path) == _LEVELS_MAX:
        return
    parts: list[tuple[str, object]] = []
    if isinstance(value, tuple) and all(_is_text(name) for name, _ in value):
        fields = [(name, it) for name, it in value if name != "$opened"]
        found = dict(fields)
        is_envelope = sorted(name for name, _ in fields) == _ENVELOPE_FIELDS
        if is_envelope and all(map(_is_text, found.values())) and _is_hex(found["sealed"]):
            yield path, (found["by"], found["about"], _commitment(bytes.fromhex(found["sealed"])))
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


def _is_text(value: object) -> bool:
    return isinstance(value, str) and not re.search(r"[\ud800-\udfff]", value)


def _is_hex(text: str) -> bool:
    return len(text) % 2 == 0 and not re.search("[^0-9a-fA-F]", text)


def _commitment(stored: bytes) -> bytes | None:
    padded = len(stored) - _HEADER_AND_TAG_BYTES
    is_envelope = stored.startswith(_MARK) and padded > 0 and padded % _PADDING_BYTES == 0
    return stored[_COMMITMENT] if is_envelope else None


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
