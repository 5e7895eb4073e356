"""The command `conclave-verify`."""

import argparse
import os
import re
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from io import BufferedReader
from pathlib import Path
from typing import TypeVar

from . import report
from .contents import Fields
from .demands import Demand
from .document import FILE_BYTES_MAX
from .errors import GenesisError, NotProvenError, TooWideError, UnknownSignerError
from .extracts import FORMAT_PREFIX, ProvenExtract, verify_extract
from .facts import Proven
from .genesis import Genesis
from .sheet import Sheet
from .verify import verify_receipt, verify_token

T = TypeVar("T")

_UNITS_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000}


class _SheetError(Exception):
    """The sheet cannot be saved. The message is one line."""


def main(words: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit code."""
    options = _parser().parse_args(words)
    try:
        fields, code = _run(options), 0
    except NotProvenError as error:
        _say(f"error: {error}")
        verdict = "accepted" if options.command == "token" else "proven"
        fields, code = {verdict: False, "reason": str(error)}, 1
    except KeyboardInterrupt:
        return 130
    except GenesisError as error:
        _say(f"error: {options.genesis} is not a usable genesis: {error}")
        return 3
    except (UnknownSignerError, _SheetError) as error:
        _say(f"error: {error}")
        return 3
    except OSError as error:
        _say(f"error: cannot read {error.filename or 'a file'}: {error.strerror}")
        return 3
    try:
        print(report.to_json(fields), flush=True)
    except OSError as error:
        _say(f"error: cannot write the output: {error.strerror}")
        # Otherwise Python tries again when it exits, and complains a second time.
        with suppress(OSError):
            sys.stdout.close()
        return 3
    return code


def _run(options: argparse.Namespace) -> Fields:
    genesis = _load(options.genesis, Genesis.parse)
    receipt = partial(verify_receipt, genesis=genesis)
    pins = [_load(path, receipt) for path in options.pin]
    if options.command == "receipt":
        demand = Demand(options.signers, options.signed_by)
        with _opened(options.file) as file:
            if file.peek(len(FORMAT_PREFIX)).startswith(FORMAT_PREFIX):
                return report.of_extract(_extract(file, genesis, pins, demand, options), genesis)
            if options.out:
                raise _SheetError("--out saves the rows of an extract, and this file is not one")
            data = file.read(FILE_BYTES_MAX + 1)
            proven = receipt(data, pins=pins, max_age_ms=options.max_age, demand=demand)
        _warn_of_former_members(proven, pins)
        return report.of_receipt(proven)
    fence = partial(verify_token, at_least=options.at_least, strict=options.strict, pins=pins)
    token = _load(options.file, lambda data: fence(data, genesis, options.lock))
    _warn_of_former_members(token.held, pins)
    if token.holder is None:
        _say("warning: any client could present this bare receipt; --strict refuses it")
    return report.of_token(token)


def _extract(
    file: BufferedReader,
    genesis: Genesis,
    pins: Sequence[Proven],
    demand: Demand,
    options: argparse.Namespace,
) -> ProvenExtract:
    check = partial(verify_extract, pins=pins, max_age_ms=options.max_age, demand=demand)
    if not options.out:
        return check(file, genesis)
    if options.out.suffix.lower() != ".csv":
        raise _SheetError("--out writes a sheet, so name a file that ends in .csv")
    with Sheet() as sheet:
        proven = check(file, genesis, sheet.add)
        write = partial(sheet.write, accept_incomplete=options.accept_incomplete)
        try:
            # The file appears whole or not at all, and only its owner can read it.
            with tempfile.NamedTemporaryFile(dir=options.out.parent, delete_on_close=False) as out:
                remarks = write(out, is_period=proven.scope.start is not None)
                out.close()
                Path(out.name).replace(options.out)
        except OSError as error:
            raise _SheetError(f"cannot write {options.out}: {error.strerror}") from None
        except TooWideError as error:
            advice = "leave those fields in the column value with --accept-incomplete"
            raise _SheetError(f"the extract is genuine, but {error}; {advice}") from None
    for what, count in remarks.items():
        _say(f"warning: {what}: {count:,}")
    return proven


def _load[T](path: Path, read: Callable[[bytes], T]) -> T:
    with _opened(path) as file:
        return read(file.read(FILE_BYTES_MAX + 1))


@contextmanager
def _opened(path: Path) -> Iterator[BufferedReader]:
    """Open a file, and name it in a refusal."""
    try:
        with path.open("rb") as file:
            yield file
    except NotProvenError as error:
        raise NotProvenError(f"{path} is refused: {error}") from None


def _warn_of_former_members(proven: Proven, pins: Sequence[Proven]) -> None:
    if any(map(proven.is_superseded_by, pins)):
        _say("warning: the voters have changed since; this file is only as safe as their old keys")


def _say(line: str) -> None:
    print(line, file=sys.stderr)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="conclave-verify",
        description="Checks a file of a Conclave cluster offline, and prints what it proves.",
        epilog="Exit codes: 0 proven, 1 refused, 2 wrong usage, 3 unusable input or I/O error.",
    )
    commands = parser.add_subparsers(dest="command", required=True)
    receipt = commands.add_parser("receipt", help="check a receipt, a disclosure or an extract")
    token = commands.add_parser("token", help="check a fencing token")
    for command in receipt, token:
        command.add_argument("file", type=Path, help="the file to check")
        command.add_argument("--genesis", type=Path, required=True, help="a genesis that you trust")
        command.add_argument(
            "--pin", type=Path, action="append", default=[], help="a receipt that you trust"
        )
    receipt.add_argument("--max-age", type=_duration_ms, help="refuse an older block: 30s, 5m")
    receipt.add_argument("--signers", choices=["quorum"], help="refuse fewer signers")
    receipt.add_argument(
        "--signed-by", action="append", default=[], help="demand an organization or a public key"
    )
    receipt.add_argument("--out", type=Path, help="save the rows of an extract as CSV")
    receipt.add_argument(
        "--accept-incomplete", action="store_true", help="even if several keys lack columns"
    )
    token.add_argument("--lock", type=os.fsencode, required=True, help="the name of the lock")
    token.add_argument("--at-least", type=int, default=0, help="the highest token accepted so far")
    token.add_argument("--strict", action="store_true", help="require the holder's signature")
    return parser


def _duration_ms(text: str) -> int:
    match = re.fullmatch("([0-9]{1,18})(ms|s|m|h)", text)
    if not match:
        raise argparse.ArgumentTypeError("expected a duration such as 500ms, 30s, 5m or 2h")
    return int(match[1]) * _UNITS_MS[match[2]]
