"""The shared vectors, and both verifiers as commands."""

import io
import json
import os
import subprocess
import sys
import tempfile
import unittest
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any

from conclave_verify.cli import main

VECTORS = Path(__file__).resolve().parents[2] / "tests" / "vectors"
GENESIS = VECTORS / "genesis.toml"
TOKENS = VECTORS / "tokens"
DISCLOSURES = VECTORS / "disclosures"

_CONCLAVE = Path(os.environ.get("PROGRAMS", "")) / "conclave"
_COMPARES = bool(os.environ.get("PROGRAMS")) and _CONCLAVE.is_file()
if not _COMPARES:
    print(
        "skipped: the comparison with `conclave`, because PROGRAMS names no folder with it",
        file=sys.stderr,
    )


def load(path: Path) -> Any:
    """Read a JSON file."""
    return json.loads(path.read_bytes())


def run(*words: str | Path) -> tuple[int, Any, str]:
    """Run `conclave-verify`, and return its exit code, its JSON and its standard error."""
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as errors:
        code = main([str(it) for it in words])
    return code, json.loads(out.getvalue() or "null"), errors.getvalue()


class Case(unittest.TestCase):
    """A test with a scratch folder."""

    def setUp(self) -> None:
        """Make the folder."""
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def write(self, content: object, name: str = "file.json") -> Path:
        """Write bytes, or anything else as JSON."""
        path = self.folder / name
        path.write_bytes(content if isinstance(content, bytes) else json.dumps(content).encode())
        return path

    def verdict(self, command: str, file: Path, genesis: Path, *options: str | Path) -> Any:
        """Return the command's JSON, and require that `conclave` agrees if it is available."""
        words = (file, "--genesis", genesis, *options)
        code, ours, errors = run(command, *words)
        self.assertEqual(code, int("reason" in ours))
        self.assertTrue(code == 0 or errors.count("\n") == 1, errors)
        if _COMPARES:
            other = subprocess.run(
                [_CONCLAVE, command, "verify", *words, "-w", "json"],
                capture_output=True,
                timeout=60,
            )
            self.assertEqual(code, other.returncode, (errors, other.stderr))
            self.assert_same_facts(ours, json.loads(other.stdout))
        return ours

    def assert_same_facts(self, ours: Any, theirs: Any) -> None:
        """Compare all fields but those that `conclave` puts into its own words."""
        names = theirs.keys() - {"reason", "time", "compares", "succeeded", "results"}
        self.assertEqual({it: ours[it] for it in names}, {it: theirs[it] for it in names})

    def assert_released_facts(self, ours: Any, released: Any) -> None:
        """Compare with the output of release 0.5, whose signers have fewer fields."""
        for signer in ours.get("attested_by", ()):
            del signer["key"], signer["in_genesis"]
        self.assert_same_facts(ours, released)
