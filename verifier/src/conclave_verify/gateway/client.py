"""The client's methods."""

import base64
import json
import math
import os
import re
import ssl
import time
import uuid
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Self
from urllib.parse import quote

from ..errors import NotProvenError
from ..facts import ProvenValue
from ..genesis import Genesis
from ..verify import verify_receipt
from .checks import check_call, check_write, may_be
from .errors import ChangedError, GatewayError, OutcomeUnknownError, RefusedError
from .results import Entry, Event, Json, Receipt, Reply, Secret, Written, loads
from .transport import Attempts, Query, Response, Transport

# The ledger remembers an idempotency key for a day, and a later attempt could run a call again.
_PATIENCE_MAX_S = 12 * 3600
_UNPROVEN = "its receipt is not valid: "


class Gateway:
    """A client of one `conclave gateway`. Several threads may share it."""

    def __init__(
        self,
        url: str,
        genesis: Genesis | str | os.PathLike[str] | None,
        *,
        patience_s: float = 60,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        """Make a client, which connects with its first request.

        Args:
            url: Such as `http://127.0.0.1:2379` or `unix:///run/conclave-gateway/gateway.sock`.
            genesis: The genesis or its file. With None, as for Raft, there are no receipts.
            patience_s: How long a request is repeated, up to twelve hours.
            tls: The authority and the caller's certificate, for `https://`.
        """
        if not 0 <= patience_s <= _PATIENCE_MAX_S:
            raise ValueError(f"patience_s must be from 0 to {_PATIENCE_MAX_S}")
        if not isinstance(genesis, Genesis | None):
            genesis = Genesis.parse(Path(genesis).read_bytes())
        self._genesis = genesis
        self._transport = Transport(url, patience_s, tls, genesis.cluster if genesis else None)
        self._receipt: Query = {"receipt": "quick" if genesis else None}

    def __enter__(self) -> Self:
        """Return the client, which is closed at the end of the block."""
        return self

    def __exit__(self, *_: object) -> None:
        """Close the connections."""
        self._transport.close()

    def get(self, key: str | bytes) -> Entry | None:
        """Read a key, with every write that was acknowledged before. None if it does not exist."""
        response = self._transport.send("GET", "entry", {"key": _bytes("key", key)})
        if response.json.get("error") == "unknown_key":
            return None
        found = response.result()
        data = (
            found["value"].encode() if "value" in found else base64.b64decode(found["value_base64"])
        )
        return Entry(data, found["etag"], found["version"], found.get("sealed", False))

    def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        sealed_for: str | Sequence[str] | None = None,
        if_match: str | None = None,
        if_absent: bool = False,
    ) -> Written:
        """Set a key, under a condition that makes the request safe to repeat.

        Args:
            key: The key.
            value: The value. Under a sealed prefix the gateway encrypts it.
            sealed_for: Send it only if it is sealed, and no further organization can read it.
            if_match: Write only if the key still has this `Entry.etag`.
            if_absent: Write only if the key does not exist.

        Raises:
            ChangedError: The condition does not hold.
            OutcomeUnknownError: A response was lost, and the key does not show what happened.
        """
        if if_absent and if_match is not None:
            raise ValueError("give if_match or if_absent, and not both")
        condition = _condition(if_match) if if_absent or if_match is not None else None
        return self._write(key, _bytes("value", value), condition, _readers(sealed_for))

    def delete(self, key: str | bytes, *, if_match: str | None = None) -> Written:
        """Remove a key if it exists. The errors are those of `put`."""
        return self._write(key, None, None if if_match is None else _condition(if_match), None)

    def call(
        self,
        application: str,
        data: Json,
        *,
        secret: Secret | None = None,
        idempotency_key: str | None = None,
    ) -> Reply:
        """Call an application exactly once.

        Args:
            application: Its name.
            data: The input, which `json.dumps` can write.
            secret: The fields to encrypt.
            idempotency_key: By default a random one. Give your own, such as the id of an order, if
                your program may crash and make the call again.

        Raises:
            RefusedError: The application has refused the call.
            OutcomeUnknownError: There was no final response in time.
        """
        key = str(uuid.uuid4()) if idempotency_key is None else idempotency_key.strip()
        if not (key.isascii() and key.isprintable() and key):
            raise ValueError("an idempotency key has 1 to 255 printable ASCII characters")
        text, query = _json(data), {**self._receipt, **_secret(secret), "open": "true"}
        path, once = _route(application, "call"), {"Idempotency-Key": key}
        try:
            response = self._transport.send("POST", path, query, text.encode(), headers=once)
        except OutcomeUnknownError as error:
            raise OutcomeUnknownError(error.message, key) from None
        result = response.json
        if response.status not in (200, 422) or (result.get("withheld") and response.was_uncertain):
            # This describes only the last attempt.
            is_open = response.was_uncertain or response.status == 502
            raise OutcomeUnknownError(result["message"], key) if is_open else response.error()
        try:
            receipt = self._receipt_of(result)
            if "open_error" in result:
                result["reply"] = self.open(result["reply"])
            if receipt:
                check_call(receipt, f"{application}#{key}", None if secret else text, result)
        except GatewayError as error:
            why = f"the call has run, but its result cannot be checked: {error.message}"
            raise OutcomeUnknownError(why, key) from None
        except NotProvenError as error:
            raise NotProvenError(
                f"the call with idempotency_key={key!r} may have run, but {_UNPROVEN}{error}"
            ) from None
        if response.status == 422:
            raise _refusal(result, receipt)
        return Reply(result["reply"], result["position"], result["repeated"], receipt)

    def query(self, application: str, data: Json, *, secret: Secret | None = None) -> Json:
        """Return an application's reply to a query, with its secret fields opened."""
        path, query = _route(application, "query"), {**_secret(secret), "open": "true"}
        response = self._transport.send("POST", path, query, _json(data).encode())
        if response.status == 422:
            raise _refusal(response.json, None)
        result = response.result()
        return self.open(result["reply"]) if "open_error" in result else result["reply"]

    def events(self, application: str, after: str = "0", *, follow: bool = True) -> Iterator[Event]:
        """Yield each event after the one with this id, once and in order.

        With `follow` it waits for more, and outlasts any outage. It raises `GatewayError` if the
        next event is forgotten, or if the ledger has lost the one that `after` names.
        """
        patience_s = math.inf if follow else self._transport.patience_s
        attempts, path = Attempts(patience_s), _route(application, "events")
        while True:
            query = {
                "after": after,
                "follow": str(follow).lower(),
                "open": "true",
                "mark_end": "true",
            }
            for line in self._transport.lines(path, query, attempts):
                if line == b"event: end\n":
                    return
                if line.startswith(b"data: "):
                    found = loads(line.removeprefix(b"data: "))
                    if "error" in found:
                        # If the error is final, the next request gets its status.
                        attempts.failed(found["message"])
                        break
                    after = found["id"]
                    yield Event(**{name: found[name] for name in Event.__dataclass_fields__})
                    attempts.restart()

    def open(self, value: Json) -> Json:
        """Copy any JSON, and add `$opened` to each envelope that the gateway can decrypt."""
        return self._open(value, {})

    def opening(self, envelope: Json) -> Json:
        """Return an envelope's opening. A call that carries it publishes the value."""
        opened = self._open(envelope, {"disclose": "true"})
        if not isinstance(opened, dict) or "$opened" not in opened:
            raise GatewayError("malformed", "this is not an envelope that the gateway can decrypt")
        return opened["$opened"]

    def disclose(
        self,
        key: str | bytes,
        *,
        by: str | None = None,
        about: str | None = None,
        field: str | None = None,
    ) -> Receipt:
        """Return a file that proves a key's sealed value, or one secret field in it, to anybody."""
        labels = {"by": by, "about": about, "field": field}
        return self._proof(_bytes("key", key), {"disclose": "true", **labels})

    def _write(
        self,
        name: str | bytes,
        value: bytes | None,
        given: dict[str, str] | None,
        readers: Sequence[str] | None,
    ) -> Written:
        key = _bytes("key", name)
        method, body = ("DELETE", None) if value is None else ("PUT", _value(value))
        query = {"key": key, "sealed_for": readers, **self._receipt}
        # Without a condition, a repeated request could undo somebody else's later write.
        condition, absent_at = self._condition_for(key, given)
        deadline = time.monotonic() + self._transport.patience_s
        while True:
            may_repeat = partial(self._was_not_deleted, key, None if value is None else absent_at)
            response = self._transport.send(
                method, "entry", query, body, headers=condition, may_repeat=may_repeat
            )
            if response.status == 200:
                return self._written(key, value, response)
            if response.was_uncertain:
                # Under the caller's condition, an equal value may be a rival's, as with a counter.
                if response.status == 412 and not given and (written := self._found(key, value)):
                    return written
                last = "the key has changed since" if response.status == 412 else response.error()
                raise OutcomeUnknownError(
                    f"a response was lost, so this write may have run: {last}"
                )
            if response.status != 412:
                raise response.error()
            if given:
                raise ChangedError("changed", response.json["message"])
            if time.monotonic() > deadline:
                raise ChangedError("changed", "other writers keep changing this key")
            condition, absent_at = self._condition_for(key, None)

    def _condition_for(
        self, key: bytes, given: dict[str, str] | None
    ) -> tuple[dict[str, str], int | None]:
        """Return a write's condition, and for that of an absent key, a height before the write."""
        if given and "If-Match" in given:
            return given, None
        # With this header the gateway sends no value, and need not decrypt it.
        response = self._transport.send("GET", "entry", {"key": key}, headers=_condition(None))
        if response.status != 304:
            if response.json.get("error") != "unknown_key":
                raise response.error()
            return _condition(None), response.json["height"]
        if given:
            raise ChangedError("changed", "the key exists, so nothing was changed")
        return _condition(response.etag), None

    def _was_not_deleted(self, key: bytes, height: int | None) -> bool:
        """Tell whether a put may be repeated. It would create its key again after a delete."""
        if height is None:
            return True
        try:
            history = self._transport.send("GET", "history", {"key": key, "limit": "1"}).result()
        except GatewayError:
            return False
        match history:
            case {"version": 0, "earlier": {"changes": [{"height": deleted}, *_]}}:
                return bool(deleted <= height)
            case {"version": 0, "earlier": dict(earlier)}:
                return "reason" not in earlier and (earlier["pruned_below"] or 0) <= height
            case _:
                return True

    def _written(self, key: bytes, value: bytes | None, response: Response) -> Written:
        try:
            if receipt := self._receipt_of(response.json):
                check_write(receipt, key, value, response.json["position"])
        except GatewayError as error:
            why = f"the write has run, but its receipt cannot be fetched: {error.message}"
            raise OutcomeUnknownError(why) from None
        except NotProvenError as error:
            raise NotProvenError(f"the write may have run, but {_UNPROVEN}{error}") from None
        return Written(response.json.get("etag"), receipt)

    def _found(self, key: bytes, value: bytes | None) -> Written | None:
        """Return the result of a write whose response was lost, if the key shows its effect."""
        try:
            entry = self.get(key)
            if (entry.data if entry else None) != value:
                return None
            receipt = self._proof(key, {}) if self._genesis else None
        except GatewayError:
            return None
        if receipt and isinstance(receipt.proven, ProvenValue):
            proven = receipt.proven.entry
            is_same_version = (proven and proven.version) == (entry and entry.version)
            if not (is_same_version and may_be(proven.value if proven else None, value)):
                return None
        return Written(entry.etag if entry else None, receipt)

    def _proof(self, key: bytes, query: Query) -> Receipt:
        receipt = self._verified(
            self._transport.send("GET", "proof", {"key": key, **query}).result()
        )
        if not isinstance(receipt.proven, ProvenValue) or receipt.proven.key != key:
            raise NotProvenError("the gateway has sent the proof of another key")
        return receipt

    def _receipt_of(self, result: Json) -> Receipt | None:
        if not self._genesis or result.get("withheld"):
            return None
        path = f"receipts/{result['position']}"
        return self._verified(
            result.get("receipt") or self._transport.send("GET", path, {}).result()
        )

    def _verified(self, file: Json) -> Receipt:
        if not self._genesis:
            raise ValueError("this needs a client with a genesis")
        data = json.dumps(file).encode()
        return Receipt(data, verify_receipt(data, self._genesis))

    def _open(self, value: Json, query: Query) -> Json:
        return self._transport.send("POST", "open", query, _json(value).encode()).result()


