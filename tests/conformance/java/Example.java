import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.Lease;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchEvent;
import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;

/** The manual's example for Java, and further checks. The argument is the gateway's URL. */
final class Example {
  public static void main(String[] args) throws Exception {
    example(args[0]);
    try (Client etcd = Client.builder().endpoints(args[0]).build()) {
      check(etcd.getKVClient(), etcd.getLeaseClient());
      assert etcd.getMaintenanceClient().statusMember(args[0]).get().getVersion().startsWith("3.");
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
}
