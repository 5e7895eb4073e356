"""Other spellings of a file, and files that are malformed."""

from unittest.mock import patch

from support import GENESIS, TOKENS, VECTORS, Case, load, run

_PATH = VECTORS / "valid/attested.json"
_TEXT = _PATH.read_text(encoding="utf-8")


class Input(Case):
    def test_utf16_a_byte_order_mark_and_escapes_are_accepted(self) -> None:
        text = "\ufeff" + _TEXT.replace('"format"', '"\\u0066ormat"')
        for encoding in "utf-8", "utf-16-le", "utf-16-be":
            self.assertTrue(self._is_proven(text.encode(encoding)), encoding)
            self.assertEqual(self._is_proven(_TEXT.encode(encoding)), encoding == "utf-8", encoding)

    def test_a_number_has_one_spelling_and_a_field_occurs_once(self) -> None:
        for index in "-0", "0.0", "0e0", "00", "false", '"0"', "NaN", "9" * 5000, '0, "index": 0':
            text = _TEXT.replace('"index": 0', f'"index": {index}')
            self.assertFalse(self._is_proven(text.encode()), index)

    def test_malformed_files_are_refused_in_one_line(self) -> None:
        for data in [
            b"",
            b"null",
            b"\xff",
            b"\xff\xfe{",
            b"[" * 100_000,
            b"[" + b"0," * 2**21 + b"0]",
            b'{"format": "\\n"}',
            _TEXT.encode() + b"{}",
            _TEXT.encode().ljust((64 << 20) + 1),
            _TEXT.encode("utf-32"),
            _TEXT.replace("executed", "\\ud800").encode(),
            _TEXT.replace('"epochs"', '"bundle": null, "epochs"').encode(),
            _TEXT.replace('"epochs"', '"epochs": [], "epochs"').encode(),
        ]:
            with self.subTest(data[:20]):
                self.assertFalse(self._is_proven(data))

    def test_a_whole_response_and_rounded_numbers_are_named(self) -> None:
        rounded = load(_PATH)
        rounded["request"]["body"]["submit"].update(number=2**62, acknowledged=2**62)
        for file, words in ({"receipt": load(_PATH)}, "whole response"), (rounded, "were rounded"):
            self.assertIn(words, self.verdict("receipt", self.write(file), GENESIS)["reason"])

    def test_the_version_has_to_fit_the_request(self) -> None:
        for own, other in (1, 2), (2, 1), (2, 3), (1, 4):
            file = load(VECTORS / f"valid/version-{own}.json")
            self.assertFalse(
                self._is_proven(file | {"format": f"conclave receipt, version {other}"})
            )

    def test_created_may_be_null_or_repeat_held(self) -> None:
        file = load(TOKENS / "signed.json")
        for change in {"created": None}, {"created": file["held"]}:
            self.assertTrue(
                self.verdict("receipt", self.write(file | change), TOKENS / "genesis.toml")[
                    "proven"
                ]
            )

    def test_false_words_never_reach_the_output(self) -> None:
        file = self.write(_TEXT.replace("9:00", "8:00").encode())
        code, facts, errors = run("receipt", file, "--genesis", GENESIS)
        self.assertEqual((code, facts["proven"]), (1, False))
        self.assertNotIn("8:00", str(facts))
        self.assertIn("`reading.asked`", errors)
        put = {"operation": "put", "key": "shop/opens", "value": "9:00"}
        self.assertEqual(self.verdict("receipt", _PATH, GENESIS)["asked"]["then"], [put])

    def test_the_age_is_bounded_in_both_directions(self) -> None:
        then_ms = load(_PATH)["block"]["timestamp"]
        for age_ms, code in (5000, 0), (5001, 1), (-10_000, 0), (-10_001, 1):
            with patch("time.time_ns", return_value=(then_ms + age_ms) * 1_000_000):
                self.assertEqual(
                    run("receipt", _PATH, "--genesis", GENESIS, "--max-age=5s")[0], code
                )

    def test_an_unusable_genesis_has_its_own_exit_code(self) -> None:
        raft = self.write(GENESIS.read_bytes().replace(b"pbft", b"raft"))
        for genesis in raft, _PATH, self.folder, self.folder / "missing":
            code, _, errors = run("receipt", _PATH, "--genesis", genesis)
            self.assertEqual((code, errors.count("\n")), (3, 1), errors)

    def test_a_genesis_may_reach_its_limits_and_not_exceed_them(self) -> None:
        genesis = GENESIS.read_bytes()
        lines = 500_000 - genesis.count(b"\n")
        for rest, words in [
            (b"#" * ((16 << 20) - len(genesis)), ""),
            (b"#" * ((16 << 20) - len(genesis) + 1), "larger than 16 MiB"),
            (b"#'.,\n" * lines, ""),
            (b"\n" * (lines + 1), "more than 500000 lines"),
            (b"x = ['''#''', " + b"1," * 200_000 + b"]", "more than 400000 keys"),
            (b'x = { "#\\"".' + b"a." * 100 + b"a = 1 }", "more than 100 dots"),
        ]:
            code, _, errors = run("receipt", _PATH, "--genesis", self.write(genesis + rest))
            self.assertEqual(code, 3 if words else 0, errors)
            self.assertIn(words, errors)

    def _is_proven(self, content: object) -> bool:
        return bool(self.verdict("receipt", self.write(content), GENESIS)["proven"])
