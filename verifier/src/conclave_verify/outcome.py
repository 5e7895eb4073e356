"""The result of a request (formats.md, "Requests, blocks and results" and "Refusals")."""

from dataclasses import dataclass

from .encoding import Reader


@dataclass(frozen=True)
class Outcome:
    """What the ledger did with a request.

    Attributes:
        kind: "executed", "opened", "duplicate" or "refused", also by the store or an application.
            A call whose idempotency key has run before is "repeated".
        answer: The encoded answer of the store, of governance or of an application.
        refusal: The name of the refusal, if the request did not get as far as an answer.
    """

    kind: str
    answer: bytes | None
    refusal: str | None

    @staticmethod
    def decode(result: bytes) -> Outcome:
        """Decode a result, or raise `NotProvenError`."""
        reader = Reader(result, "its result")
        kind = reader.variant("executed", "opened", "duplicate", "refused")
        answer = refusal = None
        match kind:
            case "executed":
                answer = reader.sized()
            case "opened":
                _session = reader.number()
            case "duplicate":
                _height, _index = reader.number(), reader.number(4)
            case _:
                refusal = read_refusal(reader)
        reader.end()
        return Outcome(kind, answer, refusal)


def read_refusal(reader: Reader) -> str:
    """Read a refusal, and return its name."""
    numbered = ("not open", "open count", "stale", "conflict")
    name = reader.variant("not registered", "role", "prefix", *numbered, "too large", "malformed")
    if name in numbered:
        reader.number()
    elif name in ("role", "malformed"):
        reader.text()
    elif name == "too large":
        _what, _size, _limit = reader.text(), reader.number(), reader.number()
    return name
