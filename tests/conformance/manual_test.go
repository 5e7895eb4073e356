package conformance

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// manualBlock returns the first block of code in a language from a section of one of the gateway's pages.
func manualBlock(t *testing.T, page, heading, language string) string {
	_, section, _ := strings.Cut(read(t, "../../docs/use/"+page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, block, _ := strings.Cut(section, "```"+language+"\n")
	block, _, found := strings.Cut(block, "```")
	require.True(t, found, "%s has no block in %s under %q", page, language, heading)
	return block
}

// atGateway replaces the default address in a block of the manual with that of a URL.
func atGateway(t *testing.T, block, url string) string {
	const address = "127.0.0.1:2379"
	require.Contains(t, block, address)
	return strings.ReplaceAll(block, address, strings.TrimPrefix(url, "http://"))
}

func read(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func write(t *testing.T, path, text string) {
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

// words joins the lines of an output with single spaces.
func words(output string) string { return strings.Join(strings.Fields(output), " ") }
