"""When the genesis proves a client's organization (formats.md, "What the genesis proves")."""

from .account import REQUESTS, decode
from .genesis import Genesis
from .request import Request, Tag


def listed_organization(request: Request, genesis: Genesis) -> str | None:
    """Return the organization in the genesis, unless the key may have acted as an owner's."""
    if request.client not in genesis.clients:
        return None
    organization, role = genesis.clients[request.client]
    if request.tag == Tag.GOVERNANCE:
        is_client = role == "admin" and _changes_clients(request, organization)
    elif request.tag == Tag.EXTENDED_GOVERNANCE:
        is_client = False
    else:
        is_client = request.operations is None or request.outcome.refusal != "role"
    return organization if is_client else None


def _changes_clients(request: Request, organization: str) -> bool:
    match decode(request.operations or b"", REQUESTS).get("Governance"):
        case {"AddClient": {"join": {"value": {"organization": joined}}}}:
            return bool(joined == organization)
        case {"RemoveClient": _}:
            return True
        case _:
            return False
