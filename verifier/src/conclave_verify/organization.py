"""When the genesis proves a client's organization (formats.md, "What the genesis proves")."""

from .errors import NotProvenError
from .genesis import Genesis
from .request import Request, Tag

_ADD_CLIENT, _REVOKE_CLIENT = 6, 7


def listed_organization(request: Request, genesis: Genesis) -> str | None:
    """Return the organization in the genesis, unless the key may have acted as an owner's."""
    if request.client not in genesis.clients:
        return None
    organization, role = genesis.clients[request.client]
    if request.tag == Tag.GOVERNANCE:
        is_client = role == "admin" and _changes_clients(request, organization)
    else:
        is_client = request.operations is None or request.outcome.refusal != "role"
    return organization if is_client else None


def _changes_clients(request: Request, organization: str) -> bool:
    reader = Tag.GOVERNANCE.reader(request.operations, "the operation")
    try:
        variant, _key = reader.number(4), reader.take(32)
        return (
            reader.text() == organization if variant == _ADD_CLIENT else variant == _REVOKE_CLIENT
        )
    except NotProvenError:
        return False
