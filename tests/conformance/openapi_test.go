package conformance

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

const (
	apiRoot   = "/conclave/v1"
	bankCall  = "/applications/bank/call"
	bankQuery = "/applications/bank/query"
	transfer  = `{"transfer":{"from":"acme","to":"globex","amount":30}}`
	overdraft = `{"transfer":{"from":"acme","to":"globex","amount":1000}}`
	balance   = `{"balance":"acme"}`
)

var apiClient = http.Client{Timeout: cluster.Deadline}

// TestOpenapi holds the responses of Conclave's own routes against the document that the gateway serves.
func TestOpenapi(t *testing.T) {
	cases := map[string]func(api){
		"Schemathesis": api.schemathesis, "Calls": api.calls, "HistoryAndBlocks": api.historyAndBlocks, "BadInput": api.badInput,
		"Suspended": api.suspended, "Busy": api.busy, "Pruned": api.pruned, "NoQuorum": api.noQuorum,
		"Events": api.events, "SealedInputs": api.sealedInputs, "Entries": api.entries,
	}
	var impossible []string
	if cluster.ToleratesLies() {
		cases["ReceiptsAndProofs"], impossible = api.receiptsAndProofs, []string{"unsupported"}
	} else {
		cases["NoReceipts"], impossible = api.noReceipts, []string{"receipt", "proof", "verify", "endorse", "extract", "not_proven"}
	}
	var served *document
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		t.Run(name, func(t *testing.T) {
			bank := cluster.StartBank(t)
			url := bank.URL("--allow-calls", "--timeout", "1m")
			if served == nil {
				served = parseDocument(t, cluster.Get(url+apiRoot+"/openapi.json"))
			}
			cases[name](api{t, served, bank, url})
		})
	}
	t.Run("EveryRouteAndErrorHasOccurred", func(t *testing.T) {
		require.NotNil(t, served, "this case needs the others")
		require.ElementsMatch(t, impossible, slices.Collect(maps.Keys(served.unseen)))
	})
}

// api sends requests to the gateway of a new bank, and checks every response against the document.
type api struct {
	*testing.T
	document *document
	bank     *cluster.Cluster
	url      string
}

func (a api) schemathesis() {
	a.get("/openapi.json", "")
	a.post(bankCall, transfer, "")
	run := command(a.T, cluster.Installed("openapi/bin/schemathesis"), "run", a.url+apiRoot+"/openapi.json", "--url", a.url+apiRoot,
		"--checks", "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance,"+
			"negative_data_rejection,unsupported_method",
		"--phases", "examples,coverage,fuzzing", "--max-examples", "50", "--generation-deterministic",
		"--suppress-health-check", "too_slow", "--request-timeout", "120", "--no-color")
	run.Dir = a.TempDir()
	// With random names, hardly any call would reach an application.
	write(a.T, filepath.Join(run.Dir, "schemathesis.toml"), `parameters = { "path.name" = "bank" }`)
	report := succeeds(a.T, run)
	a.Log(report)
	// It leaves out the route of the document itself.
	require.Contains(a, report, fmt.Sprint("Tested: ", a.document.operations-1))
}

func (a api) calls() {
	a.bank.Pass(a.bank.Quorum(), "reserve", "custody", "custody/")
	listed := a.get("/applications", "")
	require.Contains(a, listed, `"running"`)
	require.Contains(a, listed, `"reserved"`)
	for _, repeated := range []string{"false", "true"} {
		require.Equal(a, repeated, field(a.T, a.post(bankCall, transfer, "", "Idempotency-Key", "paid"), "repeated"))
		require.Equal(a, repeated, field(a.T, a.post(bankCall, overdraft, "refused", "Idempotency-Key", "unpaid"), "repeated"))
	}
	const lookup = "/applications/bank/lookup?idempotency_key="
	require.Equal(a, "70", field(a.T, a.get(lookup+"paid", ""), "reply"))
	a.get(lookup+"unpaid", "refused")
	a.get(lookup+"unused", "outcome_unknown")
	a.post(bankCall, overdraft, "key_reused", "Idempotency-Key", "paid")
	require.Equal(a, "40", field(a.T, a.post(bankCall+"?dry_run=true", transfer, ""), "reply"))
	a.post(bankCall+"?dry_run=true", overdraft, "refused")
	require.Equal(a, "70", field(a.T, a.post(bankQuery, balance, ""), "reply"))
}

func (a api) entries() {
	const entry = "/entry?key=price"
	write := func(method, cause string, header ...string) {
		body := map[string]string{"PUT": `{"value":"410"}`}[method]
		a.expect(a.request(method, entry, strings.NewReader(body), header...), cause)
	}
	a.get(entry, "unknown_key")
	write("PUT", "", "If-None-Match", "*")
	write("PUT", "changed", "If-None-Match", "*")
	require.Equal(a, "410", field(a.T, a.get(entry, ""), "value"))
	a.get(entry, "other_cluster", "Conclave-Cluster", "00")
	write("DELETE", "", "If-Match", "*")
}

