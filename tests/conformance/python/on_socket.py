"""Writes and reads through a Unix socket, whose path gRPC sends as the authority. The argument is that path."""

import sys

import grpc
from aetcd import rpc

with grpc.insecure_channel(f"unix://{sys.argv[1]}") as channel:
    keys = rpc.KVStub(channel)
    keys.Put(rpc.PutRequest(key=b"ships/42", value=b"at sea"))
    print(keys.Range(rpc.RangeRequest(key=b"ships/42")).kvs[0].value.decode())
