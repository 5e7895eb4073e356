"""Endorsed receipts, and demands on the signers of each kind of file."""

from typing import Any

from forge import Forge, certified, endorsed
from support import DISCLOSURES, GENESIS, TOKENS, VECTORS, Case, load, run


class Demands(Case):
    def setUp(self) -> None:
        super().setUp()
        self.forge = Forge()
        self.genesis = self.write(self.forge.toml, "genesis.toml")
        self.receipt = self.forge.receipt()
        self.block = self.receipt["block"]
        self.by = [f"--signed-by={it['key']}" for it in self.forge.members]

    def test_further_attestations_count_towards_a_demand(self) -> None:
        demands = ["--signed-by=acme", "--signers=quorum", self.by[3], self.by[2]]
        for further, expected in [
            ((), [True, False, False, False]),
            ((1,), [True, False, False, False]),
            ((2,), [True, True, False, True]),
            ((3,), [True, True, True, False]),
            ((2, 3), [True, True, True, True]),
        ]:
            file = endorsed(self.receipt, self.block, *further)
            self.assertEqual([self._verdict(file, it)["proven"] for it in demands], expected)

    def test_a_false_or_repeated_attestation_spoils_the_file(self) -> None:
        for file in [
            endorsed(self.receipt, self.block | {"height": 21}, 2),
            endorsed(self.receipt, self.block, 2, 2),
            endorsed(self.receipt, self.block, 3, 2),
            endorsed(self.receipt, self.block, 4),
            endorsed(endorsed(self.receipt, self.block), self.block),
            endorsed(self.receipt, self.block) | {"note": 1},
        ]:
            self.assertFalse(self._verdict(file)["proven"], file)

    def test_an_organization_stands_only_for_its_keys_in_the_genesis(self) -> None:
        members = [it | {"organization": "globex"} for it in self.forge.members]
        renamed = self.forge.receipt(self.forge.change(members))
        signers = self._verdict(renamed, "--signed-by=acme")["attested_by"]
        self.assertEqual([it["organization"] for it in signers], ["acme", "acme"])
        words = (self.write(renamed), "--genesis", self.genesis, "--signed-by=globex")
        code, _, errors = run("receipt", *words)
        self.assertEqual(code, 3)
        self.assertRegex(errors, "'globex' is neither a public key nor an organization")

    def test_a_checkpoint_vouches_only_for_a_block_that_hangs_on_it(self) -> None:
        file = self.receipt | {"format": "conclave receipt, version 3", "headers": [], "rows": {}}
        file["checkpoint"] = certified(self.block)
        self.assertFalse(self._verdict(file, self.by[2])["proven"])
        file["attestations"] = []
        self.assertTrue(self._verdict(file, self.by[2], "--signers=quorum")["proven"])
        self.assertFalse(self._verdict(file, self.by[3])["proven"])
        self.assertTrue(self._verdict(endorsed(file, self.block, 3), self.by[3])["proven"])

    def test_both_verifiers_agree_on_each_demand_on_each_vector(self) -> None:
        files = [(it, GENESIS) for it in sorted(VECTORS.glob("valid/*"))]
        files += [
            (DISCLOSURES / it, DISCLOSURES / "genesis.toml") for it in ("put.json", "row.json")
        ]
        files += [(TOKENS / "signed.json", TOKENS / "genesis.toml")]
        seen = set()
        for path, genesis in files:
            file = self.write(endorsed(load(path), None))
            signers = self.verdict("receipt", file, genesis)["attested_by"]
            demands = [f"--signed-by={it['key']}" for it in signers]
            for demand in [*demands, "--signers=quorum"]:
                proven = self.verdict("receipt", file, genesis, demand)["proven"]
                self.assertTrue(proven or demand not in demands, path)
                seen.add(proven)
        self.assertEqual(seen, {True, False})

    def _verdict(self, file: object, *options: str) -> Any:
        return self.verdict("receipt", self.write(file), self.genesis, *options)
