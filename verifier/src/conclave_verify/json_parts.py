"""Reads the JSON that a writer has chosen, at any depth, and without rounding its numbers."""

import json
import re
from dataclasses import dataclass, field

LEVELS_MAX = 128
"""The most levels of lists and objects in which a reader looks for envelopes."""

_TOKENS = re.compile(r'"(?:[^"\\]|\\.)*+"?|[^][{}",]+|.', re.DOTALL)
_ATOMS = re.compile(r'"(?:[^"\\]|\\.)*+"|[][{}:]|[^][{}:,"\s]++', re.DOTALL)
_ESCAPE = re.compile(r"\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f][0-9a-f]{2})|\\.", re.IGNORECASE)
_BLANKS = " \t\r\n"


@dataclass(slots=True)
class Part:
    """A value within valid JSON. Those of a list or an object are its `parts`."""

    source: str
    start: int
    end: int
    name: str = ""
    parts: list[Part] = field(default_factory=list)

    @staticmethod
    def of(text: str) -> Part:
        """Find all parts of valid JSON in one pass."""
        path, name = [Part(text, 0, 0)], ""
        for atom in _ATOMS.finditer(text):
            if atom[0] == ":":
                name = json.loads(path[-1].parts.pop().text)
            elif atom[0] in {"]", "}"}:
                path.pop().end = atom.end()
            else:
                part, name = Part(text, atom.start(), atom.end(), name), ""
                path[-1].parts.append(part)
                if atom[0] in {"[", "{"}:
                    path.append(part)
        return path[0].parts[0]

    @property
    def text(self) -> str:
        """Its JSON, as it was written."""
        return self.source[self.start : self.end]

    @property
    def mark(self) -> str:
        """Its first character."""
        return self.source[self.start]


def parse(text: bytes) -> object:
    """Parse JSON, with objects as tuples of their fields. Anything else is None."""
    try:
        return _load(_without_deep_parts(text.decode()))
    except ValueError, RecursionError:
        return None


def valid(value: bytes) -> str | None:
    """Return JSON without the blanks around it, or None for other bytes."""
    text = value.strip(_BLANKS.encode())
    return text.decode() if text == b"null" or parse(text) is not None else None


def has_field(text: str, name: str) -> bool:
    """Tell whether valid JSON has a field of this name, at any depth."""
    found = re.findall(r'("(?:[^"\\]|\\.)*+")(\s*:)?', text, re.DOTALL)
    return any(colon and json.loads(string) == name for string, colon in found)


def without_lone_surrogates(value: bytes) -> bytes:
    """Replace each escape that is half of a surrogate pair."""
    text = value.decode("latin-1")
    return _ESCAPE.sub(lambda it: r"\ufffd" if it[1] else it[0], text).encode("latin-1")


def is_text(value: object) -> bool:
    """Tell whether this is a text that UTF-8 can encode."""
    return isinstance(value, str) and not re.search(r"[\ud800-\udfff]", value)


def _load(text: str) -> object:
    # Numbers do not matter here, and `int` refuses the constants that JSON lacks.
    return json.loads(text, object_pairs_hook=tuple, parse_int=len, parse_constant=int)


def _without_deep_parts(text: str) -> str:
    """Check each part that is nested too deeply for `json` by itself, and put null in its place."""
    if text.count("[") + text.count("{") <= LEVELS_MAX:
        return text
    tokens: list[str] = []
    starts = []
    for token in _TOKENS.findall(text):
        tokens.append(token)
        if token in {"[", "{"}:
            starts.append(len(tokens) - 1)
        elif token in {"]", "}"} and starts:
            start = starts.pop()
            if len(starts) >= LEVELS_MAX:
                _load("".join(tokens[start:]))
                tokens[start:] = [" null "]
    return "".join(tokens)
