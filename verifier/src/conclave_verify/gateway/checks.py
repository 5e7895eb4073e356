"""Checks that a genuine receipt is that of the request which the client has sent."""

from ..contents import call_and_reply
from ..envelopes import commitment_in
from ..errors import NotProvenError, require
from ..facts import ProvenRequest
from ..store_call import StoreCall, puts_that_ran
from .results import Json, Receipt, loads

_OTHER = "the gateway has sent the receipt of another request"


def check_call(receipt: Receipt, name: str, sent: str | None, response: Json) -> None:
    """Check a call's receipt. `sent` is None if the gateway has put envelopes into the input."""
    asked, answered = call_and_reply(_request_at(receipt, response["position"]).request)
    require(asked.get("call") == name and sent in (None, asked["input"]), _OTHER)
    match answered:
        case {"reply": str(reply)} if "reply" in response:
            is_same = _closed(loads(reply)) == _closed(response["reply"])
        case {"failure": _, "refusal": reason} if "error" in response:
            is_same = reason == response.get("reason")
        case _:
            is_same = False
    require(is_same, "the gateway's result is not the one that its receipt proves")


def check_write(receipt: Receipt, key: bytes, value: bytes | None, position: str) -> None:
    """Check the receipt of a put, or with None for `value`, of a delete."""
    request = _request_at(receipt, position).request
    try:
        call = StoreCall.decode(request)
    except NotProvenError:
        raise NotProvenError(_OTHER) from None
    if value is None:
        require(
            call.removed in ([key], []) and not puts_that_ran(call.operation, call.result), _OTHER
        )
    else:
        puts = puts_that_ran(call.operation, call.result)
        require(len(puts) == 1 and puts[0].key == key and may_be(puts[0].value, value), _OTHER)


def may_be(stored: bytes | None, value: bytes | None) -> bool:
    """Tell whether a stored value may be this one. Only the gateway can look into an envelope."""
    return stored == value or (value is not None and commitment_in(stored or b"") is not None)


def _request_at(receipt: Receipt, position: str) -> ProvenRequest:
    proven = receipt.proven
    if not isinstance(proven, ProvenRequest):
        raise NotProvenError(_OTHER)
    require(f"{proven.block.height}/{proven.request.index}" == position, _OTHER)
    return proven


def _closed(value: Json) -> Json:
    match value:
        case dict():
            return {name: _closed(it) for name, it in value.items() if name != "$opened"}
        case list():
            return [_closed(it) for it in value]
        case _:
            return value
