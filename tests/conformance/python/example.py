"""The manual's example for Python, and further checks. The argument is the gateway's URL."""

import asyncio
import sys
from urllib.parse import urlsplit

import aetcd


async def example(host: str, port: int) -> None:
    async with aetcd.Client(host, port) as etcd:
        events = await etcd.watch_prefix(b"ships/")
        lease = await etcd.lease(5)
        await etcd.put(b"ships/42", b"at sea", lease=lease)
        async for event in events:
            print(event.kind, event.kv.key.decode())
            if event.kind == aetcd.EventKind.DELETE:
                break


async def check(host: str, port: int) -> None:
    async with aetcd.Client(host, port) as etcd:
        await etcd.put(b"k/1", b"\x00\xff")
        assert await etcd.replace(b"k/1", b"\x00\xff", b"new")
        assert not await etcd.replace(b"k/1", b"\x00\xff", b"newer")

        lease = await etcd.lease(600)
        await etcd.put(b"k/2", b"leased", lease=lease)
        assert (await lease.refresh()).TTL > 500
        assert await lease.keys() == [b"k/2"]
        listed = await etcd.get_prefix(b"k/", sort_order="descend")
        assert [entry.value for entry in listed] == [b"leased", b"new"]
        await lease.revoke()
        assert (await etcd.delete_prefix(b"k/")).deleted == 1

        async with etcd.lock(b"lock") as lock:
            assert await lock.is_acquired()
            assert not await etcd.lock(b"lock").acquire(timeout=1)
        assert await etcd.lock(b"lock").acquire()

        assert (await etcd.status()).version.startswith("3.")


url = urlsplit(sys.argv[1])
assert url.hostname and url.port
asyncio.run(example(url.hostname, url.port))
asyncio.run(check(url.hostname, url.port))
