"""Puts the disclosed values of an extract into their rows (formats.md, "Extracts")."""

import json
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from . import json_parts
from .changes import Change
from .encoding import Reader
from .envelopes import Labelled, as_envelope, commitment_in
from .errors import require
from .hashes import digest
from .json_parts import Part

_OPENED = "$opened"
_FALSE = "a disclosed value is not the one that was sealed"


@dataclass(frozen=True)
class Opening:
    """The plaintext of a row's value, or with `labels` that of a sealed input in it."""

    row: int
    labels: tuple[str, str] | None
    blinding: bytes
    value: bytes

    @staticmethod
    def read(reader: Reader) -> Opening:
        """Decode an opening."""
        row, labels = reader.number(4), reader.optional(lambda it: (it.text(), it.text()))
        return Opening(row, labels, reader.take(32), reader.sized())


def disclose(change: Change, openings: Sequence[Opening]) -> None:
    """Open the envelopes of a row, or raise `NotProvenError` if an opening fits none."""
    if commitment := commitment_in(change.value or b""):
        if openings and openings[0].labels is None:
            whole, *openings = openings
            opened = digest("commitment", whole.blinding, change.key, whole.value)
            require(opened == commitment, _FALSE)
            change.value, change.disclosed = whole.value, 1
        else:
            change.value, change.sealed, change.flaw = b"(sealed)", 1, "sealed value"
    plaintexts = deque(map(_plaintext, openings))
    if change.value and any(it in change.value for it in (b"sealed", b"$opened", b"\\u")):
        _disclose_inputs(change, change.value, plaintexts)
    require(not plaintexts, _FALSE)


def _plaintext(opening: Opening) -> tuple[Labelled, str]:
    text, (by, about) = json_parts.valid(opening.value), opening.labels or ("", "")
    require(opening.labels is not None and text is not None, _FALSE)
    parts = opening.blinding, by.encode(), about.encode(), opening.value
    return (by, about, digest("call-commitment", *parts)), _copy(Part.of(str(text)), lambda _: None)


def _disclose_inputs(change: Change, value: bytes, plaintexts: deque[tuple[Labelled, str]]) -> None:
    def next_plaintext(envelope: Labelled) -> str | None:
        if plaintexts and plaintexts[0][0] == envelope:
            change.disclosed += 1
            return plaintexts.popleft()[1]
        change.sealed += 1
        return None

    cleaned, before = json_parts.without_lone_surrogates(value), change.disclosed
    if (text := json_parts.valid(cleaned)) is None:
        return
    opened, has_plaintext = _copy(Part.of(text), next_plaintext), change.disclosed > before
    # A plaintext that the writer has made up must not pass for a disclosed one.
    has_claim = json_parts.has_field(text, _OPENED)
    if has_claim or (has_plaintext and cleaned != value):
        change.flaw = "replaced field"
    if has_claim or has_plaintext:
        change.value = opened.encode()


def _copy(part: Part, open_input: Callable[[Labelled], str | None], depth: int = 0) -> str:
    """Copy JSON onto one line, with only those fields `$opened` that `open_input` gives."""
    if part.mark not in "[{":
        return part.text
    if depth == json_parts.LEVELS_MAX or not all(json_parts.is_text(it.name) for it in part.parts):
        return _string(part.text)
    if part.mark == "[":
        return f"[{','.join(_copy(it, open_input, depth + 1) for it in part.parts)}]"
    kept = [it for it in part.parts if it.name != _OPENED]
    copied = [f"{_string(it.name)}:{_copy(it, open_input, depth + 1)}" for it in kept]
    envelope = as_envelope([(it.name, it.mark == '"' and json.loads(it.text)) for it in kept])
    if envelope and (plaintext := open_input(envelope)) is not None:
        copied.append(f'"{_OPENED}":{plaintext}')
    return f"{{{','.join(copied)}}}"


def _string(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)
