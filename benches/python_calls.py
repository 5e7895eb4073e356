"""Compares calls through the Python client with bare requests. `benches/python` runs it."""

import json
import statistics
import sys
import time
import uuid
from collections.abc import Callable
from http.client import HTTPConnection

from conclave_verify.gateway import Gateway

URL, GENESIS = sys.argv[1:]
TRANSFER = {"transfer": {"from": "acme", "to": "globex", "amount": 1}}
ROUNDS, SECONDS = 5, 3


def bare(query: str) -> Callable[[], object]:
    """Return a function that makes one call on a connection that stays open."""
    connection = HTTPConnection(URL.removeprefix("http://"))

    def call() -> object:
        path, key = f"/conclave/v1/applications/bank/call{query}", str(uuid.uuid4())
        connection.request("POST", path, json.dumps(TRANSFER).encode(), {"Idempotency-Key": key})
        return json.load(connection.getresponse())["reply"]

    return call


def through(genesis: str | None) -> Callable[[], object]:
    """Return a function that makes one call through the client."""
    client = Gateway(URL, genesis)
    return lambda: client.call("bank", TRANSFER)


def rate(call: Callable[[], object]) -> float:
    """Return the calls in a second, one after the other."""
    began, count = time.monotonic(), 0
    while (elapsed := time.monotonic() - began) < SECONDS:
        call()
        count += 1
    return count / elapsed


for name, query, genesis in [("with receipts", "?receipt=quick", GENESIS), ("without", "", None)]:
    rates = [(rate(through(genesis)), rate(bare(query))) for _ in range(ROUNDS)]
    own, ratio = (
        statistics.median(it) for it in ([a for a, _ in rates], [a / b for a, b in rates])
    )
    print(f"{name}: {own:.0f} calls a second, which is {ratio:.2f} of bare HTTP")
