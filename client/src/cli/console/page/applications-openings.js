// The part of the form that makes an `Opening` from an envelope which the user chooses.

import { call, newestOnly } from "./api.js";
import { fill, foreign, h } from "./dom.js";

/** An opening within an input, also the sample of one. */
const OPENING = /\{\s*"blinding"\s*:\s*"[^"]*"\s*,\s*"value"\s*:\s*"(?:[^"\\]|\\.)*"\s*\}/;

/** The pause in typing after which the envelopes are searched. */
const TYPING_MS = 250;

/** The part, for the text area `input`. `follow` takes the application's prefix whenever that or the text has changed. */
export function openingsPart(input) {
  let [envelopes, searched, typing] = [[], null, 0];
  const choice = h("select", { name: "envelope", onchange: () => put(envelopes[Number.parseInt(choice.value)]) });
  const [status, newest] = [h("p.soft.small", { role: "status" }), newestOnly()];
  const element = h("fieldset.secrets.openings", { hidden: true },
    h("p", h("strong", "This publishes a value. "), "Every organization can read an opening for good, even if the application refuses it."),
    h("label", "Open which envelope?", choice), status);

  function follow(prefix) {
    element.hidden = !OPENING.test(input.value);
    const search = element.hidden ? null : JSON.stringify({ prefix, subjects: subjectsOf(input.value) });
    if (search === searched) return;
    searched = search;
    // The chosen opening is of another subject now, and a refused call would publish it all the same.
    if (choice.value) put(undefined);
    clearTimeout(typing);
    // Nothing is chosen in advance, and an earlier search must not be offered for another subject.
    offer([], "Looking for envelopes…");
    newest(Promise.resolve(), () => null, () => null);
    if (search) typing = setTimeout(() => newest(call("applications/openings", JSON.parse(search)), onFound, sentence => offer([], sentence)), TYPING_MS);
  }

  const onFound = found => offer(found.envelopes, found.envelopes.length > 0 ? "" : "This client can decrypt no envelope about anything that the input names. Type the id first.");

  function offer(found, sentence) {
    envelopes = found;
    fill(choice, h("option", { value: "" }, "Choose…"), found.map(({ by, about, value }, i) => h("option", { value: i }, `${value}, by ${by} about ${about}`)));
    fill(status, foreign(sentence));
  }

  function put(envelope) {
    const found = OPENING.exec(input.value);
    if (found) input.setRangeText(envelope?.opening ?? '{"blinding":"text","value":"text"}', found.index, found.index + found[0].length);
  }

  return { element, follow };
}

/** The texts and numbers of an input, without its names and its opening. */
function subjectsOf(input) {
  const values = input.replace(OPENING, "null").matchAll(/("(?:[^"\\]|\\.)*")(\s*:)?|-?\d+/g);
  const text = ([whole, string]) => {
    try {
      return string ? JSON.parse(string) : whole;
    } catch {
      return whole;
    }
  };
  return [...new Set([...values].filter(it => !it[2]).map(text))];
}
