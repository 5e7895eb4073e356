package conformance

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"conclave/conformance/cluster"
)

// TestMigration moves the keys of a real etcd by the commands of the manual.
func TestMigration(t *testing.T) {
	store := cluster.Start(t)
	source, target := cluster.StartEtcd(t), store.URL()
	t.Setenv("ETCD", source)
	t.Setenv("GATEWAY", target)
	t.Setenv("CONCLAVE_HOME", store.Client())
	t.Setenv("PATH", os.Getenv("CONFORMANCE_PROGRAMS")+":"+os.Getenv("PATH"))
	lasting := fillEtcd(t, source)
	migrate := func(t *testing.T) (string, error) {
		shell := command(t, "bash", "-euo", "pipefail", "-c", manualBlock(t, "etcd.md", "Move from etcd", "sh"))
		shell.Dir = t.TempDir()
		output, err := shell.CombinedOutput()
		return string(output), err
	}

	t.Run("ExactlyTheKeysWithoutALeaseArrive", func(t *testing.T) {
		output, err := migrate(t)
		require.NoError(t, err, output)
		all, err := etcdClient(t, target).Get(t.Context(), "", clientv3.WithPrefix())
		require.NoError(t, err)
		arrived := map[string]string{}
		for _, entry := range all.Kvs {
			arrived[string(entry.Key)] = string(entry.Value)
		}
		require.Equal(t, lasting, arrived)
	})
	t.Run("TheComparisonFindsADifference", func(t *testing.T) {
		store.Conclave("put", "/extra", "key")
		output, err := migrate(t)
		require.Error(t, err)
		require.Contains(t, output, "differ")
	})
}

// fillEtcd writes keys of all kinds, and returns those that have no lease.
func fillEtcd(t *testing.T, url string) map[string]string {
	lasting := map[string]string{"\x00\xff": "\xfe\x00\n", "/empty": "", "/größe": `{"tons": 1.10}`, "/large": strings.Repeat("x", 1<<20)}
	for id := range 1000 {
		lasting[fmt.Sprint("/ships/", id)] = fmt.Sprint(id)
	}
	etcd := etcdClient(t, url)
	for key, value := range lasting {
		_, err := etcd.Put(t.Context(), key, value)
		require.NoError(t, err)
	}
	lease, err := etcd.Grant(t.Context(), 3600)
	require.NoError(t, err)
	_, err = etcd.Put(t.Context(), "/leader", "a", clientv3.WithLease(lease.ID))
	require.NoError(t, err)
	return lasting
}

func etcdClient(t *testing.T, url string) *clientv3.Client {
	client, err := clientv3.NewFromURL(url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}
