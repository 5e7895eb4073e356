"""Lays out the rows of an extract as the spreadsheet that `conclave` makes of them."""

import json
import pickle
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator
from io import Writer
from typing import Self

from . import cells, json_parts
from .changes import Change, date
from .errors import TooWideError
from .json_parts import Part

_COLUMNS_MAX = 500
_ROWS_MAX = (1 << 20) - 1
_NAME_BYTES_MAX = 256
_DEPTH_MAX = 8
_PATH_BYTES_MAX = 200
_LAST = [
    *("$change", "$event", "version", "$time", "$organization"),
    *("$client", "$application", "$block", "$index"),
]
_TAKEN = {"", "key", "value", "revision", "$decrypted", "$incomplete", *_LAST}

_CUT = f"cells that are cut after {cells.CELL_BYTES_MAX} bytes"
_IRREGULAR = (
    "objects that only the column value has whole, since they repeat a field, are not Unicode, "
    f"or do not fit into {_COLUMNS_MAX} columns"
)
_UNSUMMED = "fields that look like numbers, but are text that a sum skips"
_INCOMPLETE = "rows that the column $incomplete marks"
_BEYOND = "rows beyond the last one of a spreadsheet"


class Sheet:
    """A CSV file in the making. Its rows wait in a temporary file, so use it in a `with`."""

    def __enter__(self) -> Self:
        """Make the temporary file."""
        self._spool, self._count = tempfile.TemporaryFile(), 0
        return self

    def __exit__(self, *_: object) -> None:
        """Remove it."""
        self._spool.close()

    def add(self, change: Change) -> None:
        """Append a row."""
        pickle.dump((change, _fields(change.value)), self._spool)
        self._count += 1

    def write(
        self, out: Writer[bytes], *, is_period: bool, accept_incomplete: bool = False
    ) -> dict[str, int]:
        """Write the file, and return what its reader should know, each with its count.

        Raises:
            TooWideError: The fields of several keys lack columns. Nothing is written then.
        """
        columns = self._columns(is_period, None)
        if columns.crowded_keys:
            columns = self._columns(is_period, self._chosen())
        if len(columns.crowded_keys) > 1 and not accept_incomplete:
            raise TooWideError(f"the fields of several keys do not fit into {_COLUMNS_MAX} columns")
        names, last = [*columns.names], _LAST if is_period else _LAST[2:]
        # Without the byte-order mark, spreadsheets guess the encoding.
        out.write("\ufeff".encode() + _line(map(cells.inert, ["key", *names, *last])))
        columns = _Columns(is_period, columns.chosen)
        for change, fields in self._rows():
            key, row, end = columns.lay_out(change, fields)
            out.write(_line([key, *(row.get(name, "") for name in names), *end]))
        return +(columns.remarks + Counter({_BEYOND: self._count - _ROWS_MAX}))

    def _rows(self) -> Iterator[tuple[Change, list[tuple[str, str]] | None]]:
        self._spool.seek(0)
        return (pickle.load(self._spool) for _ in range(self._count))

    def _columns(self, is_period: bool, chosen: set[str] | None) -> _Columns:
        columns = _Columns(is_period, chosen)
        for change, fields in self._rows():
            columns.lay_out(change, fields)
        return columns

    def _chosen(self) -> set[str]:
        """Prefer the fields of the narrowest rows, so that a wide row spoils only itself."""
        widths: dict[str, int] = {}
        width_max = _COLUMNS_MAX
        for _, fields in self._rows():
            names = {name for name, _ in fields or () if len(name.encode()) <= _NAME_BYTES_MAX}
            if len(names) <= width_max:
                widths |= {it: min(len(names), widths.get(it, width_max)) for it in names}
            while len(widths) > _COLUMNS_MAX:
                width_max -= 1
                widths = {name: width for name, width in widths.items() if width <= width_max}
        return set(widths)


