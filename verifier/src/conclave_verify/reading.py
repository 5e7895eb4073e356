"""Derives the words of a receipt from its signed bytes, and compares (formats.md, "Readings")."""

import re
from collections.abc import Iterable
from typing import Any

from . import governance_words, store_words
from .account import ANSWERS, REQUESTS, decode, read_result
from .document import Node
from .errors import require
from .facts import Entry
from .failure_words import failure, refusal
from .quoting import by_number, shown, shown_json
from .request import Tag, tag_of
from .shapes import variant

Reading = tuple[list[str], list[str]]
"""The lines of `asked` and of `answered`."""

_LINES_MAX = 32
_HIDDEN = re.compile(
    r"[\x00-\xa0\xad\u061c\u1680\u180e\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\ufeff"
    r"\ufff9-\ufffb\U000e0000-\U000e007f]"
)


def check_reading(file: Node, derived: Reading, *, may_show_characters: bool = False) -> None:
    """Refuse a file unless its `reading` has these words."""
    reading = file["reading"].fields("asked", "answered")
    for name, expected in zip(("asked", "answered"), derived, strict=True):
        lines = [it.text() for it in reading[name].items()]
        is_same = lines == expected or (
            may_show_characters
            and len(lines) == len(expected)
            and all(map(_shows_characters_of, lines, expected, strict=False))
        )
        require(is_same, f"the words of {reading[name]} are not those of what was signed")


def of_value(key: bytes, entry: Entry | None) -> Reading:
    """Return the words for the proof of a value."""
    answered = f"version {entry.version}: {shown(entry.value)}" if entry else "no such key"
    return [f"get {shown(key)}"], [answered]


def of_request(operations: bytes | None, result: bytes, *, knows_tags: bool = True) -> Reading:
    """Return the words for a request. Releases up to 0.3 took any operations for a transaction."""
    kind, outcome = read_result(result)
    answer = decode(outcome, ANSWERS) if kind == "Executed" else {}
    plain = _plain_answer(kind, outcome, answer)
    if operations is None:
        return ["open a session"], plain
    tag, size = tag_of(operations) if knows_tags else None, len(operations)
    match tag, variant(decode(operations, REQUESTS)):
        case _, ("Transaction", it):
            return _cut(store_words.transaction(it)), plain
        case None, _:
            return [f"{size} bytes that are no transaction"], plain
        case _, ("StoreCall", it):
            return _cut(store_words.call(it)), _store_reply(answer) or plain
        case _, ("LeaseVote", {"leases": it}):
            return [f"vote to end {len(it)} leases"], _store_reply(answer) or plain
        case _, ("Application", it):
            verb, call = variant(it)
            asked = f"{verb.lower()} {shown(call['application'])} with {shown_json(call['input'])}"
        case Tag.APPLICATION, _:
            asked = f"{size} bytes that are not a call of an application"
        case _, ("Governance", it):
            asked = governance_words.operation(it)
        case _:
            asked = f"{size - 9} bytes of an operation with the tag {tag}"
    if tag == Tag.APPLICATION and "Application" in answer:
        return [asked], _application_answer(answer["Application"])
    if tag != Tag.APPLICATION and "Governance" in answer:
        return [asked], [governance_words.reply(answer["Governance"])]
    return [asked], plain


def _plain_answer(kind: str, outcome: Any, answer: Any) -> list[str]:
    match kind:
        case "Executed" if "Transaction" in answer:
            return _cut(store_words.answer(answer["Transaction"]))
        case "Executed":
            return [f"executed, with {len(outcome)} bytes of answer"]
        case "Opened":
            return [f"opened session {outcome['session']}"]
        case "Duplicate":
            return [f"executed before, at height {outcome['height']}"]
        case _:
            return [f"refused: {refusal(outcome)}"]


def _store_reply(answer: Any) -> list[str] | None:
    match answer:
        case {"StoreCall": {"reply": reply}}:
            return _cut(store_words.reply(reply))
        # A cluster that does not know store calls takes one for a malformed transaction.
        case {"Transaction": {"Refused": {"Malformed": _}}}:
            return store_words.reply({"Err": "NotSwitched"})
        case _:
            return None


def _application_answer(answer: Any) -> list[str]:
    kind, reply = variant(answer["reply"])
    if kind == "Ok":
        lines = [f"executed, with the reply {shown_json(reply)}"]
    else:
        lines = [f"nothing changed: {failure(reply)}"]
    for write in answer["writes"]:
        key, put = shown(write["key"]), write["put"]
        lines.append(f"put {key} = {shown(put[1])}" if put else f"delete {key}")
    return _cut(lines)


def _cut(lines: Iterable[str]) -> list[str]:
    kept = list(lines)
    more = len(kept) - _LINES_MAX
    return [*kept[:_LINES_MAX], f"… and {more} more"] if more > 0 else kept


def _shows_characters_of(line: str, expected: str) -> bool:
    """Tell whether a line differs at most by showing characters in place of their numbers."""
    at, is_escaped = 0, False
    for character in line:
        if expected.startswith(character, at):
            at += 1
        elif is_escaped or _HIDDEN.match(character):
            return False
        elif expected.startswith(number := by_number(character), at):
            at += len(number)
        else:
            return False
        is_escaped = character == "\\" and not is_escaped
    return at == len(expected)
