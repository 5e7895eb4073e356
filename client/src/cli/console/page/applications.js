// The screen "Applications": what is deployed and by whose votes, its events, and a form for calls and queries.
//
// The address `#applications/NAME` chooses an application, and `#applications/NAME/rows` shows its rows.

import { call, newestOnly } from "./api.js";
import { eventItems } from "./applications-events.js";
import { formCard } from "./applications-form.js";
import { rowsCard } from "./applications-rows.js";
import { versions } from "./applications-versions.js";
import { foreign, h, redraw } from "./dom.js";
import { card, legend, verdict } from "./frame.js";
import { cut, spelled } from "./words.js";

export const applications = { id: "applications", title: "Applications", create };

/** The least time between two readings. Each makes every replica read its registry. */
const PAUSE_MS = 1000;

function create() {
  let [picture, name, readAt, last, showsRows] = [null, null, -Infinity, null, false];
  const rows = h("button.rows", { hidden: true });
  const table = rowsCard();
  const [head, foot, form, newest] = [verdict(rows), legend(), formCard(), newestOnly()];
  const [names, runs] = [h("ul.tree.scroll"), h("ol.scrolls", { tabindex: 0, "aria-label": "Deployments" })];
  const [list, history] = [card("listed", names), card("deployments", runs)];
  const events = h("ol.scrolls", { tabindex: 0, "aria-label": "Newest events" });
  const stream = card("emitted", events);
  const cards = h(".cards", { hidden: true }, list.element, h(".stacked", history.element, stream.element), form.element);
  const guide = h(".card.guide", { hidden: true }, h(".empty",
    h("p", "An owner proposes a WebAssembly module, and the others approve it:"),
    h("code", "conclave propose deploy NAME 1 --module FILE"), h("code", "conclave approve ID --module FILE")));
  head.show("Asking the replicas…", "");
  table.element.hidden = true;

  function show(state, rest) {
    const [named, part] = rest.split("/");
    picture = state.picture;
    foot.show(picture, showsRows && last?.chosen?.prefix ? `conclave export ${last.chosen.prefix} --at DATE --out rows.csv` : "conclave applications");
    if (showsRows !== (part === "rows")) {
      showsRows = !showsRows;
      table.forget();
      if (last && named === name) draw(last);
    }
    if (named === name && performance.now() - readAt < PAUSE_MS) return;
    [name, readAt] = [named, Infinity];
    // The cards stay after a failure, so that it loses neither a typed call nor a receipt.
    newest(call("applications", { name }), draw, sentence => head.show("The applications cannot be read.", sentence))
      .finally(() => { readAt = performance.now(); });
  }

  function draw(read) {
    const { applications: all, chosen } = read;
    // Without a name in the address, a new application could take the form away from a user who is typing.
    if (chosen && location.hash.match(/^#applications\/?$/)) location.replace(address(chosen));
    const certainty = picture.proves ? "agreed" : "reported";
    const hasRows = showsRows && Boolean(chosen?.prefix);
    [last, cards.hidden, guide.hidden, table.element.hidden] = [read, all.length === 0 || hasRows, all.length > 0, !hasRows];
    if (hasRows) table.open(chosen.prefix, certainty);
    head.show(...sentences(read));
    redraw(rows, hasRows, () => (hasRows ? "Back to its calls" : "Show its rows"));
    Object.assign(rows, { hidden: !chosen?.prefix, onclick: () => location.assign(address(chosen) + (hasRows ? "" : "/rows")) });
    list.head("Names", "", certainty);
    redraw(names, all, () => all.map(it => h("li",
      h("a.item", { href: address(it), title: it.application }, h("bdi.cut", it.application), h("small", it.state)))));
    for (const link of names.querySelectorAll("a")) link.ariaCurrent = link.title === chosen?.application ? "true" : null;
    history.head("Deployments", "", certainty);
    redraw(runs, { ...read, events: null }, () => chosen && versions(read));
    stream.element.hidden = !read.events;
    stream.head("Events", "", certainty);
    redraw(events, read.events, () => read.events && eventItems(read.events));
    form.show(chosen, picture.proves, read.client);
  }

  return { element: h(".screen.applications", head.element, cards, table.element, guide, foot.element), show };
}

const address = ({ application }) => `#applications/${application}`;

/** The headline and the text below it. */
function sentences({ applications: all, chosen, runs }) {
  if (all.length === 0) return ["No application is deployed.", "An application is a set of rules that every replica enforces, so that no partner can bypass them."];
  if (!chosen) return ["No application has this name.", "Choose one from the list."];
  const { application, state, version, prefix } = chosen;
  const name = h("em", foreign(cut(application, 24)));
  const keys = ["the keys under “", foreign(cut(prefix ?? "", 40)), "”"];
  if (state === "proposed") return [[name, " waits for votes."], "Its rules come into force when the owners have approved them."];
  if (state === "failed") return [[name, " had its votes, but ", h("em.alarm", "its deployment failed"), "."], "Nothing was changed. An owner can propose it again."];
  if (state === "reserved") return [[name, " is not deployed yet."], ["The owners have reserved ", keys, " for it."]];
  if (state === "suspended") return [[name, " is ", h("em.alarm", "suspended"), "."], "All calls and queries are refused until the owners resume it."];
  const voters = new Set(runs.find(run => run.succeeded)?.approved_by).size;
  const votes = voters > 0 && `, which ${spelled(voters)} organization${voters === 1 ? "" : "s"} approved`;
  return [[name, ` runs version ${version}`, votes, "."], ["Only its calls change ", keys, ", and every replica checks each call against its rules."]];
}
