"""The command's JSON. A field that `conclave` also prints has the same meaning here."""

import base64
import json

from .contents import Fields, contents
from .facts import ProvenRequest, ProvenToken, ProvenValue
from .members import Member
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