def _refusal(result: Json, receipt: Receipt | None) -> RefusedError:
    # The gateway's advice for a plain secret is for those who write the URL themselves.
    advice = r"add wrap=([^&]*)&about=SUBJECT&sealed_for=ORGANIZATION to the URL"
    message = re.sub(advice, r'give secret=Secret("\1", about=…, sealed_for=…)', result["message"])
    return RefusedError(message, result.get("reason"), receipt)


def _route(application: str, kind: str) -> str:
    return f"applications/{quote(application, safe='')}/{kind}"


def _bytes(what: str, given: str | bytes) -> bytes:
    if not isinstance(given, str | bytes):
        raise TypeError(f"a {what} is str or bytes, and not {type(given).__name__}")
    return given.encode() if isinstance(given, str) else given


def _json(data: Json) -> str:
    return json.dumps(data, separators=(",", ":"), allow_nan=False, ensure_ascii=False)


def _value(value: bytes) -> bytes:
    return b'{"value_base64":"%s"}' % base64.b64encode(value)


def _condition(etag: str | None) -> dict[str, str]:
    """Return the header by which a key has this tag, or with None, does not exist."""
    return {"If-None-Match": "*"} if etag is None else {"If-Match": etag}


def _readers(names: str | Sequence[str] | None) -> Sequence[str] | None:
    # An empty list would vanish from the URL, and with it the check.
    if names is not None and not names:
        raise ValueError("sealed_for names no organization")
    return [names] if isinstance(names, str) else names


def _secret(secret: Secret | None) -> Query:
    if not secret:
        return {}
    readers = _readers(secret.sealed_for)
    return {
        "wrap": secret.fields,
        "about": secret.about,
        "sealed_for": readers,
        "under": secret.under,
    }
