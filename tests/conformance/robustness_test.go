package conformance

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"conclave/conformance/cluster"
)

// revisionsBetweenFaults is the progress that the store must make before and after each fault.
const revisionsBetweenFaults = 100

// TestRobustness runs the traffic of etcd's robustness tests over faults. etcd's validator then checks that the calls
// were linearizable, and that watches and reads of the past agree with the requests in the ledger.
func TestRobustness(t *testing.T) {
	if cluster.Protocol() == "etcd" {
		t.Skip("the requests come from a ledger")
	}
	// The validator's search grows with each write whose outcome is unknown, so calls should outlast a view change.
	traffic.RequestTimeout = 10 * time.Second
	traffic.WatchTimeout = 2 * time.Second
	for name, load := range map[string]traffic.Traffic{"Etcd": traffic.EtcdPutDeleteLease, "Kubernetes": traffic.Kubernetes} {
		t.Run(name+"TrafficOverKills", func(t *testing.T) {
			store := cluster.Start(t)
			validateTraffic(t, store, load, func(progress func()) {
				for id, replica := range store.Replicas {
					replica.Kill()
					progress()
					store.StartReplica(id)
					progress()
				}
			})
		})
		if !cluster.ToleratesLies() {
			continue
		}
		for _, attack := range []string{"equivocate", "stale-reads", "false-events"} {
			t.Run(name+"TrafficBesideALiar-"+attack, func(t *testing.T) {
				validateTraffic(t, cluster.StartWithLiar(t, attack), load, func(progress func()) {
					for range 4 {
						progress()
					}
				})
			})
		}
	}
}

// validateTraffic runs a load through two gateways until the faults are over, and validates what the clients recorded.
func validateTraffic(t *testing.T, store *cluster.Cluster, load traffic.Traffic, faults func(progress func())) {
	ctx, log, gateways := t.Context(), zap.NewNop(), []string{store.URL(), store.URL()}
	ids, began := identity.NewIDProvider(), time.Now()
	callers, watchers := client.NewSet(ids, began), client.NewSet(ids, began)
	defer callers.Close()
	defer watchers.Close()
	require.NoError(t, traffic.CheckEmptyDatabaseAtStart(ctx, log, gateways, callers))
	observer, err := callers.NewClient(gateways)
	require.NoError(t, err)

	lastRevision, watched := make(chan int64, 1), make(chan error, 1)
	go func() {
		watched <- client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: log, Endpoints: gateways, MaxRevisionChan: lastRevision, ClientSet: watchers,
		})
	}()
	stop := startTraffic(t, load, gateways, callers)
	faults(func() { awaitProgress(t, observer) })
	stop()
	// The validator needs a last write that succeeds.
	last, err := observer.Put(ctx, "tombstone", "true")
	require.NoError(t, err)
	observer.Close()
	lastRevision <- last.Header.Revision
	select {
	case err := <-watched:
		require.NoError(t, err)
	case <-time.After(cluster.Deadline):
		t.Fatal("a watcher has not reached the last revision")
	}

	reports := slices.Concat(callers.Reports(), watchers.Reports())
	config := validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()}
	result := validate.ValidateAndReturnVisualize(log, config, reports, persistedRequests(t, store), cluster.Deadline)
	require.NoError(t, result.Error())
	// A check that was skipped has no error either.
	for _, check := range []validate.Result{result.Linearization.Result, result.Watch, result.Serializable} {
		require.Equal(t, validate.Success, check.Status)
	}
	describe(t, reports, time.Since(began))
}

// startTraffic starts calls, watches and compactions, and returns a function that ends them.
func startTraffic(t *testing.T, load traffic.Traffic, gateways []string, clients *client.ClientSet) (stop func()) {
	var running sync.WaitGroup
	ctx, finish, limiter := t.Context(), make(chan struct{}), rate.NewLimiter(200, 200)
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	require.NoError(t, traffic.SimulateKeyValueTraffic(ctx, &running, &traffic.KeyValueMedium, gateways, clients, load,
		traffic.RunTrafficLoopParam{
			QPSLimiter: limiter, IDs: clients.IdentityProvider(), LeaseIDStorage: identity.NewLeaseIDStorage(),
			NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(3), KeyStore: keys, Storage: objects, Finish: finish,
		}))
	require.NoError(t, traffic.SimulateWatchTraffic(ctx, &running, &traffic.WatchDefault, gateways, clients, load,
		traffic.RunWatchLoopParam{
			Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: finish, Logger: zap.NewNop(),
		}))
	require.NoError(t, traffic.SimulateCompactionTraffic(ctx, &running, &traffic.CompactionDefault, gateways, clients, load,
		traffic.RunCompactLoopParam{Period: time.Second, Finish: finish}))
	return func() {
		close(finish)
		running.Wait()
	}
}

func awaitProgress(t *testing.T, observer *client.RecordingClient) {
	var first int64
	cluster.Until(t, "the store to take writes", func() bool {
		response, err := observer.Get(t.Context(), "tombstone")
		if err != nil {
			return false
		}
		if first == 0 {
			first = response.Header.Revision
		}
		return response.Header.Revision >= first+revisionsBetweenFaults
	})
}

func describe(t *testing.T, reports []report.ClientReport, lasted time.Duration) {
	calls, watches := traffic.CalculateStats(reports, 0, lasted), traffic.CalculateWatchStats(reports, 0, lasted)
	t.Logf("%d calls succeeded and %d failed; %d watches got %d events", calls.Successes, calls.Failures, watches.Requests, watches.Events)
}
