// The newest events of one application.

import { foreign, h } from "./dom.js";
import { blockAddress } from "./ledger-parts.js";
import { cut, number } from "./words.js";

/** The items of the list, the newest first. */
export function eventItems(events) {
  if (events.length === 0) return h("li.soft", "There is no event yet.");
  return events.map(({ id, kind, data, organization, height }) => h("li",
    h(".row", h("b", { title: id }, foreign(kind)), h("bdi.soft.cut", organization ?? "the owners"),
      h("a.end", { href: blockAddress(height) }, `block ${number(height)}`)),
    h("code", foreign(cut(data, 160)))));
}
