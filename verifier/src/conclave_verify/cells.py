"""Keeps what a writer has chosen from becoming a formula, or another number, in a spreadsheet."""

import base64
import math
import re

CELL_BYTES_MAX = 32_000
"""The size at which a cell is cut."""

_FLOAT = re.compile(
    r"[+-]?(inf|infinity|nan|([0-9]++\.?[0-9]*+|\.[0-9]++)(e[+-]?[0-9]++)?)",
    re.IGNORECASE | re.ASCII,
)
_DIGITS = re.compile("[0-9.,'\u2019 \u00a0\u202f]*[0-9]")
_UNITS = " \u00a0%$€£¥₹"
_OPERATORS = "=+-@\uff1d\uff0b\uff0d\uff20"
_SIGNED_DIGITS_MAX = 6


def text(data: bytes) -> str:
    """Return bytes as a cell shows them."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return f"base64:{base64.b64encode(data).decode()}"


def is_number(cell: str) -> bool:
    """Tell whether a cell needs no quotation marks."""
    return _FLOAT.fullmatch(cell) is not None


def is_too_large(cell: str) -> bool:
    """Tell whether a cell is a number that no spreadsheet can hold."""
    return is_number(cell) and cell[-1].isdigit() and math.isinf(float(cell))


def is_marked_number(cell: str) -> bool:
    """Tell whether a cell looks like a number, but is marked as text."""
    is_signed = cell.startswith("'+") and _DIGITS.fullmatch(cell[2:]) is not None
    return is_signed or (cell.startswith("'") and is_number(cell[1:]))


def kept_as_text(string: str) -> str:
    """Mark a string that a spreadsheet would change by reading it as a number."""
    changes = (
        "e" in string.lower()
        or ("." not in string and (len(string.lstrip("+-")) > 15 or re.match("0.", string)))
        or (string.startswith("+") and not _is_amount(string))
    )
    return f"'{string}" if changes and is_number(string) else string


def fitted(cell: str) -> tuple[str, bool]:
    """Make a cell inert and short enough, and tell whether it was cut."""
    data = inert(cell).encode()
    ends = (at for at in range(CELL_BYTES_MAX, len(data)) if data[at] & 0xC0 != 0x80)
    end = next(ends, None)
    return (data.decode(), False) if end is None else (data[:end].decode() + "…", True)


def inert(cell: str) -> str:
    """Return a cell that is no formula, even if the spreadsheet splits it at another separator."""
    is_plain = re.fullmatch("[0-9A-Za-z][ -:<-~]*", cell)
    if is_plain or (is_number(cell) and math.isfinite(float(cell))) or _is_amount(cell):
        return cell
    parts, begins = [], True
    for character in cell:
        separates = character in ";\t\n\r"
        is_control = character < " " or "\x7f" <= character <= "\x9f"
        if begins and character in _OPERATORS:
            parts.append("'")
        parts.append("\ufffd" if is_control and not separates else character)
        is_blank = character.isspace() and character not in "\x1c\x1d\x1e\x1f"
        begins = separates or (begins and (is_blank or character == '"'))
    return "".join(parts)


def _is_amount(cell: str) -> bool:
    signed = cell.strip(" ")
    digits = signed[1:].strip(_UNITS)
    is_telephone = (
        signed.startswith("+")
        and "," not in digits
        and digits.count(".") != 1
        and len(digits.encode()) > _SIGNED_DIGITS_MAX
    )
    return signed.startswith(("+", "-")) and not is_telephone and bool(_DIGITS.fullmatch(digits))
