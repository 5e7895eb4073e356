package conformance

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

// TestHttp runs the programs of docs/use/http.md. Each has to pay once, although its first responses are lost.
func TestHttp(t *testing.T) {
	for _, language := range []struct {
		name, tag, file string
		build           func(t *testing.T, source string) *exec.Cmd
	}{
		{"Go", "go", "pay.go", buildGo}, {"TypeScript", "ts", "pay.mts", buildTypeScript},
	} {
		t.Run(language.name, func(t *testing.T) {
			bank := cluster.StartBank(t)
			text := atGateway(t, manualBlock(t, "http.md", "Examples", language.tag), lossyProxy(t, bank.URL("--allow-calls")))
			if !cluster.ToleratesLies() {
				text = strings.ReplaceAll(text, "?receipt=quick", "")
			}
			source := filepath.Join(t.TempDir(), language.file)
			write(t, source, text)

			var printed struct {
				Reply    int
				Repeated bool
				Receipt  json.RawMessage
			}
			require.NoError(t, json.Unmarshal([]byte(succeeds(t, language.build(t, source))), &printed))
			require.Equal(t, 70, printed.Reply)
			require.True(t, printed.Repeated)
			require.Equal(t, "70\n", string(bank.Conclave("query", "bank", `{"balance":"acme"}`)))
			if cluster.ToleratesLies() {
				receipt := filepath.Join(t.TempDir(), "receipt.json")
				write(t, receipt, string(printed.Receipt))
				require.Contains(t, string(bank.Conclave("receipt", "verify", receipt, "--genesis", bank.Genesis())), "order-7")
			}

			// The program must not repeat a request whose error is final.
			write(t, source, strings.ReplaceAll(text, "globex", "initech"))
			require.Contains(t, succeeds(t, language.build(t, source)), "key_reused")
		})
	}
}

func buildGo(t *testing.T, source string) *exec.Cmd {
	write(t, source, `package main; import ("fmt"; "io"; "net/http"; "slices"; "strings"; "time"); func main() {`+read(t, source)+"}")
	program := strings.TrimSuffix(source, ".go")
	// With the options of `install`, the standard library is already compiled.
	t.Setenv("CGO_ENABLED", "0")
	succeeds(t, command(t, "go", "build", "-C", filepath.Dir(source), "-gcflags=all=-N -l -dwarf=false", "-o", program, source))
	return command(t, program)
}

func buildTypeScript(t *testing.T, source string) *exec.Cmd {
	succeeds(t, command(t, cluster.Installed("typescript/node_modules/.bin/tsc"), "--strict", "--skipLibCheck",
		"--target", "es2022", "--module", "nodenext", source))
	return command(t, "node", strings.TrimSuffix(source, ".mts")+".mjs")
}

// lossyProxy hands every request to a gateway, and spoils each of the first responses in another way. It returns its URL.
func lossyProxy(t *testing.T, gateway string) string {
	target, err := url.Parse(gateway)
	require.NoError(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	faults := []func(http.ResponseWriter){
		func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		func(w http.ResponseWriter) { w.Header().Set("Content-Length", "100") }, // The body never follows.
		func(w http.ResponseWriter) { w.WriteHeader(http.StatusGatewayTimeout) },
		func(w http.ResponseWriter) { w.WriteHeader(http.StatusServiceUnavailable) },
		func(w http.ResponseWriter) { w.WriteHeader(http.StatusTooManyRequests) },
	}
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if index := int(requests.Add(1)) - 1; index < len(faults) {
			proxy.ServeHTTP(httptest.NewRecorder(), request)
			faults[index](w)
		} else {
			proxy.ServeHTTP(w, request)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}