class _Columns:
    """The columns of the rows so far. Without `chosen`, the first fields get one."""

    def __init__(self, is_period: bool, chosen: set[str] | None) -> None:
        self.is_period, self.chosen = is_period, chosen
        self.names: dict[str, None] = {}
        self.crowded_keys: set[bytes] = set()
        self.remarks = Counter[str]()

    def lay_out(
        self, change: Change, fields: list[tuple[str, str]] | None
    ) -> tuple[str, dict[str, str], list[str]]:
        """Return the cell of the key, those of the fields, and the last ones."""
        row, is_irregular = self._place(change, fields)
        start = (change.value or b"").removeprefix("\ufeff".encode()).lstrip(b" \t\r\n\f")
        flaws = [
            change.flaw,
            "malformed JSON" if fields is None and start.startswith(b"{") else None,
            "field without a cell" if is_irregular else None,
        ]
        for name in (it for it in self.names if it in row):
            is_too_large, (row[name], is_cut) = cells.is_too_large(row[name]), self._fit(row[name])
            self.remarks[_UNSUMMED] += is_too_large or cells.is_marked_number(row[name])
            flaws += ["number out of range"] * is_too_large + ["cut cell"] * is_cut
        if change.event is not None and not self.is_period:
            row["$event"] = self._fit(change.event)[0]
        if change.disclosed:
            row["$decrypted"] = "true"
        if flaw := next(filter(None, flaws), None):
            row["$incomplete"] = flaw
        self.names |= dict.fromkeys(row)
        self.remarks.update({_IRREGULAR: is_irregular, _INCOMPLETE: bool(flaw)})
        last = _last_cells(change)[0 if self.is_period else 2 :]
        key = cells.kept_as_text(cells.text(change.key))
        return self._fit(key)[0], row, [self._fit(it)[0] for it in last]

    def _place(
        self, change: Change, fields: list[tuple[str, str]] | None
    ) -> tuple[dict[str, str], bool]:
        row: dict[str, str] = {}
        if change.value is None:
            return row, False
        fits = bool(fields) and json_parts.without_lone_surrogates(change.value) == change.value
        for name, text in fields or ():
            is_free = len(self.names) < _COLUMNS_MAX if self.chosen is None else name in self.chosen
            is_short = len(name.encode()) <= _NAME_BYTES_MAX
            if is_short and (is_free or name in self.names):
                fits &= name not in row
                row[name], self.names[name] = _cell(text), None
                continue
            fits = False
            if is_short and len(self.crowded_keys) < 2:
                self.crowded_keys.add(change.key)
        if not fits:
            row["value"], self.names["value"] = cells.kept_as_text(cells.text(change.value)), None
        return row, bool(fields) and not fits

    def _fit(self, cell: str) -> tuple[str, bool]:
        cell, is_cut = cells.fitted(cell)
        self.remarks[_CUT] += is_cut
        return cell, is_cut


def _fields(value: bytes | None) -> list[tuple[str, str]] | None:
    """Return the innermost fields, each with the name of its column; None without an object."""
    text = json_parts.valid(json_parts.without_lone_surrogates(value or b""))
    if text is None or not text.startswith("{"):
        return None
    found = _descend(Part.of(text), "", 0) if ":" in text else ()
    return [(f"value.{path}" if path in _TAKEN else path, field) for path, field in found]


def _descend(part: Part, path: str, depth: int) -> Iterator[tuple[str, str]]:
    is_whole = depth == _DEPTH_MAX or len(path.encode()) > _PATH_BYTES_MAX
    if is_whole or part.mark != "{" or not part.parts:
        yield path, part.text
        return
    for field in part.parts:
        escaped = field.name.replace("\\", "\\\\").replace(".", "\\.")
        yield from _descend(field, f"{path}.{escaped}" if depth else escaped, depth + 1)


def _cell(field: str) -> str:
    return cells.kept_as_text(json.loads(field) or "") if field.startswith(('"', "n")) else field


def _last_cells(change: Change) -> list[str]:
    time = None if change.timestamp is None else date(change.timestamp)
    author = [change.organization, change.client.hex(), change.application]
    place = [change.height, None if time is None else change.index]
    parts = [change.kind, change.event, change.version or None, time, *author, *place]
    return ["" if it is None else str(it) for it in parts]


def _line(row: Iterable[str]) -> bytes:
    quoted = (it if cells.is_number(it) else '"' + it.replace('"', '""') + '"' for it in row)
    return (",".join(quoted) + "\r\n").encode()
