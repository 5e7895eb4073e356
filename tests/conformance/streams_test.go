package conformance

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

const eventsRoute = apiRoot + "/applications/invoices/events?last=0"

// The readers say what they get. The first one is the standard's EventSource alone, and the others use the function of the manual.
const readers = `
	const Standard = EventSource;
	for (const [name, url] of %s) {
		const say = (text) => console.log("<" + name + " " + text + ">"), seen = [];
		const handle = (event) => { seen.push(event.data[0]); say(seen); };
		const EventSource = function (url) {
			const source = new Standard(url);
			source.addEventListener("start", () => say("start"));
			source.addEventListener("error", ({ data }) => data && say(JSON.parse(data).error));
			return source;
		};
		%s
		if (name === "direct") new EventSource(url).onmessage = ({ data }) => handle(JSON.parse(data));
		else follow(url, handle);
	}`

// TestStreams follows events in Chromium and Node.js, directly and behind proxies with their defaults, through outages.
func TestStreams(t *testing.T) {
	c, host := withInvoices(cluster.Start(t)), cluster.Host()
	address := host + ":2379"
	fronts := map[string]string{"direct": "http://" + address, "nginx": startNginx(t, host, address), "caddy": startCaddy(t, host, address)}
	list := "["
	for name, url := range fronts {
		list += fmt.Sprintf("[%q, %q],", name, url+eventsRoute)
	}
	script := fmt.Sprintf(readers, list+"]", manualBlock(t, "http.md", "Follow events", "js"))
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `<!doctype html><script type="module">%s</script>`, script)
	}))
	defer page.Close()
	start := func() func() {
		_, kill := c.GatewayAt(address, "--allow-origin", page.URL, "--timeout", "3s")
		return kill
	}
	kill := start()
	// The package does not keep Node.js alive while it waits to reconnect. A server of the user's would, and here a timer does.
	library := fmt.Sprintf(`"use strict"; const { EventSource } = require("node:module").createRequire(%q)("eventsource"); setInterval(() => {}, 1000);`,
		cluster.Installed("generated/package.json"))
	programs := []*cluster.Process{
		cluster.Spawn(t, "node", "-e", library+script),
		cluster.Spawn(t, "chromium", "--headless", "--no-sandbox", "--no-proxy-server", "--disable-background-networking",
			"--enable-logging=stderr", "--remote-debugging-port=0", "--user-data-dir="+t.TempDir(), page.URL),
	}
	defer programs[1].Interrupt()
	allSay := func(t *testing.T, text string) {
		for _, program := range programs {
			for name := range fronts {
				prints(t, program, "<"+name+" "+text+">")
			}
		}
	}
	register := func(number int) {
		const invoice = `{"register":[{"number":%d,"buyer":"acme","amount":1,"due_ms":4102444800000,"document":"%064d"}]}`
		c.Conclave("--timeout", "1m", "call", "invoices", fmt.Sprintf(invoice, number, 0))
	}

	t.Run("RestartBeforeTheFirstEvent", func(t *testing.T) {
		allSay(t, "start")
		kill()
		register(1)
		// The readers have to meet a proxy's error, at which the standard gives up.
		programs[0].Await(t, "failed reconnections", func() bool { return strings.Count(programs[0].Output(), "no connection") >= 4 })
		kill = start()
		allSay(t, "acme/1")
	})
	t.Run("ReconnectionWithoutAQuorum", func(t *testing.T) {
		for _, replica := range c.Replicas[1:] {
			replica.Kill()
		}
		kill()
		kill = start()
		allSay(t, "unavailable")
		for id := range c.Replicas[1:] {
			c.StartReplica(id + 1)
		}
		register(2)
		allSay(t, "acme/1,acme/2")
	})
	for name, url := range fronts {
		t.Run("WatchByCurl_"+name, func(t *testing.T) {
			watch := cluster.Spawn(t, "curl", "-sN", "--noproxy", "*", "-d", `{"create_request":{"key":"aw=="}}`, url+"/v3/watch")
			prints(t, watch, "created")
			c.Conclave("put", "k", "v")
			prints(t, watch, "dg==")
		})
		t.Run("ReadersThatLeaveFreeTheirStreams_"+name, func(t *testing.T) {
			for range 150 {
				response, err := apiClient.Get(url + eventsRoute)
				require.NoError(t, err)
				require.NoError(t, response.Body.Close())
				require.Equal(t, http.StatusOK, response.StatusCode)
			}
		})
	}
}

func startNginx(t *testing.T, host, gateway string) string {
	directory, paths := t.TempDir(), ""
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		paths += kind + "_temp_path temporary;"
	}
	write(t, filepath.Join(directory, "nginx.conf"), fmt.Sprintf(`daemon off; master_process off; pid pid; events {}
		http { access_log off; %s server { listen %s:8081; location / { proxy_pass http://%s; } } }`, paths, host, gateway))
	cluster.Spawn(t, cluster.Installed("bin/nginx"), "-p", directory, "-c", "nginx.conf", "-e", "stderr")
	return "http://" + host + ":8081"
}

func startCaddy(t *testing.T, host, gateway string) string {
	directory := t.TempDir()
	file := filepath.Join(directory, "Caddyfile")
	write(t, file, fmt.Sprintf("{\nadmin off\n}\n:8082 {\nbind %s\nreverse_proxy %s\n}\n", host, gateway))
	cluster.Spawn(t, "env", "-i", "HOME="+directory, cluster.Installed("bin/caddy"), "run", "--config", file)
	return "http://" + host + ":8082"
}
