// The place to drop a receipt. The console's server checks it with the genesis alone.

import { call, newestOnly } from "./api.js";
import { download, fill, foreign, h, icon } from "./dom.js";
import { card, openDialog } from "./frame.js";
import { author, binaryValue, clock, day, openAccount } from "./ledger-parts.js";
import { capital, counted, cut, number } from "./words.js";

/** The server refuses a longer file too, but only after the browser has sent it. */
const BYTES_MAX = 64 << 20;

export function receiptCard() {
  const input = h("input", { type: "file", hidden: true, onchange: () => {
    if (input.files[0]) check(input.files[0]);
    input.value = "";
  } });
  const zone = h("button.drop", { onclick: () => input.click() }, icon("file"), h("b", "Drop a receipt here"), h("span.accent.small", "or choose a file"));
  const result = h(".result", { role: "status" }, h("p.soft", "“Get” saves the receipt of a version. It proves the whole transaction to anybody, so share it with care."));
  const frame = card("check", h(".row.body", zone, input, result));
  const newest = newestOnly();
  frame.head("Check a receipt", "This needs only the genesis file.");

  // A file that misses the zone would replace the page, so the whole screen takes it.
  function accept(element) {
    element.addEventListener("dragover", event => {
      event.preventDefault();
      zone.classList.add("over");
    });
    element.addEventListener("dragleave", () => zone.classList.remove("over"));
    element.addEventListener("drop", event => {
      event.preventDefault();
      zone.classList.remove("over");
      if (event.dataTransfer.files[0]) check(event.dataTransfer.files[0]);
    });
  }

  function say(look, headline, name, ...content) {
    result.dataset.look = look;
    const symbol = { genuine: "proven", refused: "warn", fails: "warn", waits: "wait" }[look];
    fill(result, h(".row", icon(symbol), h("strong", headline), h("code.end.soft.cut", { title: name }, foreign(name))), content);
  }

  /** The summary tells of the request's `change` with this index. `original` is the genuine file of which this one is an altered copy. */
  function check(file, change = 0, original = null) {
    const failed = sentence => say("fails", "Nothing was checked.", file.name, h("p", foreign(sentence)));
    const tooLarge = `This file has ${number(file.size / 1e6)} MB, and a receipt has at most 64 MiB.`;
    say("waits", "Checking…", file.name);
    newest(file.size > BYTES_MAX ? Promise.reject(new Error(tooLarge)) : call(`ledger/check/${change}`, file), checked => {
      const hadFocus = original && document.activeElement === document.body;
      if (checked.genuine) {
        const alter = h("button.link.small.demo-only", { onclick: async () => check(await altered(file), change, file) }, "Change one letter and watch it fail");
        const whole = h("button.link.small.in-full", { onclick: () => openAccount("All that it proves", checked.account) }, "Read it in full");
        say(checked.in_vain ? "refused" : "genuine", `${capital(checked.headline)}.`, file.name, h("p", contents(checked)), h(".row", alter, whole));
      } else {
        const back = original && h("button.link.small", { onclick: () => check(original, change) }, "Check the original again");
        say("fails", "This proves nothing.", file.name, h("p", foreign(`${capital(checked.reason)}.`)), back);
      }
      if (hadFocus) result.querySelector("button")?.focus();
    }, failed);
  }

  /** Fetches a receipt or a disclosure of a key's change, and saves it. The card checks only the last that was asked for. */
  function save(kind, key, { version, height, index, later }, name) {
    say("waits", "Fetching…", name);
    const saved = call(`ledger/${kind}`, { key, version, height, index, later }).then(fetched => {
      download(name, fetched.text);
      return fetched;
    });
    saved.catch(error => openDialog(`The ${kind} was not saved`, h("p", h("code", foreign(name))), h("p", foreign(error.message))));
    newest(saved, ({ text, change }) => check(new File([text], name), change ?? 0), sentence => say("fails", `There is no ${kind}.`, name, h("p", foreign(sentence))));
  }

  return { element: frame.element, accept, save };
}

function contents(checked) {
  const { state, disclosed, input, time_ms, attested_by } = checked;
  const witnesses = attested_by.length > 2 || attested_by.includes(null) ? `${attested_by.length} replicas` : foreign(attested_by.map(it => cut(it, 24)).join(" and "));
  const what = input ? sealedInput(input) : state ? held(disclosed ?? state) : asked(disclosed ? { ...checked, call: null, first: disclosed } : checked);
  return [...what, ` on ${day(time_ms, "long")} at ${clock(time_ms)}. `, witnesses, " attest it."];
}

/** The start of a text that a caller chose, set apart from the page's own words. */
const chosen = (text, most) => h("bdi.chosen", cut(text, most));

const quoted = ({ text, binary }) => (binary ? h("b", binaryValue(binary)) : h("b", "“", chosen(text, 28), "”"));

function held({ key, value }) {
  return [chosen(key, 28), value === null ? " did not exist" : [" was ", quoted(value)]];
}

function sealedInput({ value, by, about }) {
  return ["A sealed input about ", chosen(about, 28), ", which claims to be by ", chosen(by, 24), ", was ", quoted(value)];
}

function asked({ author: by, call: called, first, more }) {
  const key = first.key !== undefined && chosen(first.key, 28);
  const did = called ? [" asked to ", chosen(called.text, 56), called.refused && [" in vain (", chosen(called.refused, 56), ")"]]
    : first.value !== undefined ? [" set ", key, " to ", quoted(first.value)]
    : key ? [" deleted ", key] : [" changed no key", first.other && [" (", chosen(first.other, 28), ")"]];
  return [h("b", author(by)), did, more > 0 && !called && ` and ran ${counted(more, "more operation")}, which the receipt also shows,`];
}

/** A copy of a receipt in which the last letter or digit of the request's first line is another one. */
async function altered(file) {
  const other = (_, before, letter, after) => `${before}${letter === "x" ? "y" : "x"}${after}`;
  const text = await file.text();
  const changed = text.replace(/("asked": \[\s*".*)(?<!\\)([A-Za-z0-9])([^A-Za-z0-9\n]*\n)/, other);
  return new File([changed === text ? text.replace(/("signature": ")(.)()/, other) : changed], `altered-${file.name}`);
}
