"""The vectors of accounts, which have each variant of each shape. The Rust code checks them too.

With CONCLAVE_REWRITE set, this writes them again.
"""

import json
import os
from collections.abc import Iterator
from dataclasses import replace
from itertools import zip_longest
from typing import Any

from conclave_verify import Genesis, ProvenRequest, verify_receipt
from conclave_verify.account import ANSWERS, REQUESTS, account
from conclave_verify.encoding import number, sized
from conclave_verify.organization import listed_organization
from conclave_verify.verdict import verdict
from samples import other_results, tagged
from support import GENESIS, VECTORS, Case, load

_FILE = VECTORS / "accounts.json"


class Accounts(Case):
    def test_the_vectors_are_those_of_the_shapes(self) -> None:
        vectors = list(_vectors())
        if os.environ.get("CONCLAVE_REWRITE"):
            lines = (json.dumps(it, separators=(",", ":")) for it in vectors)
            _FILE.write_text("[\n" + ",\n".join(lines) + "\n]\n")
        self.assertEqual(load(_FILE), vectors)

    def test_the_verdict_tells_a_refusal_and_a_failed_compare_from_a_success(self) -> None:
        failed = set()
        for shown in (it["account"] for it in load(_FILE)):
            sentence = verdict({"account": shown})
            self.assertEqual("refused" in sentence, shown["outcome"] == "refused")
            if "did not hold" in sentence:
                failed.update(shown["result"])
        self.assertEqual(failed, {"Transaction", "StoreCall"})

    def test_a_revocation_that_does_not_decode_proves_no_organization(self) -> None:
        genesis = Genesis.parse(GENESIS.read_bytes())
        proven = verify_receipt((VECTORS / "valid/version-1.json").read_bytes(), genesis)
        assert isinstance(proven, ProvenRequest)
        genesis = replace(genesis, clients={proven.request.client: ("acme", "admin")})
        start = b"\xff" * 8 + b"\1" + number(7, 4) + bytes(32)
        for end, expected in (b"\0", "acme"), (b"", None), (b"\2", None), (b"\0\0", None):
            request = replace(proven.request, operations=start + end)
            self.assertEqual(listed_organization(request, genesis), expected)


def _vectors() -> Iterator[Any]:
    submit = number(1, 4) + number(1) + number(2**62 + 2) + number(2**62 + 1)
    bodies = [number(0, 4) + number(1) + b"\1" + number(2) + b"\x80" * 16]
    bodies += [submit + sized(it) for it in tagged(REQUESTS)]
    results = other_results()
    results += [number(0, 4) + sized(it) for it in tagged(ANSWERS)]
    for body, result in zip_longest(bodies, results):
        body, result = body or bodies[0], result or results[0]
        yield {"body": body.hex(), "result": result.hex(), "account": account(body, result)}
