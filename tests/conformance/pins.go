//go:build pins

package conformance

// The outside suites are tests that use these packages. The imports keep their versions in go.mod.
import (
	_ "go.etcd.io/etcd/tests/v3/framework/integration"
	_ "k8s.io/apiserver/pkg/storage/etcd3"
	_ "k8s.io/apiserver/pkg/storage/etcd3/testserver"
)