func (a api) events() {
	const assemble = "import sys, wasmtime; sys.stdout.buffer.write(wasmtime.wat2wasm(open('openapi/diary.wat').read()))"
	module := filepath.Join(a.TempDir(), "diary.wasm")
	write(a.T, module, succeeds(a.T, command(a.T, cluster.Installed("openapi/bin/python"), "-c", assemble)))
	a.bank.Deploy("diary", module, "null")
	const stored = "/applications/diary/events?follow=false"
	a.post("/applications/diary/call", "null", "")
	require.Regexp(a, `^id: 1-\w+\ndata: .*"kind":"called"`, a.get(stored+"&after=0", ""))
	a.post("/applications/diary/call", "null", "")
	require.Regexp(a, `^id: 2-`, a.get(stored+"&last=5", ""))
	a.get(stored+"&after=0", "event_forgotten")
	a.get(stored+"&after=2-0000000000000000", "unknown_event")
	a.get("/applications/bank/events", "not_found")
}

func (a api) sealedInputs() {
	a.bank.Seal("bids/")
	a.url = a.bank.URL()
	envelope := a.post("/wrap?prefix=bids/&about=7", "150", "")
	require.Equal(a, "150", field(a.T, a.post("/open", envelope, ""), "$opened"))
	a.post("/wrap?prefix=public/&about=7", "150", "malformed")
	a.bank.Conclave("put", "bids/7", "150")
	require.Contains(a, a.get("/history?key=bids/7", ""), `"readable":true`)
}

func (a api) historyAndBlocks() {
	a.putBinary()
	a.bank.Conclave("put", "k", "old")
	a.bank.Conclave("del", "k")
	a.bank.Conclave("put", "k", "new")
	height, err := strconv.Atoi(field(a.T, a.post(bankCall, transfer, ""), "height"))
	require.NoError(a, err)
	for query, expected := range map[string]string{
		"k": `"new"`, "k&deleted=true": `"old"`, "%FF": `"value_base64"`, "absent": `"versions":[]`,
		"bank/accounts/acme": `"proposal"`, "bank/accounts/acme&limit=1": `"complete":false`,
	} {
		require.Contains(a, a.get("/history?key="+query, ""), expected)
	}
	require.Contains(a, a.get(fmt.Sprint("/keys?prefix=&at=block:", height), ""), `"new"`)
	require.Contains(a, a.get("/changes?key=k&zone=Europe/Berlin", ""), `"delete"`)
	a.get("/keys?key=k&at=2999-01-01", "out_of_reach")
	require.Equal(a, "[]", field(a.T, a.get("/blocks/1?from=1000&limit=1", ""), "transactions"))
	for ; height > 0; height-- {
		a.get(fmt.Sprint("/blocks/", height), "")
	}
}

func (a api) receiptsAndProofs() {
	a.get("/extract?prefix=bank/&at=now", "")
	for _, response := range []string{
		a.post(bankCall+"?receipt=true", transfer, ""),
		a.post(bankCall+"?receipt=true", overdraft, "refused"),
		a.post(bankQuery+"?receipt=true", balance, ""),
	} {
		facts := a.post("/verify", field(a.T, response, "receipt"), "")
		require.Equal(a, field(a.T, response, "height"), field(a.T, facts, "height"))
	}
	position := a.putBinary()
	require.Equal(a, path.Dir(position), field(a.T, a.post("/verify", a.get("/receipts/"+position, ""), ""), "height"))
	a.post("/verify?signers=quorum", a.post("/endorse", a.get("/receipts/"+position, ""), ""), "")
	for key, found := range map[string]string{"bank/supply": "true", "%FF": "true", "absent": "false"} {
		require.Equal(a, found, field(a.T, a.post("/verify", a.get("/proof?key="+key, ""), ""), "found"))
	}
	a.get("/receipts/1/1000", "not_found")
	a.post("/verify", "{", "malformed")
	a.post("/verify", "{}", "not_proven")
}

func (a api) noReceipts() {
	a.post(bankCall+"?receipt=true", transfer, "unsupported")
	a.post(bankQuery+"?receipt=true", balance, "unsupported")
	a.get("/receipts/"+a.putBinary(), "unsupported")
	a.get("/proof?key=k", "unsupported")
	a.post("/verify", "{}", "unsupported")
	a.post("/endorse", "{}", "unsupported")
	require.Equal(a, "100", field(a.T, a.post(bankQuery, balance, ""), "reply"))
}

