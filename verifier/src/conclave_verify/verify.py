"""The entry points, which add the caller's pins and conditions to a file's own proof."""

import time
from collections.abc import Sequence
from itertools import combinations

from .demands import ENDORSED_FORMAT, Demand, endorse
from .disclosures import DISCLOSURE_FORMAT, INPUT_FORMAT, verify_disclosure, verify_input
from .document import Node, parse_json
from .errors import NotProvenError, require
from .facts import Proven, ProvenRequest, ProvenToken, ProvenValue
from .genesis import Genesis
from .receipts import verify_any
from .tokens import TOKEN_FORMAT, bare_token, signed_token, verify_pair


def verify_receipt(
    data: bytes,
    genesis: Genesis,
    *,
    pins: Sequence[Proven] = (),
    max_age_ms: int | None = None,
    demand: Demand | None = None,
) -> ProvenRequest | ProvenValue:
    """Verify a receipt, the proof of a value, a disclosure, or the receipt `held` of a token file.

    Args:
        data: The content of the file.
        genesis: The cluster's genesis, from somebody you trust.
        pins: Results of this function for files that you trust.
        max_age_ms: How old the block may be, by this machine's clock.
        demand: Further signers that the file needs. It may be endorsed to have them.

    Raises:
        NotProvenError: The file is malformed, altered or too old, or fails a pin or the demand.
        UnknownSignerError: The demand names an unknown organization.
    """
    file, attestations = _parse(data), Node([])
    if file["format"].text() == ENDORSED_FORMAT:
        file.fields("format", "receipt", "attestations")
        file, attestations = file["receipt"], file["attestations"]
    if file["format"].text() == DISCLOSURE_FORMAT:
        proven = verify_disclosure(file, genesis)
    elif file["format"].text() == INPUT_FORMAT:
        proven = verify_input(file, genesis)
    elif file["format"].text() == TOKEN_FORMAT:
        proven = verify_pair(file, genesis)[1]
    else:
        proven = verify_any(file, genesis)
    _check_pins(proven, pins)
    proven = endorse(proven, attestations, demand or Demand(), genesis)
    check_age(proven.block.timestamp, max_age_ms, genesis)
    return proven


def check_age(timestamp: int, max_age_ms: int | None, genesis: Genesis) -> None:
    """Raise `NotProvenError` if a block of this time is older than allowed, or in the future."""
    if max_age_ms is not None:
        age_ms = time.time_ns() // 1_000_000 - timestamp
        require(age_ms <= max_age_ms, "its block is too old")
        require(
            -age_ms <= max(max_age_ms, genesis.clock_window_ms),
            "its block is dated in the future; check this machine's clock",
        )


def verify_token(
    data: bytes,
    genesis: Genesis,
    lock: bytes,
    *,
    at_least: int = 0,
    strict: bool = False,
    pins: Sequence[Proven] = (),
) -> ProvenToken:
    """Verify a fencing token. Store its number atomically with the write that it admits.

    Args:
        data: The content of the token file, or of a bare receipt.
        genesis: The cluster's genesis, from somebody you trust.
        lock: The name of the lock or election.
        at_least: The highest token that you have accepted.
        strict: Refuse a bare receipt, which any client can get, even from before cluster version 3.
        pins: Results of `verify_receipt` for files that you trust.

    Raises:
        NotProvenError: The file does not prove a token of this lock, or the token is stale.
    """
    for one, other in combinations(pins, 2):
        require(one.history.agrees_with(other.history), "the pins contradict each other")
    file = _parse(data)
    if file["format"].text() == TOKEN_FORMAT:
        token = signed_token(*verify_pair(file, genesis), lock)
    else:
        held = verify_any(file, genesis)
        if not isinstance(held, ProvenRequest) or not file["attestations"].value:
            raise NotProvenError("it rests on a checkpoint, and a token needs attestations")
        token = bare_token(held, lock)
        require(not strict, "it lacks the holder's signature, which a strict fence requires")
    _check_pins(token.held, pins)
    require(token.token >= at_least, f"token {token.token} is stale, since it is below {at_least}")
    require(
        token.token == at_least or not any(map(token.held.is_superseded_by, pins)),
        "former members may not raise the highest token; the holder must take the lock again",
    )
    return token


def _parse(data: bytes) -> Node:
    require(not data.startswith(b"conclave extract,"), "it is an extract, and not a receipt")
    file = parse_json(data)
    is_response = "receipt" in file and "format" not in file
    require(not is_response, "it is a whole response; use its field `receipt`")
    return file


def _check_pins(proven: Proven, pins: Sequence[Proven]) -> None:
    for pin in pins:
        require(
            proven.history.agrees_with(pin.history),
            f"it contradicts the pin of block {pin.block.height}",
        )
