"""The writes and locks in a store call and its result (formats.md, "Store calls")."""

from dataclasses import dataclass

from .encoding import Reader
from .errors import NotProvenError, require
from .request import Request, Tag

_LEVELS_MAX = 16
_OPERATIONS = ("range", "put", "delete", "transaction")


@dataclass(frozen=True)
class Range:
    """A read of the keys from `first` up to `end`. The defaults are those of a lock's reads."""

    first: bytes
    end: bytes | None
    revision: int | None = None
    limit: int = 0
    order: str = "key"
    descending: bool = False
    keys_only: bool = True
    count_only: bool = False
    revision_bounds: tuple[int | None, ...] = (None,) * 4


@dataclass(frozen=True)
class Put:
    """A write. Without a value it keeps the present one."""

    key: bytes
    value: bytes | None


@dataclass(frozen=True)
class Found:
    """An entry that a range has found."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int | None


@dataclass(frozen=True)
class Branches:
    """The two lists of operations of a transaction."""

    then: list[Operation]
    otherwise: list[Operation]


@dataclass(frozen=True)
class BranchResults:
    """The results of a transaction."""

    succeeded: bool
    results: list[Result]


Operation = Range | Put | Branches | None
"""An operation; None for a delete."""

Result = list[Found] | BranchResults | None
"""The result of a range or a transaction; None for that of a write."""


@dataclass(frozen=True)
class StoreCall:
    """An operation that succeeded, with the values that it kept and the keys that it removed."""

    operation: Operation
    result: Result
    kept: list[bytes]
    revision: int
    removed: list[bytes]

    @staticmethod
    def decode(request: Request) -> StoreCall:
        """Decode a request, or raise `NotProvenError` if it is anything else."""
        reason = "it is not the receipt of a call that took a lock"
        require(request.tag == Tag.STORE_CALL, reason)
        call = Tag.STORE_CALL.reader(request.operations, "the store call")
        require(call.variant("barrier", "operation", "compact", "leases") == "operation", reason)
        operation = _operation(call, 0)
        call.end()
        reply = Tag.STORE_CALL.reader(request.outcome.answer, "the store call's result")
        removed, kept = reply.listed(Reader.sized), reply.listed(Reader.sized)
        require(reply.variant("response", "error") == "response", reason)
        revision = reply.number()
        require(reply.variant("barrier", "operation", "compact", "leases") == "operation", reason)
        result = _result(reply, 0)
        reply.end()
        return StoreCall(operation, result, kept, revision, removed)


def branch_that_ran(operation: Operation, result: Result) -> list[tuple[Operation, Result]]:
    """Pair the operations that a transaction ran with their results."""
    if not isinstance(operation, Branches) or not isinstance(result, BranchResults):
        raise NotProvenError("its store call is not a transaction")
    branch = operation.then if result.succeeded else operation.otherwise
    require(len(branch) == len(result.results), "its results do not fit its operations")
    return list(zip(branch, result.results, strict=True))


def puts_that_ran(operation: Operation, result: Result) -> list[Put]:
    """List the puts that ran, at any level."""
    if isinstance(operation, Branches):
        return [put for step in branch_that_ran(operation, result) for put in puts_that_ran(*step)]
    return [operation] if isinstance(operation, Put) else []


def _operation(reader: Reader, level: int) -> Operation:
    match reader.variant(*_OPERATIONS):
        case "range":
            return Range(
                *_keys(reader),
                revision=reader.optional(Reader.number),
                limit=reader.number(),
                order=reader.variant("key", "version", "create", "mod", "value"),
                descending=reader.flag(),
                keys_only=reader.flag(),
                count_only=reader.flag(),
                revision_bounds=tuple(reader.optional(Reader.number) for _ in range(4)),
            )
        case "put":
            put = Put(reader.sized(), reader.optional(Reader.sized))
            if reader.variant("none", "lease", "keep") == "lease":
                reader.number()
            reader.flag()
            return put
        case "delete":
            _keys(reader)
            reader.flag()
            return None
        case _:
            require(level < _LEVELS_MAX, "its transaction is nested too deeply")
            reader.listed(_skip_compare)
            then = reader.listed(lambda it: _operation(it, level + 1))
            return Branches(then, reader.listed(lambda it: _operation(it, level + 1)))


def _result(reader: Reader, level: int) -> Result:
    match reader.variant(*_OPERATIONS):
        case "range":
            entries, _more, _count = reader.listed(_found), reader.flag(), reader.number()
            return entries
        case "put":
            _version, _replaced = reader.number(), reader.optional(_found)
            return None
        case "delete":
            _count, _removed = reader.number(), reader.listed(_found)
            return None
        case _:
            require(level < _LEVELS_MAX, "its result is nested too deeply")
            return BranchResults(reader.flag(), reader.listed(lambda it: _result(it, level + 1)))


def _keys(reader: Reader) -> tuple[bytes, bytes | None]:
    return reader.sized(), reader.optional(Reader.sized)


def _skip_compare(reader: Reader) -> None:
    _keys(reader)
    reader.variant("=", "!=", "<", ">")
    if reader.variant("value", "create", "mod", "version", "lease") == "value":
        reader.sized()
    else:
        reader.number()


def _found(reader: Reader) -> Found:
    key, value = reader.sized(), reader.sized()
    numbers = reader.number(), reader.number(), reader.number()
    return Found(key, value, *numbers, reader.optional(Reader.number))
