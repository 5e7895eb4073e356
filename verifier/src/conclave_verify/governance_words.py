"""The words of a receipt for governance (formats.md, "Readings")."""

from typing import Any

from .failure_words import failure
from .quoting import escaped, quoted
from .shapes import raw_bytes, variant

_PREFIXES_MAX = 16
_REPLICAS_MAX = 1000
_SETUP_BYTES_MAX = 8 << 10


def operation(asked: Any) -> str:
    """Describe an operation."""
    match variant(asked):
        case "Notice", {"Owner": it}:
            return f"name {_key(it['owner'])} as this replica's owner (notice {it['number']})"
        case "Notice", _:
            return "report that this replica is ready to vote"
        case "Propose", it:
            size = 0 if "DeployModule" in it["motion"] else len(raw_bytes(it["evidence"]))
            evidence = f", with {size} bytes of evidence" if size else ""
            return f"propose to {_motion(it['motion'])}{evidence}"
        case "Approve", it:
            return f"approve proposal {it}"
        case "Withdraw", it:
            return f"withdraw from proposal {it}"
        case "ChangeReplica", it:
            return f"change replica {it['replica']}" + _details(
                it["key"] and f"key {it['key']['value']['key']}",
                it["address"] is not None and f"address {quoted(it['address'])}",
                it["client_address"] is not None
                and f"client address {quoted(it['client_address'])}",
            )
        case "DecideOwner", it:
            decision = "confirm" if it["confirm"] else "refuse"
            return f"{decision} key {it['owner']} as the owner of replica {it['replica']}"
        case "AddClient", {"role": "Reader", "join": join}:
            return f"add {_key(join)} as a reader"
        case "AddClient", it:
            role = "an admin" if it["role"] == "Admin" else "a writer"
            return f"add {_key(it['join'])} as {role} with the prefix {quoted(it['prefix'])}"
        case "RemoveClient", it:
            added = " and the clients that it added" if it["with_added"] else ""
            return f"revoke client {it['key']}{added}"
        case "Show", _:
            return "show the members, limits and proposals"
        case "ShowEvidence", it:
            return f"show the evidence of proposal {it}"
        case "ListClients", it:
            return f"list the clients after {it['after']}" if it["after"] else "list the clients"
        case "ListApplications", _:
            return "list the applications"
        case "ListDeployRuns", it:
            return f"list the deployments of {quoted(it)}"
        case "NameClient", it:
            return f"give client {it['key']} the name {quoted(it['name'])}"
        case "ListNames", it:
            return f"list the names of {len(it)} clients"
        case "Anchor", it:
            return f"anchor {len(it)} earlier headers"
        case _, it:
            return f"recover {len(it['rows'])} rows"


def reply(answered: Any) -> str:
    """Describe a reply."""
    match variant(answered):
        case "Denied", _:
            return "denied: nothing changed"
        case "Done", _:
            return "accepted"
        case "Voted", {"proposal": proposal, "votes": votes, "quorum": quorum}:
            passed = "passed with " if votes >= quorum else ""
            return f"proposal {proposal} has {passed}{votes} of {quorum} required votes"
        case "Removed", it:
            return f"clients revoked: {len(it)}"
        case "Overview", {"epoch": epoch, "configuration": it, "governance": state}:
            return (
                f"epoch {epoch}, cluster version {it['version']}, voters: {len(it['members'])}, "
                f"open proposals: {len(state['proposals'])}"
            )
        case "Evidence", it:
            return f"{len(raw_bytes(it))} bytes of evidence"
        case "Clients", it:
            return f"clients listed: {len(it['clients'])}"
        case "Applications", it:
            return f"applications listed: {len(it)}"
        case "Names", it:
            return f"names listed: {len(it)}"
        case "DeployRuns", it:
            return f"{len(it)} deployments"
        case "Recovered", it:
            return f"recovered by proposal {it['proposal']}; rows left out: {len(it['left_out'])}"
        case _, it:
            kind, why = variant(it["answer"]["reply"])
            if kind == "Err":
                return f"proposal {it['proposal']} has failed: {failure(why)}"
            return f"proposal {it['proposal']} has passed, and the version is in force"


