"""What the client takes and returns."""

import json
from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass, field
from decimal import Decimal
from typing import Any

from ..facts import ProvenRequest, ProvenValue

type Json = Any
"""A value as `json.loads` returns it. Only the application knows its shape."""

_DIGITS_MAX = 640


def loads(text: str | bytes) -> Json:
    """Parse JSON. An integer that is too long for `int`, as a partner may send, is a `Decimal`."""
    return json.loads(text, parse_int=lambda it: int(it) if len(it) <= _DIGITS_MAX else Decimal(it))


@dataclass(frozen=True)
class Secret:
    """The secret fields of an input, which the gateway encrypts.

    Attributes:
        fields: The name or path of one field, or of several.
        about: The public subject, which the application checks.
        sealed_for: The partner, and then each further recipient of the seal.
        under: The sealed prefix, if it is not `OWN/PARTNER/`.
    """

    fields: str | Sequence[str]
    _: KW_ONLY
    about: str
    sealed_for: str | Sequence[str]
    under: str | None = None


@dataclass(frozen=True)
class Receipt:
    """A file that the client has verified, and what it proves. Save `data` for a third party."""

    data: bytes = field(repr=False)
    proven: ProvenRequest | ProvenValue = field(repr=False)


@dataclass(frozen=True)
class Entry:
    """A key's value as bytes, with the tag that `if_match` takes."""

    data: bytes
    etag: str
    version: int
    is_sealed: bool

    @property
    def value(self) -> str:
        """The value as text. It raises `UnicodeDecodeError` unless that is UTF-8."""
        return self.data.decode()


@dataclass(frozen=True)
class Written:
    """The result of a write. A delete has no `etag`, and a client without a genesis no receipt."""

    etag: str | None
    receipt: Receipt | None


@dataclass(frozen=True)
class Reply:
    """The result of a call, with its secret fields opened. `position` is `HEIGHT/INDEX`."""

    value: Json
    position: str
    is_repeated: bool
    receipt: Receipt | None


@dataclass(frozen=True)
class Event:
    """An application's event, with its secret fields opened. Resume from its `id`."""

    id: str
    kind: str
    data: Json
    organization: str | None
    time_ms: int
    position: str
