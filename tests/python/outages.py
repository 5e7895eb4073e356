"""Calls, writes and follows events until the file STOP exists, and then checks what has happened.

outages.py GENESIS URL STOP
"""

import itertools
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from conclave_verify.gateway import Gateway

ledger, stop = Gateway(sys.argv[2], sys.argv[1], patience_s=300), Path(sys.argv[3])
LAST = 999


def register(number):
    """Register an invoice. If the call ran twice, the second would be refused."""
    draft = {"number": number, "buyer": "globex", "amount": 1, "due_ms": 1 << 50}
    assert ledger.call("invoices", {"register": [draft | {"document": "a" * 64}]}).receipt
    sys.stdout.write(f"called {number}\n")
    sys.stdout.flush()
    return f"acme/{number}"


def calls(first):
    """Return the ids of the registered invoices."""
    numbers = itertools.takewhile(lambda _: not stop.exists(), itertools.count(first))
    return [register(number) for number in numbers]


def writes():
    """Check that each put makes exactly one version."""
    version = 0
    while not stop.exists():
        version += 1
        assert ledger.put("acme/initech/count", str(version), sealed_for="initech").receipt
    entry = ledger.get("acme/initech/count")
    assert (entry.value, entry.version) == (str(version), version), entry


def follow():
    """Return the events up to the last invoice's."""
    is_before = lambda it: it.kind != "registered" or it.data[0] != f"acme/{LAST}"  # noqa: E731
    return list(itertools.takewhile(is_before, ledger.events("invoices")))


with ThreadPoolExecutor(6) as pool:
    followed, written = pool.submit(follow), pool.submit(writes)
    callers = [pool.submit(calls, first * 1_000_000) for first in range(1, 5)]
    try:
        ids = [it for caller in callers for it in caller.result()]
        written.result()
    finally:
        register(LAST)
    events = followed.result()
assert [int(it.id.split("-")[0]) for it in events] == list(range(1, len(events) + 1))
registered = [it.data[0] for it in events if it.kind == "registered"]
assert sorted(registered[20:]) == sorted(ids)
