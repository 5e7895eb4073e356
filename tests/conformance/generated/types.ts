// openapi-typescript generates only types, so this file is only compiled.

import createClient from "openapi-fetch";
import type { paths } from "./schema";

export async function bid(): Promise<[string | null | undefined, string, number]> {
  const api = createClient<paths>();
  const envelope = (await api.POST("/wrap", { params: { query: { prefix: "bids/", about: "7" } }, body: 150 })).data!;
  const reply = (await api.POST("/applications/{name}/call", { params: { path: { name: "bank" } }, body: { envelope } })).data!;
  const facts = (await api.POST("/verify", { body: reply.receipt! })).data!;
  return [reply.position, envelope.sealed, facts.timestamp_ms];
}
