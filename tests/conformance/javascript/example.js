// The manual's example for JavaScript, and further checks. The argument is the gateway's URL.
// @ts-check
import assert from "node:assert/strict";
import { once } from "node:events";
import { Etcd3, EtcdLockFailedError } from "etcd3";

const url = process.argv[2];

const etcd = new Etcd3({ hosts: url });
const watcher = await etcd.watch().prefix("ships/").create();
watcher.on("put", (entry) => console.log("PUT", entry.key.toString()));
const lease = etcd.lease(5, { autoKeepAlive: false });
await lease.put("ships/42").value("at sea");
const [entry] = await once(watcher, "delete");
console.log("DELETE", entry.key.toString());
await watcher.cancel();

await etcd.put("k/1").value("old");
const replace = () => etcd.if("k/1", "Value", "==", "old").then(etcd.put("k/1").value("new")).commit();
assert.equal((await replace()).succeeded, true);
assert.equal((await replace()).succeeded, false);

const kept = etcd.lease(600);
await kept.put("k/2").value("leased");
assert.ok(Number((await kept.keepaliveOnce()).TTL) > 500);
assert.deepEqual(await etcd.getAll().prefix("k/").strings(), { "k/1": "new", "k/2": "leased" });
await kept.revoke();
assert.equal(await etcd.getAll().prefix("k/").count(), 1);

const increment = () =>
  etcd.stm({ retries: 10 }).transact(async (tx) => tx.put("n").value(((await tx.get("n").number()) ?? 0) + 1));
await Promise.all([increment(), increment(), increment()]);
assert.equal(await etcd.get("n").number(), 3);

await etcd.lock("lock").do(() => assert.rejects(etcd.lock("lock").acquire(), EtcdLockFailedError));

const election = etcd.election("leader");
const first = await election.campaign("first").wait();
const second = election.campaign("second");
const observer = await election.observe();
assert.equal(observer.leader(), "first");
const [[leader]] = await Promise.all([once(observer, "change"), second.wait(), first.resign()]);
assert.equal(leader, "second");
await observer.cancel();
await second.resign();

etcd.close();
