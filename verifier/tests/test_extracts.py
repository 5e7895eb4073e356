"""Extracts and their sheets."""

import os
import random

from support import VECTORS, Case, load, run

EXTRACTS = VECTORS / "extracts"
GENESIS = EXTRACTS / "genesis.toml"


class Extracts(Case):
    def test_each_vector_gives_the_facts_and_the_sheet_of_conclave(self) -> None:
        expected, out = load(EXTRACTS / "expected.json"), self.folder / "sheet.csv"
        self.assertGreater(len(expected), 5)
        for name, facts in expected.items():
            with self.subTest(name):
                file = EXTRACTS / name
                self.assertEqual(self.verdict("receipt", file, GENESIS), facts)
                self.assertEqual(run("receipt", file, "--genesis", GENESIS, "--out", out)[0], 0)
                self.assertEqual(out.read_bytes(), file.with_suffix(".csv").read_bytes())

    def test_a_changed_or_cut_file_is_refused_and_leaves_no_sheet(self) -> None:
        chance, out = random.Random(os.environ.get("SEED", "1")), self.folder / "sheet.csv"
        for name in "bid.extract", "rotated.extract":
            whole = (EXTRACTS / name).read_bytes()
            for _ in range(int(os.environ.get("MUTATIONS", "20"))):
                at = chance.randrange(20, len(whole))
                flipped = whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]
                for changed in flipped, whole[:at], whole + whole[at:]:
                    file = self.write(changed)
                    self.assertFalse(self.verdict("receipt", file, GENESIS)["proven"], (name, at))
                    run("receipt", file, "--genesis", GENESIS, "--out", out)
                    self.assertFalse(out.exists())

    def test_demands_and_pins_hold_as_for_receipts(self) -> None:
        early, late = EXTRACTS / "early.json", EXTRACTS / "late.json"
        for name, options, expected in [
            ("rows.extract", ["--signers", "quorum"], False),
            ("period.extract", ["--signers", "quorum", "--signed-by", "umbrella"], True),
            ("rotated.extract", ["--signed-by", "umbrella"], False),
            ("rows.extract", ["--max-age", "1ms"], False),
            ("rows.extract", ["--pin", str(early)], True),
            ("rows.extract", ["--pin", str(late)], False),
            ("rotated.extract", ["--pin", str(early), "--pin", str(late)], True),
        ]:
            found = self.verdict("receipt", EXTRACTS / name, GENESIS, *options)
            self.assertEqual(found["proven"], expected, (name, options))
        other = self.verdict("receipt", EXTRACTS / "rows.extract", VECTORS / "genesis.toml")
        self.assertIn("another cluster", other["reason"])
