"""Files whose signatures all verify."""

from forge import Forge, certified
from support import Case


class Forged(Case):
    def setUp(self) -> None:
        super().setUp()
        self.forge = Forge()
        self.members = [it | {"organization": "globex"} for it in self.forge.members]
        self.change = self.forge.change(self.members)

    def test_names_and_addresses_count_in_their_canonical_spelling(self) -> None:
        for name, host in [
            ("Cafe\u0301", "Replica.INVALID"),
            ("\u212b", "[2001:DB8:0:0:1:0:0:1]"),
            ("\u212b!", "[::ffff:c000:201]"),
            ("\u0958\u093f", "192.0.2.1"),
        ]:
            self.forge = Forge(name, host)
            self.assertTrue(self._is_proven(self.forge.receipt()), name)

    def test_a_result_has_to_decode(self) -> None:
        self.assertFalse(self._is_proven(self.forge.receipt(result=bytes(13))))

    def test_the_next_members_are_in_order_and_have_usable_keys(self) -> None:
        weak = [*self.members[:3], self.members[3] | {"key": "00" * 32}]
        self.assertTrue(self._is_proven(self.forge.receipt(self.change)))
        for members in [], self.members[::-1], self.members + self.members[3:], weak:
            self.assertFalse(self._is_proven(self.forge.receipt(self.forge.change(members))))

    def test_a_block_follows_the_last_change(self) -> None:
        receipt, change = self.forge.receipt, self.forge.change
        for file in [
            receipt(change(self.members, height=0)),
            receipt(change(self.members, next_epoch=0)),
            receipt(self.change, height=10),
            receipt(self.change, timestamp=9),
            receipt(self.change, epoch=0),
            receipt(self.change, next_epoch=3),
            receipt(self.change, membership="00" * 32),
        ]:
            self.assertFalse(self._is_proven(file), file)

    def test_a_checkpoint_has_to_fit_the_attested_block(self) -> None:
        file = self.forge.receipt()
        file |= {"format": "conclave receipt, version 3", "headers": [], "rows": {}}
        for height, fits in (5, True), (19, False), (20, True), (2**62, True), (2**62 + 1, False):
            file["checkpoint"] = certified(file["block"] | {"height": height})
            self.assertEqual(self._is_proven(file), fits, height)

    def test_a_pin_exposes_a_second_history(self) -> None:
        receipt = self.forge.receipt
        pin = receipt(self.change)
        for file, agrees in [
            (receipt(height=5, timestamp=5), True),
            (receipt(self.change, height=30), True),
            (receipt(height=5, timestamp=11), False),
            (receipt(height=30, epoch=2, next_epoch=2), False),
            (receipt(self.change, timestamp=21), False),
            (receipt(self.change, height=21), False),
            (receipt(self.change, height=15, epoch=2, next_epoch=2), False),
            (receipt(self.forge.change(self.members, root="11" * 32)), False),
        ]:
            self.assertTrue(self._is_proven(file))
            for one, other in (file, pin), (pin, file):
                option = f"--pin={self.write(other, 'pin.json')}"
                self.assertEqual(self._is_proven(one, option), agrees, file)

    def _is_proven(self, file: object, *options: str) -> bool:
        genesis = self.write(self.forge.toml, "genesis.toml")
        return bool(self.verdict("receipt", self.write(file), genesis, *options)["proven"])
