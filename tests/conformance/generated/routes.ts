// Calls every route with the client of openapi-generator. generated_test.go has the arguments and the expected output.

import { Configuration, DefaultApi, ResponseError } from "./client";

async function main(api: DefaultApi, hasProofs: boolean) {
  const show = console.log, name = "bank", key = "bank/accounts/acme", idempotencyKey = "order-7";
  show("openapi", (await api.openapi()).openapi);
  show("listApplications", (await api.listApplications())[0].application);
  const body = { transfer: { from: "acme", to: "globex", amount: 30 } };
  show("dryRun", (await api.call({ name, body, dryRun: true })).writes?.[0].key);
  const paid = await api.call({ name, body, idempotencyKey, receipt: hasProofs ? "quick" : undefined });
  show("call", paid.reply);
  show("repeated", (await api.call({ name, body, idempotencyKey })).repeated);
  show("lookup", (await api.lookup({ name, idempotencyKey })).reply);
  show("null", (await api.call({ name: "invoices", body: { accept: [] } })).reply === null);
  await api.call({ name, body: {} }).catch((refusal: ResponseError) => show("refused", refusal.response.status));
  show("query", (await api.query({ name, body: { balance: "acme" } })).reply);
  const events = await api.events({ name: "invoices", after: "0", follow: false });
  show("events", (await events.text()).includes("configured"));
  const envelope = await api.wrap({ prefix: "bids/", about: "7", body: 150 });
  show("wrap", envelope.sealed.length > 0);
  show("open", (await api.open({ body: envelope })).$opened);
  const { height, index, timestampMs } = (await api.history({ key })).versions[0];
  show("history", paid.position === `${height}/${index}`);
  show("block", (await api.block({ height })).timestampMs === timestampMs);
  show("keys", (await api.keys({ key })).entries[0].value);
  show("changes", (await api.changes({ key, since: `block:${height}` })).changes[0].change);
  const { version } = await api.putEntry({ key: "price", ifNoneMatch: "*", entryValue: { value: "410" } });
  show("putEntry", version);
  const { etag, value } = await api.getEntry({ key: "price" });
  show("getEntry", value);
  show("deleteEntry", (await api.deleteEntry({ key: "price", ifMatch: etag })).deleted);
  if (!hasProofs) return;
  show("verify", (await api.verify({ requestBody: paid.receipt! })).organization);
  const requestBody = await api.receipt({ height, index });
  show("receipt", (await api.verify({ requestBody })).proven);
  show("endorse", (await api.verify({ requestBody: await api.endorse({ requestBody }), signers: "quorum" })).proven);
  show("proof", (await api.verify({ requestBody: await api.proof({ key }) })).value);
  show("extract", (await api.extract({ key, at: "now" })).size > 0);
}

main(new DefaultApi(new Configuration({ basePath: process.argv[2] })), process.argv[3] === "true");
