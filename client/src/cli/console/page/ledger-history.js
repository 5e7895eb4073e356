// The card with the history of a key, and the verdict about it.

import { call } from "./api.js";
import { download, fill, foreign, h, icon } from "./dom.js";
import { card, mark, openDialog } from "./frame.js";
import { author, binaryValue, blockAddress, day, fileName, moment, suspects } from "./ledger-parts.js";
import { capital, counted, cut, number, spelled } from "./words.js";

/** If a value has more characters than this, each value gets the whole width of the table. */
const NARROW_MAX = 22;

/** The element for each `DifferenceKind` of difference.rs. */
const PARTS = { same: "span", new: "ins", removed: "del" };

/** A key in a headline. */
export const keyName = ({ text }) => h("em", foreign(cut(text, 24)));

/** The headline and the text below it. */
export function historyVerdict({ text, version, versions, gap, earlier, mark: kind }) {
  const key = keyName({ text });
  const has = `${spelled(version)} version${version === 1 ? "" : "s"}`;
  const receipts = kind === "proven" ? "Each version has a receipt that proves it to anybody, offline." : `This is ${kind}, not proven.`;
  const deleted = earlier?.changes[0];
  if (version === 0 && deleted) return [[key, " was deleted."], [author(deleted.author), ` deleted it on ${day(deleted.time_ms, "long")}. The ledger keeps all that it held.`]];
  if (version === 0) return [[key, " does not exist now."], "The replicas cannot tell yet whether it did before."];
  if (versions.length === 0) return [[key, ` has ${has}.`], "No replica could supply its history. Its present value is not affected."];
  if (gap) return [[key, ` has ${has}, and `, h("em.alarm", "some are missing"), "."], "No replica could supply them. Those that are shown have no gap."];
  if (versions.length < version) return [[key, ` has ${has}.`], `The newest ${number(versions.length)} are shown, without a gap. ${receipts}`];
  const end = kind === "proven" ? ", and none is missing." : ".";
  return [[key, ` has ${has}${end}`], `It was created on ${day(versions.at(-1).time_ms, "long")}. ${receipts}`];
}

