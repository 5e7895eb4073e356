"""Cases for etcd3gw, which speaks etcd's JSON. The arguments are a case and the gateway's URL."""

import sys
from urllib.parse import urlsplit

from etcd3gw.client import Etcd3Client


def kv(etcd: Etcd3Client) -> None:
    assert etcd.put("k/1", b"\x00\xff")
    assert etcd.put("k/2", "two")
    assert etcd.get("k/1") == [b"\x00\xff"]
    listed = etcd.get_prefix("k/", sort_order="descend", sort_target="key")
    assert [entry["key"] for _, entry in listed] == [b"k/2", b"k/1"]
    assert etcd.delete("k/1")
    assert not etcd.delete("k/1")
    assert etcd.delete_prefix("k/")
    assert etcd.get("k/2") == []


def txn(etcd: Etcd3Client) -> None:
    assert etcd.create("t", "first")
    assert not etcd.create("t", "second")
    assert etcd.replace("t", "first", "third")
    assert not etcd.replace("t", "first", "fourth")
    assert etcd.get("t") == [b"third"]


def lease(etcd: Etcd3Client) -> None:
    granted = etcd.lease(600)
    etcd.put("leased", "value", lease=granted)
    assert granted.ttl() > 500
    assert granted.refresh() > 500
    assert granted.keys() == [b"leased"]
    assert granted.revoke()
    assert etcd.get("leased") == []
    assert granted.refresh() == -1


def lock(etcd: Etcd3Client) -> None:
    holder, rival = etcd.lock("l", ttl=600), etcd.lock("l", ttl=600)
    assert holder.acquire()
    assert not rival.acquire()
    assert holder.is_acquired()
    assert holder.refresh() > 500
    assert holder.release()
    assert rival.acquire()
    assert not holder.is_acquired()


def watch(etcd: Etcd3Client) -> None:
    etcd.put("w/1", "past")
    events, cancel = etcd.watch_prefix("w/", start_revision=1)
    assert next(events)["kv"]["value"] == b"past"
    etcd.put("other", "key")
    # The client takes each HTTP chunk for one response, however large it is.
    etcd.put("w/2", b"live" * 50_000)
    assert next(events)["kv"]["value"] == b"live" * 50_000
    etcd.delete("w/1")
    deleted = next(events)
    assert (deleted["type"], deleted["kv"]["key"]) == ("DELETE", b"w/1")
    cancel()


def members(etcd: Etcd3Client) -> None:
    assert [member["clientURLs"] for member in etcd.members()] == [[url.geturl()]]


def status(etcd: Etcd3Client) -> None:
    reported = etcd.status()
    assert reported["version"].startswith("3.")
    assert reported["leader"] == etcd.members()[0]["ID"]


url = urlsplit(sys.argv[2])
assert url.hostname and url.port
cases = {case.__name__: case for case in (kv, txn, lease, lock, watch, members, status)}
cases[sys.argv[1]](Etcd3Client(url.hostname, url.port))
