//go:build ignore

// Calls every route. generated_test.go has the arguments and the expected output.
package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	openapi "github.com/GIT_USER_ID/GIT_REPO_ID"
)

type object = map[string]any

func must[T any](result T, _ *http.Response, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func main() {
	const key = "bank/accounts/acme"
	configuration, hasProofs := openapi.NewConfiguration(), os.Args[2]
	configuration.Servers[0].URL = os.Args[1]
	api, ctx, show := openapi.NewAPIClient(configuration).DefaultAPI, context.Background(), fmt.Println
	show("openapi", *must(api.Openapi(ctx).Execute())["openapi"])
	show("listApplications", must(api.ListApplications(ctx).Execute())[0].Application)
	transfer := api.Call(ctx, "bank").Body(object{"transfer": object{"from": "acme", "to": "globex", "amount": 30}})
	show("dryRun", must(transfer.DryRun(true).Execute()).Writes[0].GetKey())
	paid := must(transfer.IdempotencyKey("order-7").Receipt(hasProofs).Execute())
	show("call", paid.Reply)
	show("repeated", must(transfer.IdempotencyKey("order-7").Execute()).GetRepeated())
	show("lookup", must(api.Lookup(ctx, "bank").IdempotencyKey("order-7").Execute()).Reply)
	show("null", must(api.Call(ctx, "invoices").Body(object{"accept": []string{}}).Execute()).Reply == nil)
	_, refusal, _ := transfer.Body(object{}).Execute()
	show("refused", refusal.StatusCode)
	show("query", must(api.Query(ctx, "bank").Body(object{"balance": "acme"}).Execute()).Reply)
	events, err := io.ReadAll(must(api.Events(ctx, "invoices").After("0").Follow(false).Execute()))
	show("events", err == nil && strings.Contains(string(events), "configured"))
	envelope := must(api.Wrap(ctx).Prefix("bids/").About("7").Body(150).Execute())
	show("wrap", envelope.Sealed != "")
	show("open", must(api.Open(ctx).Body(envelope).Execute()).(object)["$opened"])
	change := must(api.History(ctx).Key(key).Execute()).Versions[0]
	show("history", paid.GetPosition() == fmt.Sprint(change.Height, "/", change.Index))
	show("block", must(api.Block(ctx, change.Height).Execute()).TimestampMs == change.TimestampMs)
	show("keys", must(api.Keys(ctx).Key(key).Execute()).Entries[0].GetValue())
	show("changes", must(api.Changes(ctx).Key(key).Since(fmt.Sprint("block:", change.Height)).Execute()).Changes[0].Change)
	show("putEntry", must(api.PutEntry(ctx).Key("price").IfNoneMatch("*").EntryValue(openapi.EntryValue{Value: openapi.PtrString("410")}).Execute()).GetVersion())
	entry := must(api.GetEntry(ctx).Key("price").Execute())
	show("getEntry", entry.GetValue())
	show("deleteEntry", must(api.DeleteEntry(ctx).Key("price").IfMatch(entry.Etag).Execute()).GetDeleted())
	if hasProofs != "true" {
		return
	}
	verify := api.Verify(ctx).RequestBody
	show("verify", must(verify(paid.Receipt).Execute()).GetOrganization())
	receipt := must(api.Receipt(ctx, change.Height, change.Index).Execute())
	show("receipt", must(verify(receipt).Execute()).Proven)
	show("endorse", must(verify(must(api.Endorse(ctx).RequestBody(receipt).Execute())).Signers("quorum").Execute()).Proven)
	show("proof", must(verify(must(api.Proof(ctx).Key(key).Execute())).Execute()).GetValue())
	extract, err := io.ReadAll(must(api.Extract(ctx).Key(key).At("now").Execute()))
	show("extract", err == nil && len(extract) > 0)
}
