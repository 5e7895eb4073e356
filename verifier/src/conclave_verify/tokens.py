"""Fencing tokens (formats.md, "Token files")."""

from .document import Node
from .encoding import number
from .errors import NotProvenError, require
from .facts import ProvenRequest, ProvenToken
from .genesis import Genesis
from .receipts import verify_attested
from .signatures import Kind, prefix, verifies
from .store_call import Found, Range, StoreCall, branch_that_ran, puts_that_ran

TOKEN_FORMAT = "conclave token, version 1"
"""The `format` of a token file."""


def verify_pair(file: Node, genesis: Genesis) -> tuple[ProvenRequest, ProvenRequest]:
    """Verify the receipts and the signature of a token file, and return `created` and `held`."""
    file.fields("format", "created", "held", "signature")
    created = held = verify_attested(file["held"], genesis)
    if file.get("created").value is not None:
        created = verify_attested(file["created"], genesis)
        require(created.history.agrees_with(held.history), "its receipts contradict each other")
    body = created.block.hash + created.request.leaf + held.block.hash + held.request.leaf
    message = prefix(genesis.cluster, Kind.TOKEN) + body
    require(
        verifies(created.request.client, message, file["signature"].hex(64)),
        "it is not signed by the client that created the holder's key",
    )
    return created, held


def signed_token(created: ProvenRequest, held: ProvenRequest, lock: bytes) -> ProvenToken:
    """Verify that the receipts of a token file show a token."""
    holding, creating = StoreCall.decode(held.request), StoreCall.decode(created.request)
    entry = _oldest_entry(holding, lock)
    written = [put.key for put in puts_that_ran(creating.operation, creating.result)]
    require(
        entry.key in written and creating.revision == entry.create_revision,
        "it lacks the receipt of the call that created the holder's key",
    )
    require(
        _stamps(holding)[:1] == [number(created.block.height)],
        "it lacks the stamp of its key's block",
    )
    return ProvenToken(entry.create_revision, entry.key, created.request.client, held)


def bare_token(held: ProvenRequest, lock: bytes) -> ProvenToken:
    """Verify that a receipt from before cluster version 3 shows a token."""
    call = StoreCall.decode(held.request)
    entry = _oldest_entry(call, lock)
    require(not _stamps(call), "since cluster version 3 a token needs its holder's signature")
    return ProvenToken(entry.create_revision, entry.key, None, held)


def _oldest_entry(call: StoreCall, lock: bytes) -> Found:
    match branch_that_ran(call.operation, call.result):
        case [*_, (Range() as queue, list(oldest)), (Range() as own, list(found))]:
            # The byte "0" follows "/", so it ends the prefix.
            expected = Range(lock + b"/", lock + b"0", limit=1, order="create")
            require(queue == expected, "it is not for this lock")
            require(own == Range(own.first, own.first + b"\0"), "it does not read the holder's key")
            require(len(found) == 1 and found == oldest, "its client did not hold the lock")
            return found[0]
        case _:
            raise NotProvenError("it is not the receipt of a call that took a lock")


def _stamps(call: StoreCall) -> list[bytes]:
    return call.kept[sum(it.value is None for it in puts_that_ran(call.operation, call.result)) :]
