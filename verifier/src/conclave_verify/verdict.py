"""The sentence that a reader sees first (formats.md, "Accounts")."""

from .contents import Fields


def verdict(content: Fields) -> str:
    """Say what the fields of a proven request or value amount to."""
    match content.get("account", content):
        case {"found": True}:
            fact = "the key had the value shown"
        case {"found": False}:
            fact = "the key did not exist"
        case {"outcome": "refused"}:
            fact = "the request was refused"
        case {"outcome": "repeated"}:
            fact = "the request only repeated an earlier one"
        case {"result": {"Governance": _} | {"ExtendedGovernance": _} | {"Undecoded": _}}:
            fact = "the request had the result shown"
        case {"result": result} if _ran_second_branch(result):
            fact = "a condition of the request did not hold"
        case {"request": {"Query": _}}:
            fact = "the query was answered"
        case _:
            fact = "the request was carried out"
    return f"It is proven that {fact}."


def _ran_second_branch(result: object) -> bool:
    match result:
        case {"Transaction": {"Done": {"succeeded": False}}}:
            return True
        case {"StoreCall": {"reply": {"Ok": {"response": {"Op": {"Txn": {"succeeded": False}}}}}}}:
            return True
        case _:
            return False
