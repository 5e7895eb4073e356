"""A back end for the invoices: it calls exactly once, confirms bids, and keeps a mirror in SQLite.

python3 backend.py URL GENESIS call KEY JSON
python3 backend.py URL GENESIS confirm INVOICE BANK
python3 backend.py URL GENESIS mirror FILE

With Raft, which has no receipts, GENESIS is `none`.
"""

import json
import sqlite3
import sys

from conclave_verify.gateway import Event, Gateway, GatewayError

# A rate is a discount in hundredths of a percent.
RATES = range(10_001)
SCHEMA = """
    CREATE TABLE IF NOT EXISTS invoices
        (id PRIMARY KEY, supplier, buyer, amount, due_ms, status, bank, rate);
    CREATE TABLE IF NOT EXISTS bids (id, bank, envelope, PRIMARY KEY (id, bank));
    CREATE TABLE IF NOT EXISTS place (event);
    INSERT INTO place SELECT '0' WHERE NOT EXISTS (SELECT * FROM place);
"""
STATEMENTS = {
    "registered": [
        "INSERT INTO invoices VALUES (:id, :supplier, :buyer, :amount, :due_ms, :status,"
        " NULL, NULL)"
    ],
    "accepted": ["UPDATE invoices SET status = 'accepted' WHERE id = :id"],
    "bid": ["INSERT INTO bids VALUES (:id, :by, :json)"],
    "financed": [
        "UPDATE invoices SET status = 'financed', bank = :bank, rate = :rate WHERE id = :id",
        "DELETE FROM bids WHERE id = :id AND (bank != :bank OR :rate IS NOT NULL)",
    ],
}


def confirm(gateway: Gateway, invoice: str, bank: str) -> None:
    """Take a bid without publishing its rate. The module cannot check that, so this does."""
    row = gateway.get(f"invoices/inv/rows/{invoice}")
    bid = json.loads(row.value)["bids"].get(bank) if row else None
    if not bid:
        sys.exit(f"{bank} has not bid on {invoice}")
    rate = gateway.open(bid).get("$opened")
    if type(rate) is not int or rate not in RATES:
        sys.exit(f"the bid of {bank} is not a rate that this organization can read")
    step = {"confirm": {"id": invoice, "bank": bank}}
    gateway.call("invoices", step, idempotency_key=f"confirm {invoice} {bank}")
    print(f"{bank} finances {invoice} at {rate}")


def mirror(gateway: Gateway, file: str) -> None:
    """Follow the events for ever. After any crash it goes on where the database ends."""
    database = sqlite3.connect(file)
    database.execute("PRAGMA journal_mode = WAL")
    database.executescript(SCHEMA)
    (last,) = database.execute("SELECT event FROM place").fetchone()
    for event in gateway.events("invoices", last):
        store(database, event)


def store(database: sqlite3.Connection, event: Event) -> None:
    """Write an event's effects and its id in one transaction, so that it counts exactly once."""
    with database:
        for statement in STATEMENTS.get(event.kind, []):
            invoice, data = event.data
            database.execute(statement, {**(data or {}), "id": invoice, "json": json.dumps(data)})
        database.execute("UPDATE place SET event = ?", [event.id])


def main(gateway: Gateway, words: list[str]) -> None:
    """Run the command."""
    match words:
        case ["call", key, step]:
            reply = gateway.call("invoices", json.loads(step), idempotency_key=key)
            print(json.dumps({"reply": reply.value, "repeated": reply.is_repeated}))
        case ["confirm", invoice, bank]:
            confirm(gateway, invoice, bank)
        case ["mirror", file]:
            mirror(gateway, file)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    match sys.argv[1:]:
        case [url, genesis, *rest]:
            try:
                main(Gateway(url, None if genesis == "none" else genesis), rest)
            except GatewayError as error:
                sys.exit(str(error))
        case _:
            sys.exit(__doc__)
