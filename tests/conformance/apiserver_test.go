package conformance

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

// TestApiserver runs a real kube-apiserver, whose Secrets are sealed. With PBFT, the first primary proposes two batches for each slot.
func TestApiserver(t *testing.T) {
	store := cluster.StartWithLiar(t, "equivocate")
	if cluster.Protocol() != "etcd" {
		store.Seal("/registry/secrets/")
	}
	connection := startApiserver(t, store.URL())
	program := cluster.Installed("bin/kubectl")
	kubectl := func(t *testing.T, args ...string) string {
		return succeeds(t, command(t, program, slices.Concat(connection, args)...))
	}

	t.Run("KubectlWritesAndWatchesAConfigMap", func(t *testing.T) {
		kubectl(t, "create", "configmap", "ship", "--from-literal", "state=sailing")
		watcher := cluster.Spawn(t, program, slices.Concat(connection, []string{"get", "configmaps", "--watch",
			"--output-watch-events", "-o", `jsonpath={.type} {.object.data.state}{"\n"}`})...)
		prints(t, watcher, "ADDED sailing")
		kubectl(t, "patch", "configmap", "ship", "-p", `{"data":{"state":"moored"}}`)
		if cluster.Protocol() != "etcd" {
			require.Contains(t, string(store.Conclave("get", "/registry/configmaps/default/ship")), "moored")
		}
		kubectl(t, "delete", "configmap", "ship")
		prints(t, watcher, "DELETED")
		require.Equal(t, "ADDED sailing MODIFIED moored DELETED moored", words(watcher.Output()))
	})
	t.Run("KubectlListsInPages", func(t *testing.T) {
		whole := kubectl(t, "get", "clusterroles", "-o", "name", "--chunk-size", "0")
		require.Contains(t, whole, "cluster-admin")
		require.Equal(t, whole, kubectl(t, "get", "clusterroles", "-o", "name", "--chunk-size", "7"))
	})
	if cluster.ToleratesLies() {
		t.Run("TheLiarIsNamed", func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "evidence")
			store.Conclave("evidence", "get", "0", "--out", file)
			var proven struct{ Organization, Statement string }
			verdict := store.Conclave("evidence", "verify", file, "--genesis", store.Genesis(), "-w", "json")
			require.NoError(t, json.Unmarshal(verdict, &proven))
			var members []struct{ Organization string }
			require.NoError(t, json.Unmarshal(store.Conclave("members", "-w", "json"), &members))
			require.Equal(t, members[0].Organization, proven.Organization)
			t.Log(proven.Statement)
		})
	}
	if cluster.Protocol() != "etcd" {
		t.Run("NoReplicaSeesASecret", func(t *testing.T) {
			first, second, public := rand.Text(), rand.Text(), rand.Text()
			kubectl(t, "create", "secret", "generic", "login", "--from-literal", "password="+first)
			watcher := cluster.Spawn(t, program, slices.Concat(connection, []string{"get", "secrets", "--watch",
				"-o", `go-template={{.data.password | base64decode}}{{"\n"}}`})...)
			prints(t, watcher, first)
			kubectl(t, "patch", "secret", "login", "-p", `{"stringData":{"password":"`+second+`"}}`)
			prints(t, watcher, second)
			kubectl(t, "create", "configmap", "notice", "--from-literal", "text="+public)
			for id := range store.Replicas {
				cluster.Until(t, "a search to find a plain value", func() bool { return id == 0 || store.Stores(id, public) })
				require.False(t, store.Stores(id, first) || store.Stores(id, second), "replica %d has a Secret", id)
			}
		})
	}
}

// startApiserver waits until a new kube-apiserver is ready, and returns kubectl's options for it.
func startApiserver(t *testing.T, store string) []string {
	directory, host, token := t.TempDir(), cluster.Host(), rand.Text()
	key, tokens := filepath.Join(directory, "key.pem"), filepath.Join(directory, "tokens.csv")
	require.NoError(t, os.WriteFile(key, signingKey(t), 0o600))
	require.NoError(t, os.WriteFile(tokens, []byte(token+",admin,admin,system:masters\n"), 0o600))
	server := cluster.Spawn(t, cluster.Installed("bin/kube-apiserver"), "--etcd-servers", store,
		"--bind-address", host, "--advertise-address", host, "--endpoint-reconciler-type", "none",
		"--cert-dir", directory, "--token-auth-file", tokens, "--authorization-mode", "RBAC",
		"--service-cluster-ip-range", "10.0.0.0/24", "--service-account-issuer", "conformance",
		"--service-account-key-file", key, "--service-account-signing-key-file", key)
	connection := []string{"--server", "https://" + host + ":6443", "--token", token, "--kubeconfig", os.DevNull,
		"--certificate-authority", filepath.Join(directory, "apiserver.crt"), "--cache-dir", directory}
	server.Await(t, "kube-apiserver's readiness", func() bool {
		asks := func(path string) bool {
			return command(t, cluster.Installed("bin/kubectl"), append(connection, "get", "--raw", path)...).Run() == nil
		}
		return asks("/readyz") && asks("/api/v1/namespaces/default")
	})
	return connection
}

func signingKey(t *testing.T) []byte {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	encoded, err := x509.MarshalECPrivateKey(key)
	require.NoError(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: encoded})
}
