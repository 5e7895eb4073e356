"""The command's JSON. A field that `conclave` also prints has the same meaning here."""

import base64
import json

from .changes import date
from .contents import Fields, contents
from .extracts import Edge, ProvenExtract
from .facts import ProvenRequest, ProvenToken, ProvenValue
from .genesis import Genesis
from .members import Member
from .quoting import by_number
from .verdict import verdict


def of_receipt(proven: ProvenRequest | ProvenValue) -> Fields:
    """Describe a request or a value."""
    content = _value(proven) if isinstance(proven, ProvenValue) else _request(proven)
    fields: Fields = {
        "verdict": verdict(content),
        "proven": True,
        "height": proven.block.height,
        "block": proven.block.hash.hex(),
        "epoch": proven.block.epoch,
        "timestamp_ms": proven.block.timestamp,
        "attested_by": [_signer(it, proven.founder(it)) for it in proven.signers],
    }
    if proven.disclosed is not None:
        fields["disclosed"] = {"key": proven.disclosed.key, "value": proven.disclosed.value}
    if found := proven.disclosed_input:
        labels: Fields = {"claimed_by": found.claimed_by, "about": found.about}
        place: Fields = {"key": found.key} if found.key else {}
        shown: Fields = {"value": found.value, "fields": [*found.fields]}
        fields["disclosed_input"] = place | labels | shown
    return fields | content


def of_extract(proven: ProvenExtract, genesis: Genesis) -> Fields:
    """Describe an extract."""
    scope, founders = proven.scope, {it.key: it for it in genesis.membership.members}
    signers = [(it, founders.get(it.key)) for it in proven.signers]
    return {
        "verdict": f"It is proven that {_claim(proven)}, on the word of {_names(signers)}.",
        "proven": True,
        "prefix" if scope.is_prefix else "key": scope.key,
        "count": proven.count,
        "disclosed": proven.disclosed,
        "sealed": proven.sealed,
        "omits_bookkeeping": scope.omits_bookkeeping,
        "first_height": scope.start.height + 1 if scope.start else None,
        "since_ms": scope.start.date[0] if scope.start and scope.start.date else None,
        "height": scope.end.height,
        "before_ms": scope.end.date[0] if scope.end.date else None,
        "attested_by": [_signer(*it) for it in signers],
    }


def of_token(token: ProvenToken) -> Fields:
    """Describe a fencing token."""
    return {
        "accepted": True,
        "token": token.token,
        "key": token.key,
        "client": (token.holder or token.held.request.client).hex(),
        "height": token.held.block.height,
        "signed": token.holder is not None,
    }


def to_json(fields: Fields) -> str:
    """Write ASCII only, so that no value can control a terminal."""
    return json.dumps(_without_bytes(fields), indent=2)


def _claim(proven: ProvenExtract) -> str:
    scope, start = proven.scope, proven.scope.start
    verb, noun = ("has", "change") if start else ("had", "row")
    count = f"{proven.count:,} {noun}{'' if proven.count == 1 else 's'}"
    keys = f"{'under the prefix' if scope.is_prefix else 'of the single key'} {_quoted(scope.key)}"
    when = _end(scope.end, "at", "after")
    if start:
        first = f"block {start.height + 1}" if start.before else "its first block"
        when = f"from {_time(start.date[0]) if start.date else first} "
        when += _end(scope.end, "through", "through")
    apart = ", apart from the indexes of applications and the heads of their events"
    return f"the ledger {verb} exactly {count} {keys} {when}{apart * scope.omits_bookkeeping}"


def _end(end: Edge, of_time: str, of_block: str) -> str:
    if end.date:
        return f"{of_time} {_time(max(end.date[0] - 1, 0))}"
    if end.before:
        return f"{of_block} block {end.height} of {_time(end.before.timestamp)}"
    return f"{of_time} its start"


def _time(timestamp: int) -> str:
    return date(timestamp).replace(":00.000Z", "Z").replace("T", " ").replace("Z", " UTC")


def _quoted(key: bytes) -> str:
    try:
        text = key.decode().replace("\\", "\\\\").replace('"', '\\"')
    except UnicodeDecodeError:
        return f"base64 {base64.b64encode(key).decode()}"
    return '"' + "".join(it if it.isprintable() else by_number(it) for it in text) + '"'


def _names(signers: list[tuple[Member, Member | None]]) -> str:
    """Name the organizations that the genesis proves, and count the other keys."""
    names = sorted({founder.organization for _, founder in signers if founder})
    if later := sum(founder is None for _, founder in signers):
        keys = "one key" if later == 1 else f"{later} keys"
        names.append(f"{keys} that the members admitted later")
    return " and ".join(filter(None, [", ".join(names[:-1]), names[-1]]))


def _signer(member: Member, founder: Member | None) -> Fields:
    return {
        "replica": member.id,
        "organization": (founder or member).organization,
        "key": member.key.hex(),
        "in_genesis": founder is not None,
    }


def _value(proven: ProvenValue) -> Fields:
    if proven.entry is None:
        return {"key": proven.key, "found": False, "value": None}
    return {
        "key": proven.key,
        "found": True,
        "value": proven.entry.value,
        "version": proven.entry.version,
        "create_revision": proven.entry.create_height,
        "mod_revision": proven.entry.mod_height,
    }


def _request(proven: ProvenRequest) -> Fields:
    run = proven.application
    return {
        "client": proven.request.client.hex(),
        "organization": proven.organization,
        "application": run and {"version": run.version, "digest": run.digest and run.digest.hex()},
        **contents(proven.request),
    }


def _without_bytes(value: object) -> object:
    if isinstance(value, list):
        return [_without_bytes(it) for it in value]
    if isinstance(value, dict):
        return dict(_field(*it) for it in value.items())
    return value


def _field(name: str, value: object) -> tuple[str, object]:
    if not isinstance(value, bytes):
        return name, _without_bytes(value)
    try:
        return name, value.decode()
    except UnicodeDecodeError:
        return f"{name}_base64", base64.b64encode(value).decode()