def _motion(motion: Any) -> str:
    match variant(motion):
        case "AddReplica" | "AddOrganization", it:
            return _admission(it) + _concentration(it)
        case "RemoveReplica", it:
            return f"remove replica {it['replica']}{_concentration(it)}"
        case "SetOrganization", it:
            return f"admit or change the organization {quoted(it['name'])}" + _details(
                it["prefixes"] is not None and _prefixes(it["prefixes"]),
                it["quota"] is not None and f"at most {it['quota']} clients",
                it["owner"] and f"owner {it['owner']['value']['key']}",
            )
        case "RemoveOrganization", it:
            return f"remove the organization {quoted(it['name'])} and its clients"
        case "SetLimit", it:
            return f"set the limit {quoted(it['name'])} to {it['value']}"
        case "SetOwner", it:
            return f"make {_key(it['owner'])} the owner of replica {it['replica']}"
        case "ReservePrefix", it:
            return (
                f"reserve the prefix {quoted(it['prefix'])} for the application "
                f"{quoted(it['application'])}, and close it to writers for good"
            )
        case "Deploy", it:
            return _deploy(it, "")
        case "DeployModule", it:
            return _deploy(it["deploy"], f", from the module with the SHA-256 {it['digest']}")
        case "DeployBuild", it:
            return _deploy(it["deploy"], f", from the source with the digest {it['digest']}")
        case "Suspend", it:
            verb = "suspend" if it["suspended"] else "resume"
            return f"{verb} the application {quoted(it['application'])}"
        case "Recover", it:
            return f"recover {it['keys']} keys of an earlier cluster, with the digest {it['state']}"
        case _, it:
            return f"discard the revisions below {it['revision']}"


def _admission(motion: Any) -> str:
    join = motion["join"]["value"]
    replica, details = "a replica", f"key {join['key']}"
    if seat := join["seat"]:
        replica = f"replica {seat['id']}"
        details += f", address {quoted(seat['address'])}"
        details += f", client address {quoted(seat['client_address'])}"
    name, leaver = variant(motion["seating"])
    seatings = {"Voter": "as a voter", "Observer": "as an observer"}
    seating = seatings.get(name, f"in place of replica {leaver}")
    words = f"add {replica} of {quoted(join['organization'])} ({details}) {seating}"
    if keys := motion.get("keys"):
        owner, client = (keys[it]["value"]["key"] for it in ("owner", "client"))
        words += f", with the owner {owner}, the prefix {quoted(keys['prefix'])}"
        words += f" and the writer {client}"
    return words


def _deploy(deploy: Any, code: str) -> str:
    replicas = " and".join(f" replica {it}" for it in deploy["without"][:_REPLICAS_MAX])
    setup = escaped(deploy["setup"].encode()[:_SETUP_BYTES_MAX], "[^ -~]")
    return (
        f"deploy version {deploy['version']} of the application {quoted(deploy['application'])} "
        f"under the prefix {quoted(deploy['prefix'])}{code}{replicas and ', without'}{replicas}"
        f", with the setup {setup}"
    )


def _concentration(motion: Any) -> str:
    words = ", even if one organization then has more voters than may be faulty"
    return words if motion["concentrates"] else ""


def _prefixes(prefixes: list[object]) -> str:
    listed = " ".join(map(quoted, prefixes[:_PREFIXES_MAX]))
    more = " ..." if len(prefixes) > _PREFIXES_MAX else ""
    return f"prefixes {listed}{more}" if prefixes else "no prefixes"


def _key(join: Any) -> str:
    return f"key {join['value']['key']} of {quoted(join['value']['organization'])}"


def _details(*parts: object) -> str:
    present = ", ".join(it for it in parts if isinstance(it, str))
    return present and f": {present}"
