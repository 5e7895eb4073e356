"""The words in a file are proven too, and no field calls a refused request executed."""

import json
from collections.abc import Iterator
from itertools import cycle
from typing import Any

from conclave_verify import Genesis, ProvenRequest, verify_receipt
from conclave_verify.account import ANSWERS, REQUESTS
from conclave_verify.encoding import listed, number, sized
from forge import Forge
from samples import other_results, tagged
from support import DISCLOSURES, GENESIS, TOKENS, VECTORS, Case, load

_CALL = b"\xff" * 8 + b"\6"
_TEXTS = ["", "'\"\\", "\0\t\n\r\x1b\x7f", "\u00e9\u202e\U0001f600", "k" * 80, "\u00e9'" * 600]


class Readings(Case):
    def setUp(self) -> None:
        super().setUp()
        self.forge = Forge()
        self.genesis = self.write(self.forge.toml, "genesis.toml")

    def test_a_changed_word_is_refused_in_every_kind_of_file(self) -> None:
        files = [(it, GENESIS) for it in VECTORS.glob("valid/*")]
        for folder in DISCLOSURES, DISCLOSURES / "inputs", TOKENS:
            files += [(it, folder / "genesis.toml") for it in folder.glob("*.json")]
        for path, genesis in sorted(files):
            file = load(path)
            is_token = path.parent == TOKENS
            command, *options = ("token", "--lock", "crane") if is_token else ("receipt",)
            for lines in _readings(file):
                lines[-1] += "9"
                with self.subTest(path.name, line=lines[-1]):
                    verdict = self.verdict(command, self.write(file), genesis, *options)
                    self.assertIn("reason", verdict)
                lines[-1] = lines[-1][:-1]

    def test_each_variant_has_the_words_that_conclave_derives(self) -> None:
        for tag, kind in REQUESTS.items():
            requests = list(tagged({tag: kind}))
            # A vote on leases gets the reply of a store call.
            own = {it: ANSWERS[it] for it in (None, tag if tag in ANSWERS else 3)}
            results = [number(0, 4) + sized(it) for it in tagged(own)] + other_results()
            for operations, result in zip(requests, cycle(results)):
                self._proven(operations, result)
            for result in results:
                self._proven(requests[0], result)

    def test_texts_are_escaped_and_cut_as_conclave_does(self) -> None:
        for text in map(sized, _TEXTS):
            writes = listed([text + b"\1" + number(1) + text] * 40)
            for reply in number(0, 4), number(1, 4) + number(0, 4):
                answer = _CALL + writes + reply + text
                self._proven(_CALL + number(0, 4) + text + text, number(0, 4) + sized(answer))
            deploy = number(1, 4) + number(7, 4) + text + number(1, 4) + text + text
            without = listed([number(1, 2), number(2, 2)])
            self._proven(b"\xff" * 8 + b"\1" + deploy + without + text, other_results()[0])

    def test_a_store_call_or_a_vote_beyond_its_limit_has_no_words_of_its_own(self) -> None:
        delete = number(2, 4) + sized("k") + b"\0\0"
        for count in 16_384, 16_385:
            txn = number(1, 4) + number(3, 4) + listed([]) + listed([delete] * count) + listed([])
            self._proven(b"\xff" * 8 + b"\3" + txn, other_results()[0])
        for count in 1024, 1025:
            vote = bytes(32) + listed([number(1) + number(1) + number(0, 4)] * count)
            self._proven(b"\xff" * 8 + b"\5" + vote, other_results()[0])

    def test_only_a_visible_character_may_stand_for_its_number(self) -> None:
        for value, line, holds in [
            ("\u00e9", "\u00e9", True),
            ("\u00e9", "\u00e8", False),
            ("\u202e", "\u202e", False),
            (r"\u{e9}", "\\\u00e9", False),
        ]:
            get = listed([]) + listed([number(1, 4) + sized(value)]) + listed([])
            file = self.forge.receipt(operations=get)
            file["reading"]["asked"] = [f'get "{line}"']
            self.assertEqual(
                self.verdict("receipt", self.write(file), self.genesis)["proven"], holds
            )

    def test_no_field_calls_a_refused_or_repeated_call_executed(self) -> None:
        call = _CALL + number(0, 4) + sized("bank") + sized("1")
        for failure, outcome in [
            (number(0, 4) + sized("no funds"), "refused"),
            (number(9, 4) + number(5) + number(0, 4), "repeated"),
        ]:
            result = number(0, 4) + sized(_CALL + listed([]) + number(1, 4) + failure)
            facts = self._proven(call, result)
            self.assertEqual(facts["outcome"], outcome)
            self.assertNotIn("executed", json.dumps(facts))
            file = json.dumps(self.forge.receipt(operations=call, result=result)).encode()
            proven = verify_receipt(file, Genesis.parse(self.forge.toml))
            assert isinstance(proven, ProvenRequest)
            self.assertEqual(proven.request.outcome.kind, outcome)

    def _proven(self, operations: bytes, result: bytes) -> Any:
        file = self.forge.receipt(operations=operations, result=result)
        with self.subTest(str(file["reading"])[:400]):
            facts = self.verdict("receipt", self.write(file), self.genesis)
            self.assertTrue(facts["proven"], facts)
            return facts


def _readings(value: Any) -> Iterator[list[str]]:
    if isinstance(value, dict):
        for name, part in value.items():
            yield from filter(None, part.values()) if name == "reading" else _readings(part)
