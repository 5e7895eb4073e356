// This file is only compiled, with the types from a gateway whose cluster has the bank and the invoices.

import createClient from "openapi-fetch";
import type { components, paths } from "./schema";

const api = createClient<paths>();
api.POST("/applications/bank/call", { body: { transfer: { from: "acme", to: "globex", amount: 30 } } });
api.POST("/applications/invoices/call", { body: { bid: { id: "acme/7", rate: 150 } } });
// @ts-expect-error An amount is a number.
api.POST("/applications/bank/call", { body: { transfer: { from: "acme", to: "globex", amount: "30" } } });
// @ts-expect-error The call is named accept.
export const misspelt: components["schemas"]["call_invoices_input"] = { acept: ["acme/7"] };
