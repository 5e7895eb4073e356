"""How the words of a receipt quote what a caller chose (formats.md, "Readings")."""

import re

from .shapes import raw_bytes

_SHOWN_BYTES_MAX = 80
_QUOTED_BYTES_MAX = 512
_JSON_CHARACTERS_MAX = 1024
_CONTROLS = {"\t": r"\t", "\n": r"\n", "\r": r"\r"}
_MARKS = {'"': r"\"", "\\": r"\\"}
_IN_TEXT = _CONTROLS | _MARKS | {"\0": r"\0"}


def shown(value: object) -> str:
    """Quote a key or a value."""
    data = raw_bytes(value)
    if len(data) > _SHOWN_BYTES_MAX:
        return f'"{escaped(data[:_SHOWN_BYTES_MAX])}"… ({len(data)} bytes)'
    try:
        return f'"{_numbered(data.decode(), _IN_TEXT)}"'
    except UnicodeDecodeError:
        return f'"{escaped(data)}"'


def shown_json(text: str) -> str:
    """Write the input or the reply of an application, which ends its line."""
    start = _numbered(text[:_JSON_CHARACTERS_MAX], _CONTROLS)
    return f"{start}… ({len(text.encode())} bytes)" if len(text) > _JSON_CHARACTERS_MAX else start


def quoted(value: object) -> str:
    """Quote a name or a prefix in an operation of governance."""
    data = raw_bytes(value)
    return f'"{escaped(data[:_QUOTED_BYTES_MAX])}"' + "..." * (len(data) > _QUOTED_BYTES_MAX)


def escaped(data: bytes, pattern: str = r"""[^ -~]|["'\\]""") -> str:
    """Escape the bytes that match a pattern, as Rust's `escape_ascii` does."""
    named = _CONTROLS | _MARKS | {"'": r"\'"}
    return re.sub(
        pattern, lambda it: named.get(it[0], rf"\x{ord(it[0]):02x}"), data.decode("latin-1")
    )


def by_number(character: str) -> str:
    """Write a character as its code point."""
    return rf"\u{{{ord(character):x}}}"


def _numbered(text: str, named: dict[str, str]) -> str:
    return "".join(named.get(it, it if " " <= it <= "~" else by_number(it)) for it in text)
