"""Receipts of all versions, and proofs of values (formats.md, "Receipts")."""

from dataclasses import replace
from itertools import pairwise

from .account import outcome_of
from .document import Node
from .encoding import Reader
from .epochs import EpochChain
from .errors import require
from .facts import Entry, ProvenRequest, ProvenValue
from .genesis import Genesis
from .header import Header
from .history import History
from .organization import listed_organization
from .reading import check_reading, of_request, of_value
from .request import VERSION_4, Request, tag_of, verify_request
from .rows import Rows
from .trie import proven_row

_VERSION_1, _VERSION_2, _VERSION_3 = (f"conclave receipt, version {it}" for it in (1, 2, 3))
_COMMON_FIELDS = ("format", "reading", "epochs")
_REQUEST_FIELDS = ("request", "bundle", "signature", "result", "path", "block", "attestations")
_HEADERS_MAX = 65_536
_HAS_REVISIONS = 1 << 63


def verify_any(file: Node, genesis: Genesis) -> ProvenRequest | ProvenValue:
    """Verify a receipt of any version."""
    if file["format"].text() == VERSION_4 and "checkpoint" in file:
        return _verify_certified(file, genesis)
    if file["format"].text() != _VERSION_3:
        return verify_attested(file, genesis)
    return _verify_value(file, genesis) if "key" in file else _verify_certified(file, genesis)


def verify_attested(file: Node, genesis: Genesis) -> ProvenRequest:
    """Verify a receipt without a checkpoint."""
    version = file["format"].text()
    is_known = version in (_VERSION_1, _VERSION_2, VERSION_4)
    require(is_known, f"the format {version[:40]!a} is not supported")
    chain = _verify_common(file, genesis, *_REQUEST_FIELDS)
    block = Header.parse(file["block"])
    signers = chain.attesters(block, file["attestations"])
    request = _verify_request(file, block)
    # Releases up to 0.3 wrote version 1 for a tagged operation, which their clusters refused.
    allows_2 = "bundle" in file or request.tag is not None
    needs_2 = "bundle" in file or (allows_2 and tag_of(request.outcome.answer) is not None)
    fits = {_VERSION_1: not needs_2, _VERSION_2: allows_2, VERSION_4: True}
    require(fits[version], "its version does not fit its request")
    words = of_request(request.operations, request.result, knows_tags=version != _VERSION_1)
    check_reading(file, words, may_show_characters=True)
    organization = listed_organization(request, genesis)
    return ProvenRequest(block, signers, History(chain, block), request, organization, None)


def _verify_certified(file: Node, genesis: Genesis) -> ProvenRequest:
    chain = _verify_common(file, genesis, *_REQUEST_FIELDS, "checkpoint", "headers", "rows")
    checkpoint = chain.checkpoint(file["checkpoint"].fields("header", "certificate"))
    block = Header.parse(file["block"])
    linked = (block, *map(Header.decode, file["headers"].items(_HEADERS_MAX)))
    rows = Rows(file["rows"], checkpoint)
    is_attested = file["attestations"].value != []
    if is_attested:
        require(
            len(linked) == 1 and not rows.anchors, "it has headers or an anchor beside attestations"
        )
        signed, signers = block, chain.attesters(block, file["attestations"])
        require(block.fits(checkpoint.header), "its checkpoint contradicts its block")
    else:
        for parent, child in pairwise(linked):
            require(
                child.is_child_of(parent),
                f"the header below block {child.height} is not its parent",
            )
        rows.check_top(linked[-1])
        chain.check_earlier(block)
        signed, signers = checkpoint.header, checkpoint.signers
    request = _verify_request(file, block)
    check_reading(file, of_request(request.operations, request.result))
    organization = rows.organization(request) or listed_organization(request, genesis)
    history = History(chain, signed, checkpoint, linked, is_attested)
    return ProvenRequest(
        block, signers, history, request, organization, rows.application(request, block)
    )


def _verify_value(file: Node, genesis: Genesis) -> ProvenValue:
    chain = _verify_common(file, genesis, "key", "row", "checkpoint")
    checkpoint = chain.checkpoint(file["checkpoint"].fields("header", "certificate"))
    key = file["key"].hex()
    row = proven_row(file["row"], "store", key, checkpoint.state_root)
    entry = None if row is None else _entry(key, row)
    check_reading(file, of_value(key, entry))
    history = History(chain, checkpoint.header, checkpoint, is_attested=False)
    return ProvenValue(checkpoint.header, checkpoint.signers, history, key, entry)


def _verify_common(file: Node, genesis: Genesis, *other_fields: str) -> EpochChain:
    file.fields(*_COMMON_FIELDS, *other_fields)
    return EpochChain(genesis, file["epochs"])


def _verify_request(file: Node, block: Header) -> Request:
    request = verify_request(file, block)
    if request.outcome.answer is None:
        return request
    # The ledger records every request that gets an answer as executed, even if that is a refusal.
    return replace(request, outcome=replace(request.outcome, kind=outcome_of(request.result)))


def _entry(key: bytes, row: bytes) -> Entry:
    reader = Reader(row, "the key's row")
    created, modified, version = reader.number(), reader.number(), reader.number()
    if created & _HAS_REVISIONS:
        reader.take(3 * 8)
    return Entry(key, reader.rest(), created & ~_HAS_REVISIONS, modified, version)
