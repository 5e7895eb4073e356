"""Seeded changes of each vector cause no crash, and get the same verdict as from `conclave`."""

import os
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

from support import DISCLOSURES, GENESIS, TOKENS, VECTORS, Case, load

_SEED = os.environ.get("SEED", "1")
_MUTATIONS = int(os.environ.get("MUTATIONS", "10"))


class Mutations(Case):
    def test_changed_receipts(self) -> None:
        for path in sorted(VECTORS.glob("*valid/*")):
            if path.name != "cut.json":
                self._try(path, "receipt", GENESIS)

    def test_changed_disclosures(self) -> None:
        for name in load(DISCLOSURES / "expected.json"):
            self._try(DISCLOSURES / name, "receipt", DISCLOSURES / "genesis.toml")
        for file in sorted((DISCLOSURES / "inputs").glob("true-*.json")):
            self._try(file, "receipt", file.with_name("genesis.toml"))

    def test_changed_tokens(self) -> None:
        for path in sorted(TOKENS.glob("*.json")):
            if path.name != "expected.json":
                self._try(path, "token", TOKENS / "genesis.toml", "--lock", "crane")

    def _try(self, path: Path, command: str, genesis: Path, *options: str) -> None:
        random = Random(f"{_SEED} {path.name}")
        for attempt in range(_MUTATIONS):
            file = load(path)
            parent, name = random.choice(list(_places(file)))
            if random.random() < 0.2:
                del parent[name]
            else:
                parent[name] = random.choice([None, *_replacements(parent[name], random)])
            with self.subTest(path.name, attempt=attempt, field=name):
                self.verdict(command, self.write(file), genesis, *options)


def _places(value: Any) -> Iterator[tuple[Any, Any]]:
    if isinstance(value, dict | list):
        for name in value if isinstance(value, dict) else range(len(value)):
            yield value, name
            yield from _places(value[name])


def _replacements(value: Any, random: Random) -> list[Any]:
    match value:
        case int():
            return [value + 1, value - 1, value + 2**32, value + 2**64, float(value), bool(value)]
        case str() if value:
            at = random.randrange(len(value))
            flipped = value[:at] + random.choice("0123456789abcdef") + value[at + 1 :]
            return [flipped, value.upper(), value + "00", value[:-2], value[:-1] + "2", " " + value]
        case list():
            return [[], {}, value[::-1], value + value[-1:]]
        case dict():
            return [{}, list(value.values()), value | {"note": 1}, dict(reversed(value.items()))]
        case _:
            return ["", 0]
