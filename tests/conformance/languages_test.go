package conformance

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

func TestPython(t *testing.T) {
	t.Run("Manual", func(t *testing.T) {
		runExample(t, "python", "python/example.py", cluster.Installed("python/bin/python"), "python/example.py")
	})
}

func TestJavascript(t *testing.T) {
	t.Run("Manual", func(t *testing.T) {
		// Node.js looks for packages beside the script.
		script := cluster.Installed("javascript/example.js")
		require.NoError(t, os.WriteFile(script, []byte(read(t, "javascript/example.js")), 0o600))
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
	lines := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(read(t, "../../docs/use/etcd.md"))
	require.NotNil(t, lines, "the manual has no example in %s", language)
	require.Contains(t, words(read(t, source)), words(lines[1]), "the manual's lines are not those of %s", source)
	output := succeeds(t, command(t, program, append(args, cluster.Start(t).URL())...))
	require.Equal(t, "PUT ships/42 DELETE ships/42", words(output))
}

func read(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}