func (a api) badInput() {
	for _, route := range []string{bankCall, bankQuery} {
		a.post(route, "{", "malformed")
		a.post(route+"?receipt=yes", transfer, "malformed")
		a.post(route, `"unknown"`, "refused")
		a.post(route, strings.Repeat(" ", 8<<20), "too_large")
		a.post(route, transfer, "forbidden", "Origin", "https://example.com")
		a.post(strings.Replace(route, "bank", "absent", 1), transfer, "unknown_application")
	}
	a.post(bankCall, transfer, "malformed", "Idempotency-Key", strings.Repeat("k", 256))
	for _, route := range []string{"/applications?x", "/history", "/blocks/0", "/receipts/1/x", "/proof", "/openapi.json?x"} {
		a.get(route, "malformed")
		a.get(route, "forbidden", "Origin", "https://example.com")
	}
	a.get("/blocks/1000000", "not_found")
	a.url = a.bank.URL()
	a.post(bankCall, transfer, "forbidden")
	require.Equal(a, "100", field(a.T, a.post(bankQuery, balance, ""), "reply"))
}

func (a api) suspended() {
	a.bank.Pass(a.bank.Quorum(), "suspend", "bank")
	require.Contains(a, a.get("/applications", ""), `"suspended"`)
	a.post(bankCall, transfer, "suspended")
	a.post(bankQuery, balance, "suspended")
}

// busy begins uploads that never end, and that together exceed the gateway's 256 MiB.
func (a api) busy() {
	const uploads = 5
	beginning := strings.Repeat(" ", 60<<20)
	rest, end := io.Pipe()
	defer end.Close()
	// The client's timeout does not interrupt its read of a body.
	defer time.AfterFunc(cluster.Deadline, func() { _ = end.Close() }).Stop()
	type result struct {
		response *http.Response
		err      error
	}
	results := make(chan result, uploads)
	for range uploads {
		request := a.request("POST", "/verify", io.MultiReader(strings.NewReader(beginning), rest))
		go func() {
			response, err := apiClient.Do(request)
			results <- result{response, err}
		}()
	}
	first := <-results
	require.NoError(a, first.err)
	_, cause := a.document.check(a.T, first.response)
	require.Equal(a, "busy", cause)
}

func (a api) pruned() {
	a.bank.Reconfigure("keep_hours = 0\nsnapshot_after_mb = 0\n")
	a.post(bankCall, transfer, "", "Idempotency-Key", "paid")
	cluster.Until(a, "the call's block to be pruned", func() bool {
		for range 50 {
			a.putBinary()
		}
		_, cause := a.send(a.request("POST", bankCall, strings.NewReader(transfer), "Idempotency-Key", "paid"))
		return cause == "result_unavailable"
	})
	require.Equal(a, "70", field(a.T, a.post(bankQuery, balance, ""), "reply"))
	require.NotEqual(a, "null", field(a.T, a.get("/history?key=bank/accounts/acme", ""), "missing"))
}

func (a api) noQuorum() {
	impatient := a
	impatient.url = a.bank.URL("--allow-calls", "--timeout", "2s")
	// A call is sent only once the gateway has a session.
	cluster.Until(a, "the gateway's session", func() bool {
		_, cause := a.send(impatient.request("POST", bankCall, strings.NewReader(overdraft), "Idempotency-Key", "unpaid"))
		return cause == "refused"
	})
	for _, replica := range a.bank.Replicas[1:] {
		replica.Kill()
	}
	impatient.post(bankCall, transfer, "outcome_unknown", "Idempotency-Key", "paid")
	impatient.post(bankQuery, balance, "unavailable")
	impatient.get("/applications", "unavailable")
	for id := 1; id < len(a.bank.Replicas); id++ {
		a.bank.StartReplica(id)
	}
	a.post(bankCall, transfer, "", "Idempotency-Key", "paid")
	require.Equal(a, "70", field(a.T, a.post(bankQuery, balance, ""), "reply"))
}

// putBinary writes the byte 255 as a key and its value through etcd's API, and returns the position of that request.
func (a api) putBinary() string {
	response, err := apiClient.Post(a.url+"/v3/kv/put", "application/json", strings.NewReader(`{"key":"/w==","value":"/w=="}`))
	require.NoError(a, err)
	defer response.Body.Close()
	require.Equal(a, http.StatusOK, response.StatusCode)
	return response.Header.Get("conclave-position")
}

// get expects an error with this cause, or success if that is empty, and returns the body. A header is a name and a value.
func (a api) get(route, cause string, header ...string) string {
	return a.expect(a.request("GET", route, nil, header...), cause)
}

// post is like get.
func (a api) post(route, body, cause string, header ...string) string {
	return a.expect(a.request("POST", route, strings.NewReader(body), header...), cause)
}

func (a api) expect(request *http.Request, expected string) string {
	body, cause := a.send(request)
	require.Equal(a, expected, cause, "%s: %s", request.URL, body)
	return body
}

func (a api) send(request *http.Request) (body, cause string) {
	response, err := apiClient.Do(request)
	require.NoError(a, err)
	return a.document.check(a.T, response)
}

func (a api) request(method, route string, body io.Reader, header ...string) *http.Request {
	request, err := http.NewRequestWithContext(a.Context(), method, a.url+apiRoot+route, body)
	require.NoError(a, err)
	for pair := range slices.Chunk(header, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	return request
}
