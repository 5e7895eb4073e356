"""A client for `conclave gateway`. It needs the extra `conclave-verify[gateway]`.

Start with `Gateway`. It repeats each request until the outcome is known, and checks the receipt of
each write against the genesis.
"""

from .client import Gateway
from .errors import ChangedError, GatewayError, OutcomeUnknownError, RefusedError, UnavailableError
from .results import Entry, Event, Json, Receipt, Reply, Secret, Written

__all__ = [
    "ChangedError",
    "Entry",
    "Event",
    "Gateway",
    "GatewayError",
    "Json",
    "OutcomeUnknownError",
    "Receipt",
    "RefusedError",
    "Reply",
    "Secret",
    "UnavailableError",
    "Written",
]
