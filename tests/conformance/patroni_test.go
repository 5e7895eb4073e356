package conformance

import (
	"crypto/rand"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

// databasePassword keeps the other users of this machine out of PostgreSQL and Patroni.
var databasePassword = rand.Text()

// TestPatroni runs two PostgreSQL servers, each with its own Patroni and gateway. Each case builds on the one before.
func TestPatroni(t *testing.T) {
	store := cluster.Start(t)
	a, b := newDatabase(t, "a", store.URL()), newDatabase(t, "b", store.URL())
	step := func(name string, run func(*testing.T)) {
		if !t.Run(name, run) {
			t.FailNow()
		}
	}

	step("AStandbyFollowsThePrimary", func(t *testing.T) {
		a.start()
		a.awaitPrimary(t)
		succeeds(t, a.psql(t, "create table ships as select 1 as id"))
		b.start()
		b.awaitStandby(t, "1")
	})
	step("TheStandbyReplacesAKilledPrimary", func(t *testing.T) {
		a.patroni.Kill()
		b.awaitPrimary(t)
		require.Error(t, a.psql(t, "select 1").Run(), "PostgreSQL has outlived its Patroni")
		succeeds(t, b.psql(t, "insert into ships values (2)"))
	})
	step("TheOldPrimaryReturnsAsAStandby", func(t *testing.T) {
		a.start()
		a.awaitStandby(t, "1 2")
	})
	step("ASwitchoverKeepsAllRows", func(t *testing.T) {
		t.Log(a.patronictl(t, "switchover", "--leader", "b", "--candidate", "a", "--force"))
		a.awaitPrimary(t)
		succeeds(t, a.psql(t, "insert into ships values (3)"))
		b.awaitStandby(t, "1 2 3")
	})
}

// database is a PostgreSQL server under Patroni. It runs until the suite ends.
type database struct {
	suite               *testing.T
	configuration       string
	address, apiAddress string
	patroni             *cluster.Process
}

func newDatabase(t *testing.T, name, gateway string) *database {
	directory := t.TempDir()
	d := &database{suite: t, configuration: filepath.Join(directory, "patroni.yml"), address: freeAddress(t), apiAddress: freeAddress(t)}
	own := strings.NewReplacer("$NAME", name, "$DIRECTORY", directory, "$ADDRESS", d.address, "$API_ADDRESS", d.apiAddress,
		"$PASSWORD", databasePassword, "$PROGRAMS", cluster.Installed("postgresql")).Replace(read(t, "patroni/patroni.yml"))
	write(t, d.configuration, own+atGateway(t, manualBlock(t, "etcd.md", "Patroni", "yaml"), gateway))
	return d
}

// start runs Patroni in namespaces of its own. There it is not root, which PostgreSQL refuses, and PostgreSQL dies with it
// as on a machine that loses power.
func (d *database) start() {
	d.patroni = cluster.Spawn(d.suite, "unshare", "--map-user=65534", "--map-group=65534", "--pid", "--ipc", "--mount-proc",
		"--kill-child", cluster.Installed("patroni/bin/patroni"), d.configuration)
}

func (d *database) awaitPrimary(t *testing.T) {
	d.awaitStatus(t, "patroni", `"role": "primary"`)
	d.awaitRows(t, "select pg_is_in_recovery()", "f")
}

// awaitStandby waits until the store lists a standby that streams, and this server is one with these rows.
func (d *database) awaitStandby(t *testing.T, rows string) {
	d.awaitStatus(t, "cluster", `"state": "streaming"`)
	d.awaitRows(t, "select id from ships where pg_is_in_recovery() order by id", rows)
}

func (d *database) awaitStatus(t *testing.T, route, text string) {
	d.patroni.Await(t, text, func() bool { return strings.Contains(cluster.Get("http://"+d.apiAddress+"/"+route), text) })
}

func (d *database) awaitRows(t *testing.T, query, rows string) {
	d.patroni.Await(t, fmt.Sprintf("the rows %q of %q", rows, query), func() bool {
		output, _ := d.psql(t, query).Output()
		return words(string(output)) == rows
	})
}

func (d *database) psql(t *testing.T, query string) *exec.Cmd {
	return command(t, cluster.Installed("postgresql/psql"), "-XAtc", query, "postgresql://postgres:"+databasePassword+"@"+d.address)
}

func (d *database) patronictl(t *testing.T, args ...string) string {
	return succeeds(t, command(t, cluster.Installed("patroni/bin/patronictl"), append([]string{"-c", d.configuration}, args...)...))
}

// freeAddress returns an address for a server that cannot choose its own port.
func freeAddress(t *testing.T) string {
	listener, err := net.Listen("tcp", cluster.Host()+":0")
	require.NoError(t, err)
	defer listener.Close()
	return listener.Addr().String()
}
