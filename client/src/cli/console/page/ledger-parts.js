// Small parts that the cards of the screen "Ledger" share.

import { foreign, h, icon } from "./dom.js";
import { openDialog } from "./frame.js";
import { capital, counted, hash } from "./words.js";

export const keyAddress = id => `#ledger/key/${id}`;

export const blockAddress = height => `#ledger/block/${height}`;

/** A day in UTC. It has a year unless that is the present one. `month` is "short" or "long". */
export function day(ms, month) {
  const date = new Date(ms);
  if (Number.isNaN(date.getTime())) return "an unknown day";
  const year = date.getUTCFullYear() === new Date().getUTCFullYear() ? undefined : "numeric";
  return date.toLocaleDateString("en-GB", { day: "numeric", month, year, timeZone: "UTC" });
}

/** A time of day in UTC. */
export const clock = ms => new Date(ms % 86_400_000).toISOString().slice(11, 19);

export const moment = ms => `${day(ms, "short")} ${clock(ms)}`;

/** The vote on a deployment or a recovery, the organization of a client, or else its key. It has a mark if it is less certain than its request. */
export function author({ client, client_name, organization, mark, proposal, recovered }) {
  const name = proposal ? `${recovered ? "Recovered by" : "The vote on"} proposal ${hash(proposal)}` : organization ?? `Client ${hash(client)}`;
  return h("bdi", { title: mark ? `${name} (${mark})` : name }, name, client_name && !proposal && [" (", foreign(client_name), ")"], mark && h("span.soft", `, as ${mark}`));
}

/** A value that is not text. */
export const binaryValue = ({ bytes, sha256 }) => [`${counted(bytes, "byte")}, SHA-256 `, h("code", { title: sha256 }, hash(sha256))];

/** An account that is longer than this is shown without colours, which would take long. */
const COLOURED_MAX = 200_000;

/** Opens a request and its result in full. Whatever a caller chose is in quotation marks, and gets another colour. */
export function openAccount(title, text) {
  const parts = text.length > COLOURED_MAX ? [text] : text.split(/("[^"\\\n]*(?:\\.[^"\\\n]*)*"|'[^'\\\n]*(?:\\.[^'\\\n]*)*')/);
  openDialog(title, h("pre.account", { tabindex: 0 }, parts.map((part, i) => (i % 2 ? h("bdi", part) : part))));
}

/** A line for each replica that the console caught omitting or inventing something. */
export const suspects = caught => caught.map(it => h("p.caught", { role: "alert" }, icon("warn"), h("span", foreign(capital(it)), ". Its reply was not used.")));

/** A name for a saved file, from the id of a key. */
export const fileName = (id, end, type = "json") => `${id.replace(/(%..|\W)+/g, "-").replace(/^-|-$/g, "").slice(0, 60) || "key"}-${end}.${type}`;
