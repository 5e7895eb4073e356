"""A back end for the invoices: it calls exactly once, and mirrors the events into SQLite.

python3 backend.py URL call KEY JSON
python3 backend.py URL mirror FILE
"""

import json
import sqlite3
import sys
import time
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

PATH = "/conclave/v1/applications/invoices"
MAY_PASS = (429, 503, 504)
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
        "DELETE FROM bids WHERE id = :id",
    ],
}


def call(url: str, key: str, body: str) -> str:
    """Send a call until its outcome is known. With the key, the ledger runs it only once."""
    request = Request(f"{url}{PATH}/call", body.encode(), {"Idempotency-Key": key})
    deadline = time.monotonic() + 3600  # The ledger remembers the key for a day.
    while time.monotonic() < deadline:
        try:
            with urlopen(request, timeout=60) as response:
                return str(response.read().decode())
        except (OSError, HTTPException) as error:
            pause_or_exit(error)
    sys.exit("the outcome is unknown")


def mirror(url: str, file: str) -> None:
    """Follow the events for ever. After any crash it goes on where the database ends."""
    database = sqlite3.connect(file)
    database.execute("PRAGMA journal_mode = WAL")
    database.executescript(SCHEMA)
    while True:
        (last,) = database.execute("SELECT event FROM place").fetchone()
        try:
            with urlopen(f"{url}{PATH}/events?after={last}", timeout=60) as stream:
                for line in stream:
                    # An error has no id. It ends the stream, and the next request gets its status.
                    if line.startswith(b'data: {"id"') and line.endswith(b"\n"):
                        store(database, json.loads(line.removeprefix(b"data: ")))
        except (OSError, HTTPException) as error:
            pause_or_exit(error)


def store(database: sqlite3.Connection, event: dict[str, Any]) -> None:
    """Write an event's effects and its id in one transaction, so that it counts exactly once."""
    with database:
        for statement in STATEMENTS.get(event["kind"], []):
            invoice, data = event["data"]
            database.execute(statement, {**(data or {}), "id": invoice, "json": json.dumps(data)})
        database.execute("UPDATE place SET event = ?", [event["id"]])


def pause_or_exit(error: Exception) -> None:
    """Wait before another attempt, unless the gateway's response is final."""
    if isinstance(error, HTTPError) and error.code not in MAY_PASS:
        sys.exit(f"{error.code} {error.read().decode().strip()}")
    sys.stderr.write(f"trying again after: {error}\n")
    time.sleep(1)


if __name__ == "__main__":
    match sys.argv[1:]:
        case [gateway, "call", idempotency_key, step]:
            sys.stdout.write(call(gateway.rstrip("/"), idempotency_key, step))
        case [gateway, "mirror", path]:
            mirror(gateway.rstrip("/"), path)
        case _:
            sys.exit(__doc__)
