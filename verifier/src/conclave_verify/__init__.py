"""Verifies Conclave's receipts, proofs, disclosures and fencing tokens offline, on its own.

All trust comes from a `Genesis`. `verify_receipt` returns a `ProvenRequest`, which `contents`
decodes, or a `ProvenValue`. `verify_token` returns a `ProvenToken`. Both raise `NotProvenError`
for any other file. A `Demand` asks for more signers. Each module names its section of
docs/reference/formats.md.
"""

from .contents import contents
from .demands import Demand
from .errors import GenesisError, NotProvenError, UnknownSignerError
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
from .verify import verify_receipt, verify_token

__all__ = [
    "Application",
    "Demand",
    "Disclosed",
    "DisclosedInput",
    "Entry",
    "Genesis",
    "GenesisError",
    "NotProvenError",
    "Proven",
    "ProvenRequest",
    "ProvenToken",
    "ProvenValue",
    "UnknownSignerError",
    "contents",
    "verify_receipt",
    "verify_token",
]
