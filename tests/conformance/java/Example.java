import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.Lease;
import io.etcd.jetcd.election.LeaderResponse;
import io.etcd.jetcd.election.NoLeaderException;
import io.etcd.jetcd.election.NotLeaderException;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchEvent;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;

/** The manual's example for Java, and further checks. The argument is the gateway's URL. */
final class Example {
  public static void main(String[] args) throws Exception {
    example(args[0]);
    try (Client etcd = Client.builder().endpoints(args[0]).build()) {
      check(etcd.getKVClient(), etcd.getLeaseClient());
      checkLock(etcd);
      checkElection(etcd);
      assert etcd.getMaintenanceClient().statusMember(args[0]).get().getVersion().startsWith("3.");
    } catch (Exception | AssertionError failure) {
      failure.printStackTrace();
      System.exit(1);
    }
    // The client leaves threads behind that would keep the process alive.
    System.exit(0);
  }

  private static void example(String url) throws Exception {
    try (Client etcd = Client.builder().endpoints(url).build()) {
      var key = ByteSequence.from("ships/42", UTF_8);
      var leased = PutOption.builder().withLeaseId(etcd.getLeaseClient().grant(5).get().getID()).build();
      var put = etcd.getKVClient().put(key, ByteSequence.from("at sea", UTF_8), leased).get();
      var since = WatchOption.builder().withRevision(put.getHeader().getRevision()).build();
      var events = new LinkedBlockingQueue<WatchEvent>();
      etcd.getWatchClient().watch(key, since, response -> events.addAll(response.getEvents()));
      for (var event : List.of(events.take(), events.take())) {
        System.out.println(event.getEventType() + " " + event.getKeyValue().getKey());
      }
    }
  }

  private static void check(KV kv, Lease leases) throws Exception {
    var key = ByteSequence.from("k/1", UTF_8);
    long lease = leases.grant(600).get().getID();
    var absent = new Cmp(key, Cmp.Op.EQUAL, CmpTarget.version(0));
    var create = Op.put(key, key, PutOption.builder().withLeaseId(lease).build());
    var created = kv.txn().If(absent).Then(create).commit().get();
    assert created.isSucceeded();
    assert !kv.txn().If(absent).Then(create).commit().get().isSucceeded();

    assert leases.keepAliveOnce(lease).get().getTTL() > 500;
    var withKeys = LeaseOption.builder().withAttachedKeys().build();
    assert leases.timeToLive(lease, withKeys).get().getKeys().equals(List.of(key));
    leases.revoke(lease).get();
    assert kv.get(key).get().getCount() == 0;

    var past = GetOption.builder().withRevision(created.getHeader().getRevision()).build();
    assert kv.get(key, past).get().getKvs().get(0).getLease() == lease;
  }

  private static void checkLock(Client etcd) throws Exception {
    var locks = etcd.getLockClient();
    var held = locks.lock(bytes("lock"), grant(etcd)).get();
    long lease = grant(etcd);
    var second = locks.lock(bytes("lock"), lease);
    awaitKeys(etcd, "lock/", 2);
    var third = locks.lock(bytes("lock"), grant(etcd));
    awaitKeys(etcd, "lock/", 3);
    assert !second.isDone();

    locks.unlock(held.getKey()).get();
    assert etcd.getKVClient().get(second.get().getKey()).get().getKvs().get(0).getLease() == lease;
    assert !third.isDone();
    etcd.getLeaseClient().revoke(lease).get();
    locks.unlock(third.get().getKey()).get();
    awaitKeys(etcd, "lock/", 0);
  }

  private static void checkElection(Client etcd) throws Exception {
    var elections = etcd.getElectionClient();
    var name = bytes("election");
    assert failure(elections.leader(name)) instanceof NoLeaderException;
    var first = elections.campaign(name, grant(etcd), bytes("first")).get().getLeader();
    var observed = new LinkedBlockingQueue<String>();
    elections.observe(name, new Observer(observed));
    assert observed.take().equals("first");

    var second = elections.campaign(name, grant(etcd), bytes("second"));
    awaitKeys(etcd, "election/", 2);
    elections.proclaim(first, bytes("proclaimed")).get();
    assert observed.take().equals("proclaimed");
    assert !second.isDone();

    elections.resign(first).get();
    assert second.get().getLeader().getKey().equals(elections.leader(name).get().getKv().getKey());
    assert observed.take().equals("second");
    assert failure(elections.proclaim(first, bytes("late"))) instanceof NotLeaderException;
  }

  private record Observer(BlockingQueue<String> observed) implements Election.Listener {
    @Override
    public void onNext(LeaderResponse response) {
      observed.add(response.getKv().getValue().toString(UTF_8));
    }

    @Override
    public void onError(Throwable error) {
      observed.add(error.toString());
    }

    @Override
    public void onCompleted() {
      observed.add("the end of the stream");
    }
  }

  private static void awaitKeys(Client etcd, String prefix, long count) throws Exception {
    var all = GetOption.builder().isPrefix(true).build();
    while (etcd.getKVClient().get(bytes(prefix), all).get().getCount() != count) {
      Thread.yield();
    }
  }

  private static Throwable failure(Future<?> call) throws InterruptedException {
    try {
      throw new AssertionError("the call returned " + call.get());
    } catch (ExecutionException error) {
      return error.getCause();
    }
  }

  private static long grant(Client etcd) throws Exception {
    return etcd.getLeaseClient().grant(600).get().getID();
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
