package conformance

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

func TestPython(t *testing.T) {
	t.Run("Manual", func(t *testing.T) {
		runExample(t, "python", "python/example.py", cluster.Installed("python/bin/python"), "python/example.py")
	})
	t.Run("Socket", func(t *testing.T) {
		if cluster.Protocol() == "etcd" {
			t.Skip("the socket is an option of the gateway")
		}
		socket := filepath.Join(t.TempDir(), "gateway.sock")
		cluster.Start(t).URL("--socket", socket)
		output := succeeds(t, command(t, cluster.Installed("python/bin/python"), "python/on_socket.py", socket))
		require.Equal(t, "at sea", words(output))
	})
}

func TestOldgo(t *testing.T) {
	t.Run("Client", func(t *testing.T) {
		output := succeeds(t, command(t, cluster.Installed("bin/oldgo"), cluster.Start(t).URL()))
		require.Equal(t, "PUT at sea", words(output))
	})
}

func TestEtcd3gw(t *testing.T) {
	url := cluster.Start(t).URL()
	for _, name := range []string{"kv", "txn", "lease", "lock", "watch", "members", "status"} {
		t.Run(name, func(t *testing.T) {
			succeeds(t, command(t, cluster.Installed("etcd3gw/bin/python"), "etcd3gw/cases.py", name, url))
		})
	}
}

func TestJavascript(t *testing.T) {
	t.Run("Manual", func(t *testing.T) {
		// Node.js looks for packages beside the script.
		script := cluster.Installed("javascript/example.js")
		write(t, script, read(t, "javascript/example.js"))
		runExample(t, "js", "javascript/example.js", "node", script)
	})
}

func TestJava(t *testing.T) {
	t.Run("Manual", func(t *testing.T) {
		runExample(t, "java", "java/Example.java", "java", "-ea", "-cp", cluster.Installed("java/*"), "java/Example.java")
	})
}

// runExample runs a program that begins with the manual's lines for its language, and goes on with checks of its own.
// The program's last argument is the gateway's URL.
func runExample(t *testing.T, language, source, program string, args ...string) {
	lines := manualBlock(t, "etcd.md", "Examples", language)
	require.Contains(t, words(read(t, source)), words(lines), "the manual's lines are not those of %s", source)
	output := succeeds(t, command(t, program, append(args, cluster.Start(t).URL())...))
	require.Equal(t, "PUT ships/42 DELETE ships/42", words(output))
}
