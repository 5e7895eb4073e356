// The newest events of one application.

import { foreign, h } from "./dom.js";
import { blockAddress, openAccount } from "./ledger-parts.js";
import { cut, indented, number } from "./words.js";

/** The items of the list, the newest first. */
export function eventItems(events) {
  return events.length === 0 ? h("li.soft", "There is no event yet.") : events.map(item);
}

function item({ id, kind, data, organization, height }) {
  const caller = organization ?? "the owners";
  const open = () => openAccount(`Event ${id}`, `${kind}, by ${caller}, in block ${number(height)}\n\n${indented(data)}`);
  return h("li",
    h(".row", h("b", foreign(kind)), h("bdi.soft.cut", caller),
      h("a.end", { href: blockAddress(height) }, `block ${number(height)}`),
      h("button.link.small.in-full", { "aria-label": `Event ${id} in full`, onclick: open }, "In full")),
    h("code", foreign(cut(data, 160))));
}
