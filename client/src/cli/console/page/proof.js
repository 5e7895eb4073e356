// The card with the proof of a lie: the messages that the liar signed, side by side.

import { call, newestOnly } from "./api.js";
import { download, fill, foreign, h, icon } from "./dom.js";
import { card, mark } from "./frame.js";
import { hash, number } from "./words.js";

const PER_TURN = "A correct replica signs only one such message for each block and turn.";
const PER_BLOCK = "A correct replica signs a second one only after its ledger was replaced.";
const PER_VIEW = "A correct replica signs only one such message for each turn.";
const UNSIGNED = "It proposes a request that its client never signed.";

/** For each type of message: the rows that it has, the rule that two of them break, and the fault of a single one. */
const TYPES = {
  "PRE-PREPARE": { rows: ["Block", "Turn"], rule: PER_TURN, alone: UNSIGNED },
  PREPARE: { rows: ["Block", "Turn"], rule: PER_TURN },
  COMMIT: { rows: ["Block", "Turn"], rule: PER_TURN },
  PROPOSAL: { rows: ["Block", "Turn"], rule: PER_TURN, alone: UNSIGNED },
  PREVOTE: { rows: ["Block", "Turn"], rule: PER_TURN },
  PRECOMMIT: { rows: ["Block", "Turn"], rule: PER_TURN },
  CHECKPOINT: { rows: ["Block", "Epoch"], rule: PER_BLOCK },
  attestation: { rows: ["Block", "Epoch"], rule: PER_BLOCK },
  "VIEW-CHANGE": { rows: ["Turn"], rule: PER_VIEW },
  "NEW-VIEW": { rows: ["Turn"], rule: PER_VIEW, alone: "Its blocks do not follow from the votes that it cites." },
};

/** The card. `show` takes the replica against which there is evidence. */
export function proof() {
  const [messages, foot] = [h(".messages"), h(".row.foot")];
  const { element, head } = card("proof", messages, foot);
  const newest = newestOnly();
  let shown = null;

  function show({ id, lied }) {
    // Evidence that proves guilt takes the place of any other.
    if (shown?.id === id && shown.lied === lied) return;
    shown = { id, lied };
    head("The proof");
    [messages, foot].forEach(part => fill(part));
    newest(call(`proof/${id}`), draw, sentence => fill(messages, h("p.empty", sentence)));
  }

  function draw(found) {
    const { rule, alone, rows } = TYPES[found.type];
    const isPair = found.statements.length === 2;
    head("The proof", isPair ? rule : alone, "proven");
    const [first, second] = found.statements.map((statement, i) => message(found, statement, isPair ? `Message ${"AB"[i]}` : "The message"));
    const signs = h(".signs", { "aria-hidden": "true" }, [...rows, "key"].map(() => h("span", "=")), h("span.alarm", "≠"));
    fill(messages, first, isPair && [signs, second]);

    const result = h("span.soft", { role: "status" }, "Anybody with the genesis file can check this offline.");
    const verify = () => call(`proof/${found.replica}`).then(
      () => fill(result, mark("proven", `Checked again at ${new Date().toLocaleTimeString("en-GB")}.`)),
      error => fill(result, error.message));
    const save = () => download(found.file_name, Uint8Array.from(atob(found.file), it => it.charCodeAt(0)));
    const matches = isPair ? "Both signatures match" : "The signature matches";
    const whose = found.in_genesis ? "the replica’s key" : ["a key that the voters listed under the name ", foreign(found.organization)];
    fill(foot,
      h("div", h("b", `${matches} `, whose, "."), ` Verdict: ${found.verdict}. `, result),
      h("button.end.verify", { onclick: verify }, icon("check"), "Verify"),
      h("button", { onclick: save }, icon("down"), "Download"));
  }

  return { element, show };
}

function message({ type, height, turn, view, epoch, key, organization, in_genesis }, { content, signature }, title) {
  const values = { Block: h("b", number(height)), Turn: `${turn} ${view} of epoch ${epoch}`, Epoch: epoch };
  const row = (label, value) => h("div", h("span.soft", label), h("span", value));
  return h(".signed", { role: "group", "aria-label": title },
    h("div", h("b.title", title), h("code.soft", type)),
    TYPES[type].rows.map(label => row(label, values[label])),
    row("Signer’s key", h("code", { title: key }, hash(key))),
    h(".differs", h("b", "Content hash"), h("code", { title: content }, hash(content))),
    h(".signature", h("span.hand.cut", in_genesis ? foreign(organization) : hash(key)), mark("proven", h("code", `${signature.slice(0, 4)}…`))));
}

/** The proof against the replica that `choose(state)` returns, and the panel `otherwise` while it returns none. */
export function proofOr(choose, otherwise) {
  const shown = proof();
  const show = (state, step) => {
    const liar = choose(state);
    [shown.element.hidden, otherwise.element.hidden] = [!liar, Boolean(liar)];
    if (liar) shown.show(liar);
    else otherwise.show(state, step);
  };
  return { element: h(".cards", shown.element, otherwise.element), show };
}
