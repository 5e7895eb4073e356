"""The ways in which a verification fails."""


class NotProvenError(ValueError):
    """The file is malformed, or does not prove what it says. The message is one line."""


class GenesisError(ValueError):
    """The genesis is not valid, or its cluster has no receipts. The message is one line."""


class UnknownSignerError(ValueError):
    """A demand names neither a key nor an organization of the genesis. The message is one line."""


class TooWideError(ValueError):
    """The fields of several keys do not fit into the columns of a sheet."""


def require(condition: bool, reason: str) -> None:
    """Raise `NotProvenError` unless the condition holds."""
    if not condition:
        raise NotProvenError(reason)
