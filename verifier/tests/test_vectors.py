"""The vectors that the Rust code is tested with too."""

import json
from dataclasses import replace

from conclave_verify import Genesis, NotProvenError, ProvenRequest, verify_receipt
from conclave_verify.signatures import verifies
from conclave_verify.tokens import signed_token
from support import DISCLOSURES, GENESIS, TOKENS, VECTORS, Case, load, run


class Vectors(Case):
    def test_each_receipt_gets_its_verdict(self) -> None:
        for name, expected in load(VECTORS / "expected.json").items():
            with self.subTest(name):
                verdict = self.verdict("receipt", VECTORS / name, GENESIS)
                self.assert_released_facts(verdict, expected)

    def test_the_valid_receipts_pin_each_other(self) -> None:
        genesis = Genesis.parse(GENESIS.read_bytes())
        files = [it.read_bytes() for it in VECTORS.glob("valid/*")]
        pins = [verify_receipt(it, genesis) for it in files]
        self.assertEqual([verify_receipt(it, genesis, pins=pins) for it in files], pins)

    def test_a_call_is_decoded_from_its_bytes(self) -> None:
        _, facts, _ = run("receipt", VECTORS / "valid/first-call.json", "--genesis", GENESIS)
        self.assertEqual((facts["asked"]["call"], facts["answered"]["reply"]), ("bank", "99"))

    def test_version_4_has_the_numbers_of_its_request_as_texts(self) -> None:
        for name in "first-call", "version-2":
            path = VECTORS / f"valid/{name}.json"
            file, expected = load(path), self.verdict("receipt", path, GENESIS)
            submit = file["request"]["body"]["submit"]
            file["format"] = "conclave receipt, version 4"
            self.assertFalse(self.verdict("receipt", self.write(file), GENESIS)["proven"])
            submit |= {it: str(submit[it]) for it in ("session", "number", "acknowledged")}
            self.assertEqual(self.verdict("receipt", self.write(file), GENESIS), expected)
            submit["number"] = "0" + submit["number"]
            self.assertFalse(self.verdict("receipt", self.write(file), GENESIS)["proven"])

    def test_each_disclosure_gets_its_verdict(self) -> None:
        for name, expected in load(DISCLOSURES / "expected.json").items():
            with self.subTest(name):
                verdict = self.verdict("receipt", DISCLOSURES / name, DISCLOSURES / "genesis.toml")
                self.assert_released_facts(verdict, expected)

    def test_only_the_last_change_of_a_request_can_be_disclosed(self) -> None:
        vectors = DISCLOSURES / "undone"
        for name in ("last", "overwritten", "deleted"):
            verdict = self.verdict("receipt", vectors / f"{name}.json", vectors / "genesis.toml")
            self.assertEqual(verdict["proven"], name == "last", name)

    def test_only_an_input_of_a_row_or_a_successful_call_can_be_disclosed(self) -> None:
        files = sorted((DISCLOSURES / "inputs").glob("*.json"))
        self.assertEqual(len(files), 10)
        for file in files:
            verdict = self.verdict("receipt", file, file.with_name("genesis.toml"))
            found = verdict.get("disclosed_input", {}).get("value")
            expected = (True, "150") if file.name.startswith("true") else (False, None)
            self.assertEqual((verdict["proven"], found), expected, file.name)

    def test_each_token_gets_its_verdict(self) -> None:
        for line, expected in load(TOKENS / "expected.json").items():
            file, *words = line.split()
            options = [TOKENS / it if it.endswith(".json") else it for it in words]
            with self.subTest(line):
                verdict = self.verdict("token", TOKENS / file, TOKENS / "genesis.toml", *options)
                self.assert_same_facts(verdict, expected)

    def test_a_client_gains_nothing_by_signing_other_receipts(self) -> None:
        waited = load(TOKENS / "waited.json")
        created, held = _proven(waited["created"]), _proven(waited["held"])
        bare = _proven(load(TOKENS / "bare.json"))
        for first, second, reason in [
            (created, created, "did not hold"),
            (held, held, "call that created"),
            (bare, held, "call that created"),
            (bare, bare, "stamp"),
            (replace(created, block=bare.block), held, "stamp"),
        ]:
            with self.assertRaisesRegex(NotProvenError, reason):
                signed_token(first, second, b"crane")

    def test_a_store_call_shows_what_it_wrote(self) -> None:
        verdict = self.verdict("receipt", TOKENS / "bare.json", TOKENS / "genesis.toml")
        self.assertRegex(json.dumps(verdict["wrote"]), r'"puts": \[\{"key": "crane/')

    def test_each_signature_gets_its_verdict(self) -> None:
        for name, case in load(VECTORS / "signatures/expected.json").items():
            key, signature = bytes.fromhex(case["key"]), bytes.fromhex(case["signature"])
            self.assertEqual(
                verifies(key, case["message"].encode(), signature), case["valid"], name
            )


def _proven(receipt: object) -> ProvenRequest:
    genesis = Genesis.parse((TOKENS / "genesis.toml").read_bytes())
    proven = verify_receipt(json.dumps(receipt).encode(), genesis)
    assert isinstance(proven, ProvenRequest)
    return proven
