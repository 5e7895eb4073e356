package conformance

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

// TestEtcdctl runs the system's etcdctl, which is 3.4 in Debian 12, and the pinned one.
func TestEtcdctl(t *testing.T) {
	cases := []struct {
		name string
		run  func(etcdctl)
	}{
		{"PutGetDel", etcdctl.putGetDel}, {"Txn", etcdctl.txn}, {"Watch", etcdctl.watch}, {"Lease", etcdctl.lease},
		{"Lock", etcdctl.lock}, {"Elect", etcdctl.elect}, {"Compaction", etcdctl.compaction}, {"Endpoint", etcdctl.endpoint},
	}
	for _, program := range []string{"etcdctl", cluster.Installed("bin/etcdctl")} {
		version := strings.Fields(succeeds(t, command(t, program, "version")))[2]
		for _, c := range cases {
			t.Run(c.name+"-"+version, func(t *testing.T) {
				t.Setenv("ETCDCTL_ENDPOINTS", cluster.Start(t).URL())
				t.Setenv("ETCDCTL_DIAL_TIMEOUT", "1m")
				t.Setenv("ETCDCTL_COMMAND_TIMEOUT", "1m")
				c.run(etcdctl{t, program})
			})
		}
	}
}

// etcdctl runs commands against a store that was empty at revision 1.
type etcdctl struct {
	*testing.T
	program string
}

func (e etcdctl) putGetDel() {
	e.expect("put a/1 one", "OK")
	e.expect("put a/2 two", "OK")
	e.expect("put a/1 uno --prev-kv", "OK a/1 one")
	e.expect("get a/ --prefix", "a/1 uno a/2 two")
	e.expect("get a/ --prefix --rev 2", "a/1 one")
	e.expect("get a/ --prefix --sort-by MODIFY --order DESCEND --limit 1 --keys-only", "a/1")
	e.expect("get a/2 --from-key --consistency s --print-value-only", "two")
	require.Contains(e, e.run("get a/1 -w json"), `"create_revision":2,"mod_revision":4,"version":2`)
	e.expect("del a/ --prefix --prev-kv", "2 a/1 uno a/2 two")
	e.expect("del a/1", "0")
}

func (e etcdctl) txn() {
	for _, expected := range []string{"SUCCESS OK", "FAILURE k first"} {
		txn := command(e.T, e.program, "txn")
		txn.Stdin = strings.NewReader("create(\"k\") = \"0\"\n\nput k first\n\nget k\n\n")
		require.Equal(e, expected, words(succeeds(e.T, txn)))
	}
}

func (e etcdctl) watch() {
	e.run("put w/1 past")
	watcher := e.spawn("watch w/ --prefix --rev 2 --prev-kv")
	prints(e.T, watcher, "past")
	e.run("put other key")
	e.run("put w/1 live")
	e.run("del w/1")
	e.run("put w/2 last")
	prints(e.T, watcher, "last")
	require.Equal(e, "PUT w/1 past PUT w/1 past w/1 live DELETE w/1 live w/1 PUT w/2 last", words(watcher.Output()))
}

func (e etcdctl) lease() {
	id := strings.Fields(e.run("lease grant 600"))[1]
	e.expect("put k v --lease "+id, "OK")
	e.expect("lease list", "found 1 leases "+id)
	require.Regexp(e, `granted with TTL\(600s\), remaining\([56]\d\ds\), attached keys\(\[k\]\)`, e.run("lease timetolive --keys "+id))
	require.Contains(e, e.run("lease keep-alive --once "+id), "keepalived with TTL")
	e.expect("lease revoke "+id, "lease "+id+" revoked")
	e.expect("get k", "")
	e.expect("lease timetolive "+id, "lease "+id+" already expired")
	e.fails("put k v --lease "+id, "requested lease not found")

	e.expect("put short v --lease "+strings.Fields(e.run("lease grant 5"))[1], "OK")
	prints(e.T, e.spawn("watch short --rev 2"), "DELETE")
}

func (e etcdctl) lock() {
	holder := e.spawn("lock l")
	prints(e.T, holder, "l/")
	waiter := e.spawn("lock l echo acquired")
	e.awaitKeys("l/", 2)
	require.NotContains(e, waiter.Output(), "acquired")
	holder.Interrupt()
	prints(e.T, waiter, "acquired")
	e.awaitKeys("l/", 0)
}

func (e etcdctl) elect() {
	first := e.spawn("elect e first")
	prints(e.T, first, "first")
	observer, second := e.spawn("elect --listen e"), e.spawn("elect e second")
	prints(e.T, observer, "first")
	e.awaitKeys("e/", 2)
	require.NotContains(e, second.Output(), "second")
	first.Interrupt()
	prints(e.T, second, "second")
	prints(e.T, observer, "second")
}

func (e etcdctl) compaction() {
	e.run("put k old")
	e.run("put k new")
	e.expect("compaction 3", "compacted revision 3")
	e.expect("get k --rev 3", "k new")
	e.fails("get k --rev 2", "required revision has been compacted")
	e.fails("watch k --rev 2", "required revision has been compacted")
	e.fails("compaction 3", "required revision has been compacted")
	e.fails("get k --rev 4", "required revision is a future revision")
}

func (e etcdctl) endpoint() {
	require.Contains(e, e.run("endpoint status -w json"), `"revision":1`)
	require.Contains(e, e.run("endpoint status -w table"), " 3.")
	require.Contains(e, e.run("endpoint health --cluster -w json"), `"health":true`)
	require.Contains(e, e.run("member list"), "started")
	e.expect("alarm list", "")
}

func (e etcdctl) run(line string) string {
	e.Helper()
	return words(succeeds(e.T, command(e.T, e.program, strings.Fields(line)...)))
}

func (e etcdctl) spawn(line string) *cluster.Process {
	return cluster.Spawn(e, e.program, strings.Fields(line)...)
}

func (e etcdctl) expect(line, output string) {
	e.Helper()
	require.Equal(e, output, e.run(line), line)
}

func (e etcdctl) fails(line, complaint string) {
	e.Helper()
	output, err := command(e.T, e.program, strings.Fields(line)...).CombinedOutput()
	require.Error(e, err, line)
	require.Contains(e, string(output), complaint, line)
}

func (e etcdctl) awaitKeys(prefix string, count int) {
	cluster.Until(e, "the keys under "+prefix, func() bool {
		return len(strings.Fields(e.run("get --prefix --keys-only "+prefix))) == count
	})
}
