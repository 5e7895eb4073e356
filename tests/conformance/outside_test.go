package conformance

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"conclave/conformance/cluster"
)

// TestGo runs etcd's integration tests of its Go client, and the example of the manual.
func TestGo(t *testing.T) {
	t.Run("Manual", func(t *testing.T) {
		runExample(t, "go", "go/example.go", cluster.Installed("bin/example"))
	})
	for _, directory := range []string{"concurrency", "experimental/recipes", ".", "lease", "watch"} {
		runOutsideTests(t, filepath.Join("etcd-tests/integration/clientv3", directory))
	}
}

// TestStorage runs the tests of Kubernetes' storage layer for etcd.
func TestStorage(t *testing.T) {
	runOutsideTests(t, "apiserver/pkg/storage/etcd3")
}

// runOutsideTests runs each test of a package in a process of its own, since many end the process when they fail.
func runOutsideTests(t *testing.T, directory string) {
	run := func(t *testing.T, args ...string) string {
		program := command(t, "./suite.test", args...)
		program.Dir = cluster.Installed(directory)
		return succeeds(t, program)
	}
	exceptions := readExceptions(t)
	for name := range strings.FieldsSeq(run(t, "-test.list", "^(Test|Example)")) {
		t.Run(name, func(t *testing.T) {
			skipped := "^$"
			for exception, reason := range exceptions {
				if matches, _ := path.Match(exception, name); matches {
					t.Skip(reason)
				}
				if strings.HasPrefix(exception, name+"/") {
					t.Logf("without %s: %s", exception, reason)
					skipped += "|^" + strings.ReplaceAll(regexp.QuoteMeta(exception), "/", "$/^") + "$"
				}
			}
			started := filepath.Join(t.TempDir(), "started")
			t.Setenv(cluster.StartedVariable, started)
			output := run(t, "-test.v", "-test.run", "^"+name+"$", "-test.skip", skipped,
				"-test.timeout", (cluster.Deadline * 9 / 10).String())
			if !strings.Contains(output, "--- PASS: "+name+" ") {
				t.Skip("the test skips itself")
			}
			if _, err := os.Stat(started); err != nil {
				t.Skip("the test does not use a server")
			}
		})
	}
}

// readExceptions returns the reason for each outside test that is left out.
func readExceptions(t *testing.T) map[string]string {
	exceptions, reason := map[string]string{}, ""
	for line := range strings.Lines(read(t, "exceptions.txt")) {
		if comment, found := strings.CutPrefix(line, "# "); found {
			reason = strings.TrimSpace(comment)
			continue
		}
		for name := range strings.FieldsSeq(line) {
			exceptions[name] = reason
		}
	}
	return exceptions
}
