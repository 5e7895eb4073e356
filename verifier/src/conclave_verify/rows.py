"""What the rows of a receipt prove (formats.md, "Receipts of version 3")."""

from .document import Node
from .encoding import Reader
from .epochs import Checkpoint
from .errors import NotProvenError, require
from .facts import Application
from .header import Header
from .request import Request, Tag, tag_of
from .trie import proven_row


class Rows:
    """The field `rows`. Each method derives its row's key, so no other row can take its place."""

    def __init__(self, rows: Node, checkpoint: Checkpoint) -> None:
        """Take the rows of a verified checkpoint."""
        self._rows = rows.fields("client", "former_client", "deployed", "anchor", "lowest_anchor")
        self._checkpoint = checkpoint
        self.anchors = [name for name in ("anchor", "lowest_anchor") if name in rows]

    def check_top(self, top: Header) -> None:
        """Check that a header is that of the checkpoint, or is anchored in its state."""
        reason = "its headers lead neither to an anchor nor to its checkpoint"
        if not self.anchors:
            require(top == self._checkpoint.header, reason)
            return
        signed = self._checkpoint.header
        require(len(self.anchors) == 1 and (top == signed or top.can_precede(signed)), reason)
        name = self.anchors[0]
        key = b"a" + top.height.to_bytes(8, "big") if name == "anchor" else b"a"
        require(self._value(name, "coordination", key)[8:] == top.hash, reason)

    def organization(self, request: Request) -> str | None:
        """Return the client's organization, if a row proves it."""
        organization = None
        if "former_client" in self._rows:
            row = self._registry("former_client", b"former-client/" + request.client, request)
            organization = row.decode(errors="replace")
        if "client" in self._rows:
            row = self._registry("client", b"client/" + request.client, request)
            client = Reader(row, "the client's row")
            _key, organization = client.take(32), client.text()
            _role, _prefix = client.variant("admin", "writer", "reader"), client.sized()
            client.end()
        return organization

    def application(self, request: Request, block: Header) -> Application | None:
        """Return the version on which a call ran, if a row proves it."""
        if "deployed" not in self._rows:
            return None
        require(
            self._checkpoint.header.height >= block.height,
            "it takes the application's version from a state before the call",
        )
        call = Tag.APPLICATION.reader(request.operations, "the application's call")
        kind, name, _ = call.variant("call", "query"), call.text(), call.text()
        call.end()
        if kind == "call":
            name, _, _idempotency_key = name.partition("#")
        row = self._registry("deployed", b"deployed/" + name.encode(), request)
        runs, latest = Reader(row, "the application's row"), None
        for _ in range(runs.number()):
            run = Application(runs.number(4), runs.optional(lambda it: it.take(32)))
            position, succeeded = (runs.number(), runs.number(4)), runs.flag()
            _is_module, _voters, _reason = runs.flag(), runs.listed(Reader.text), runs.text()
            if succeeded and position < (block.height, request.index):
                latest = run
        runs.end()
        return latest

    def _registry(self, name: str, key: bytes, request: Request) -> bytes:
        require(
            request.outcome.answer is not None
            and tag_of(request.outcome.answer) not in (Tag.GOVERNANCE, Tag.EXTENDED_GOVERNANCE)
            and request.tag not in (Tag.GOVERNANCE, Tag.EXPIRY_VOTE),
            f"the row `{name}` does not belong to its request",
        )
        return self._value(name, "registry", key)

    def _value(self, name: str, table: str, key: bytes) -> bytes:
        value = proven_row(self._rows[name], table, key, self._checkpoint.state_root)
        if value is None:
            raise NotProvenError(f"the row `{name}` does not exist")
        return value
