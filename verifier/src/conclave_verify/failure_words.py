"""The words of a receipt for a refusal or a failure (formats.md, "Readings")."""

from typing import Any

from .quoting import escaped
from .shapes import variant

_REFUSALS = {
    "NotRegistered": "this client's key is not registered in the cluster's genesis",
    "Role": "the role {0[role]} does not allow it",
    "Prefix": "the key lies outside this client's prefix",
    "NotOpen": "session {0} is not open",
    "OpenCount": "this client has opened {0[opened]} sessions so far, not what the request says",
    "Stale": "request {0} was acknowledged before",
    "Conflict": "another request with number {0} was executed before",
    "TooLarge": "the {0[what]} has {0[bytes]} bytes, more than the {0[limit]} the genesis allows",
    "Malformed": "the operations are malformed: {0}",
}
_CALL_ERRORS = {
    "NotSwitched": (
        "this needs cluster version 2, to which the cluster's operators have not switched yet"
    ),
    "EmptyKey": "an empty key cannot be written",
    "DuplicateKey": "a transaction cannot put a key twice, nor put and delete it",
    "KeyNotFound": "the key does not exist, so it has no value or lease to keep",
    "Compacted": "that revision has been compacted; the oldest one left is {0[oldest]}",
    "FutureRevision": "that revision lies in the future; the current one is {0[current]}",
    "PastRevision": "a past revision cannot be read inside a transaction",
    "TooMuchWork": "the call would examine more than 65,536 keys or 64 MiB; use smaller ranges",
    "BlockFull": "other calls have used up the budget of this block; try again",
    "LeaseNotFound": "lease {0} does not exist",
    "LeaseExists": "lease {0} exists already",
    "LeaseTtlTooLarge": "the time to live of a lease is at most 9,000,000,000 seconds",
    "TooManyLeases": "this client has 65,536 leases, which is the limit; revoke some",
    "LeaseFull": "lease {0} is full: the limit is 16,384 keys, or fewer if they are long",
    "OrganizationHasTooManyLeases": (
        "this client's organization has 262,144 leases, which is the limit; revoke some"
    ),
}
_FAILURES = {
    "Refused": 'the application refused: "{0}"',
    "Malformed": "the input is not JSON of the form that the application expects",
    "Panicked": "the application panicked",
    "OutOfFuel": "the application ran out of fuel",
    "Busy": "the block had no capacity left for this organization's calls",
    "Unknown": "no application of this name is deployed",
    "Suspended": "the application is suspended",
    "Reader": "the role reader does not allow calls",
    "PrefixHasKeys": "the prefix has keys and was not reserved",
    "Repeated": "the call has run before, as request {0[index]} of block {0[height]}",
    "KeyReused": (
        "the idempotency key was used with another input, "
        "in request {0[index]} of block {0[height]}"
    ),
    "BadModule": "the module is not one that replicas accept",
}


def refusal(value: Any) -> str:
    """Say why the cluster refused a request."""
    name, content = variant(value)
    return _REFUSALS[name].format(content)


def call_error(value: Any) -> str:
    """Say why a store call failed."""
    name, content = variant(value)
    if name == "Refused":
        return refusal(content)
    is_lease = isinstance(content, int | str)
    return _CALL_ERRORS[name].format(lease_id(content) if is_lease else content)


def failure(value: Any) -> str:
    """Say why a call of an application changed nothing."""
    name, content = variant(value)
    return _FAILURES[name].format(escaped(content.encode()) if name == "Refused" else content)


def lease_id(value: int | str) -> str:
    """Write the id of a lease, which a compare has with a sign."""
    return f"{int(value) % 2**64:016x}"
