"""Verifies Conclave's receipts, proofs, disclosures, extracts and fencing tokens offline.

All trust comes from a `Genesis`. `verify_receipt` returns a `ProvenRequest`, which `contents`
decodes, or a `ProvenValue`. `verify_token` returns a `ProvenToken`. Both raise `NotProvenError`
for any other file. A `Demand` asks for more signers. `verify_extract` passes each `Change` of an
extract to a function, such as that of a `Sheet`. Each module names its section of
docs/reference/formats.md. The client for the gateway is in `conclave_verify.gateway`.
"""

from .changes import Change
from .contents import contents
from .demands import Demand
from .errors import GenesisError, NotProvenError, TooWideError, UnknownSignerError
from .extracts import ProvenExtract, verify_extract
from .facts import (
    Application,
    Disclosed,
    DisclosedInput,
    Entry,
    Proven,
    ProvenRequest,
    ProvenToken,
    ProvenValue,
)
from .genesis import Genesis
from .sheet import Sheet
from .verify import verify_receipt, verify_token

__all__ = [
    "Application",
    "Change",
    "Demand",
    "Disclosed",
    "DisclosedInput",
    "Entry",
    "Genesis",
    "GenesisError",
    "NotProvenError",
    "Proven",
    "ProvenExtract",
    "ProvenRequest",
    "ProvenToken",
    "ProvenValue",
    "Sheet",
    "TooWideError",
    "UnknownSignerError",
    "contents",
    "verify_extract",
    "verify_receipt",
    "verify_token",
]