/** `on.block`, `on.receipt` and `on.disclose` get a change, and `on.more` is called when older versions are wanted. */
export function historyCard(on) {
  const [notes, list, foot] = [h("div"), h(".versions.scroll"), h(".earlier.row")];
  const frame = card("history", notes, list, foot);

  function say(sentence) {
    frame.head("History");
    fill(notes);
    fill(list, h("p.empty", sentence));
    foot.hidden = true;
  }

  function show(history, hasReceipts) {
    const { version, versions, gap, earlier } = history;
    const oldest = versions.at(-1)?.version;
    const note = version > 1 && oldest < version ? `The versions run from ${number(version)} to ${number(oldest)} without a gap.` : null;
    frame.head("History", note, version === 0 ? earlier?.mark : history.mark);
    fill(notes, suspects(history.suspects), history.seal && padlock(history.seal));
    const all = [...versions, ...earlier?.changes ?? []];
    // A transaction that deletes a key and creates it again writes one version twice.
    const seen = new Map();
    for (const change of all) {
      const place = String([change.height, change.index, change.version]);
      change.later = seen.get(place) ?? 0;
      seen.set(place, change.later + 1);
    }
    const rows = changes => changes.map(change => row(history.id, change, hasReceipts));
    const older = h("tbody", { hidden: version > 0 }, rows(earlier?.changes ?? []));
    const titles = ["Version", "Value", "Written by", "Ledger time, UTC", "Block", hasReceipts && "Receipt"].filter(Boolean);
    const isWide = all.some(({ value }) => value?.binary || value?.text.length > NARROW_MAX);
    fill(list, h(isWide ? "table.wide" : "table", h("thead", h("tr", titles.map(title => h("th", { scope: "col" }, title)))), h("tbody", rows(versions)), older));
    if (history.value !== null) {
      // The mark of the history does not cover a value that was read from the state.
      frame.head("Present value");
      fill(list, h("p.whole", history.value.binary ? binaryValue(history.value.binary) : foreign(history.value.text)));
    }
    list.scrollTop = 0;
    const more = h("button.link", { onclick: on.more }, "Show older ones");
    const parts = gap ? ["warn", h("span.alarm", foreign(`${capital(gap)}.`))]
      : !earlier ? ["wait", [`${capital(counted(oldest - 1, "older version is", "older versions are"))} not shown. `, more]]
      : earlier.reason ? ["wait", foreign(`Earlier deletions are not known: ${earlier.reason}.`)]
      : earlier.changes.length === 0 ? ["check", "No key of this name was ever deleted."]
      : ["cross", deletions(history, older, more)];
    fill(foot, h("span.sign", icon(parts[0])), h("p", parts[1]), earlier?.mark && mark(earlier.mark));
    foot.hidden = false;
    const first = versions[0] ?? earlier?.changes[0];
    if (first) choose(list.querySelector("tbody tr"), first);
  }

  function deletions({ version, earlier: { changes, mark: kind, more, pruned_below: floor } }, older, showMore) {
    const count = changes.filter(change => change.version === null).length;
    const who = kind === "agreed" ? "The replicas agree" : "One replica says";
    const certainty = floor ? `The blocks below ${number(floor)} were pruned.`
      : more ? ["Older changes are not shown. ", showMore]
      : count === 1 ? `${who} that this was the only deletion.` : `${who} that there were ${spelled(count)} deletions.`;
    const reveal = h("button.link", { "aria-expanded": "false", onclick: () => {
      older.hidden = !older.hidden;
      reveal.ariaExpanded = String(!older.hidden);
      reveal.firstChild.data = older.hidden ? "Show" : "Hide";
      older.firstChild.scrollIntoView({ block: "nearest" });
    } }, "Show", ` ${count === 1 && !more ? "its" : "the"} ${counted(changes.length - count, "version")}`);
    const subject = version === 0 ? "The key" : "An earlier key of this name";
    const block = h("a", { href: blockAddress(changes[0].height) }, `block ${number(changes[0].height)}`);
    return [`${subject} was deleted in `, block, ". ", version > 0 && reveal, h("br"), h("span.soft.small", certainty)];
  }

  function row(key, change, hasReceipts) {
    const { version, parts, height, sealed, readable } = change;
    const { text, binary } = change.value ?? {};
    const name = version === null ? "the deletion" : `version ${version}`;
    const value = version === null ? h("span.soft", "deleted") : !readable ? h("span.soft", "(sealed)") : text === "" ? h("span.soft", "empty")
      : binary ? h("button.value", { onclick: () => openBinary(key, change) }, h("span", binaryValue(binary)))
      : h("button.value", { title: "Show the value", onclick: () => openValue(key, change) }, h("bdi", parts?.map(([part, words]) => h(PARTS[part], breakable(words))) ?? breakable(text)));
    const disclose = h("button.link.disclose", { "aria-label": `Disclose ${name}`, title: "Saves a file that proves this one value to anybody", onclick: () => on.disclose(change) }, "Disclose");
    const element = h("tr", { onclick: () => choose(element, change) },
      h("td", version === null ? h("span.sign", { role: "img", "aria-label": "Deletion" }, icon("cross")) : h(`span.version${version > 1 ? ".more" : ""}`, String(version))),
      h("td", value),
      h("td.cut", author(change.author)),
      h("td.soft.cut", moment(change.time_ms)),
      h("td", h("button.link", { "aria-label": `Show block ${height}` }, number(height))),
      hasReceipts && h("td", h("button.link.get", { "aria-label": `Get the receipt of ${name}`, onclick: () => on.receipt(change) }, icon("down"), "Get"), sealed && readable && disclose));
    return element;
  }

  function choose(element, change) {
    list.querySelector("[aria-current]")?.removeAttribute("aria-current");
    element.ariaCurrent = "true";
    on.block(change);
  }

  return { element: frame.element, say, show };
}

function padlock({ prefix, recipients, has_changed: hasChanged }) {
  const names = recipients.map((name, i) => [i > 0 && (i < recipients.length - 1 ? ", " : " and "), h("b", foreign(name))]);
  return h("p.padlock", icon("lock"), h("span", "The values under ", h("code", foreign(prefix)), " are sealed for ", names, ".",
    hasChanged && " Any former recipient can still read the earlier ones."));
}

/** Lets a line break between the fields of compact JSON, which has no spaces. */
const breakable = text => text.split(/(?<=,)(?=")/).map((field, i) => [i > 0 && h("wbr"), field]);

function openValue(key, { version, value: { text }, bytes, height, index }) {
  const note = `It has ${counted(bytes, "byte")}. Control characters are escaped, and “Download history” has the exact value.`;
  const [value, problem] = [foreign(text), h("p.alarm", { role: "alert" })];
  openDialog(`Version ${number(version)}`, h("p.whole.scroll", { tabindex: 0 }, value), problem, h("p.soft.small", note));
  if (text.endsWith("…")) call("ledger/value", { key, version, height, index }).then(whole => fill(value, whole.text), error => fill(problem, error.message));
}

function openBinary(key, { version, value: { binary }, height, index }) {
  const problem = h("p.alarm", { role: "alert" });
  const onclick = () => call("ledger/value", { key, version, height, index }).then(it => it.blob())
    .then(file => download(fileName(key, `v${version}`, "bin"), file), error => fill(problem, error.message));
  openDialog(`Version ${number(version)}`, h("p", `This value is binary. It has ${counted(binary.bytes, "byte")}, and this SHA-256:`),
    h("p.whole", binary.sha256), problem, h("button.save", { onclick }, icon("down"), "Download"));
}
