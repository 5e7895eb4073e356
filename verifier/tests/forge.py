"""A cluster whose keys the tests hold, so that they reach the checks behind the signatures."""

from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from conclave_verify import Genesis
from conclave_verify.document import Node
from conclave_verify.encoding import number, sized
from conclave_verify.hashes import digest, hash_in
from conclave_verify.header import Header
from conclave_verify.members import Member, encode_members
from conclave_verify.reading import of_request
from conclave_verify.request import tag_of
from conclave_verify.signatures import Kind, prefix

_KEYS = [Ed25519PrivateKey.from_private_bytes(bytes([it]) * 32) for it in range(5)]
_PUBLIC = [it.public_key().public_bytes_raw() for it in _KEYS]
_CLIENT = 4
_OPENED = number(1, 4) + number(1)
_ZEROS = "00" * 32


class Forge:
    """Four replicas and a client that sign anything."""

    def __init__(self, name: str = "acme", host: str = "replica.invalid") -> None:
        """Write a genesis with this spelling of its names and hosts."""
        self.members = [
            {
                "id": it,
                "organization": name,
                "key": _PUBLIC[it].hex(),
                "address": f"{host}:010{it}",
                "client_address": f"{host}:20{it}",
            }
            for it in range(4)
        ]
        client = {"key": _PUBLIC[_CLIENT].hex(), "organization": name, "role": "writer"}
        self.toml = b"".join(
            [
                _section("cluster", {"name": name, "protocol": "tendermint"}),
                _section("limits", {"checkpoint_interval": 16}),
                _section("[organizations]", {"name": name}),
                _section("[clients]", client),
                *(_section("[replicas]", it) for it in reversed(self.members)),
            ]
        )
        self._genesis = Genesis.parse(self.toml)

    def receipt(
        self,
        *epochs: Any,
        operations: bytes | None = None,
        result: bytes = _OPENED,
        **fields: object,
    ) -> Any:
        """Sign the receipt of these operations or of a new session. Its header has these fields."""
        request = _PUBLIC[_CLIENT] + bytes(4 + 8 + 1 + 16)
        body: Any = {"open_session": {"opened": 0, "close": None, "nonce": "00" * 16}}
        asked, answered = ["open a session"], ["opened session 1"]
        if operations is not None:
            numbers = {"session": 1, "number": 1, "acknowledged": 0}
            body = {"submit": numbers | {"operations": operations.hex()}}
            request = _PUBLIC[_CLIENT] + number(1, 4) + b"".join(map(number, numbers.values()))
            request += sized(operations)
            asked, answered = of_request(operations, result)
        leaf = digest("merkle-leaf", digest("request", request), result)
        block = self._header(20, results_root=hash_in("merkle-root", number(1) + leaf).hex())
        if epochs:
            block |= {"epoch": 1, "next_epoch": 1, "membership": epochs[-1]["header"]["membership"]}
        block |= fields
        message = prefix(self._genesis.cluster, Kind.REQUEST) + request
        return {
            "format": f"conclave receipt, version {1 if tag_of(operations) is None else 2}",
            "reading": {"asked": asked, "answered": answered},
            "request": {"client": _PUBLIC[_CLIENT].hex(), "body": body},
            "signature": _KEYS[_CLIENT].sign(message).hex(),
            "result": result.hex(),
            "path": {"index": 0, "count": 1, "siblings": []},
            "block": block,
            "attestations": [
                {"replica": it, "signature": _vote(it, Kind.ATTESTATION, block)} for it in range(2)
            ],
            "epochs": epochs,
        }

    def change(self, members: list[Any], root: str = _ZEROS, **fields: object) -> Any:
        """Sign the end of epoch 0, whose header has these fields."""
        encoded = encode_members([Member.parse(Node(it)) for it in members])
        following = digest("membership-change", self._genesis.membership.digest, encoded)
        header = self._header(10, next_epoch=1, membership=following.hex()) | fields
        return certified(header, root) | {"members": members}

    def _header(self, height: int, **fields: object) -> dict[str, object]:
        return {
            "cluster": self._genesis.cluster.hex(),
            "membership": self._genesis.membership.digest.hex(),
            **dict.fromkeys(("height", "timestamp"), height),
            **dict.fromkeys(("epoch", "next_epoch"), 0),
            **dict.fromkeys(("parent", "batch", "results_root"), _ZEROS),
            **fields,
        }


def endorsed(file: Any, block: Any, *replicas: int) -> Any:
    """Wrap a file, with the attestations of a block by these replicas."""
    votes = [{"replica": it, "signature": _vote(it, Kind.ATTESTATION, block)} for it in replicas]
    format_ = "conclave endorsed receipt, version 1"
    return {"format": format_, "receipt": file, "attestations": votes}


def certified(header: Any, root: str = _ZEROS) -> Any:
    """Sign a checkpoint."""
    signed = {it: header[it] for it in ("epoch", "height")}
    signed |= {"header": Header.parse(Node(header)).hash.hex(), "state_root": root}
    signatures = [[it, _vote(it, Kind.CHECKPOINT, header, root)] for it in range(3)]
    return {"header": header, "certificate": {"checkpoint": signed, "signatures": signatures}}


def _vote(replica: int, kind: Kind, fields: Any, root: str = "") -> str:
    header = Header.parse(Node(fields))
    body = number(header.epoch) + number(header.height) + header.hash + bytes.fromhex(root)
    message = prefix(header.cluster, kind, header.epoch) + body + number(replica, 2)
    return _KEYS[replica].sign(message).hex()


def _section(name: str, fields: Any) -> bytes:
    return "".join([f"[{name}]\n", *(f"{key} = {it!r}\n" for key, it in fields.items())]).encode()
