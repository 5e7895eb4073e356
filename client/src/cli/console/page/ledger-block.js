// The card with one block: its hashes, the signatures that decided it, and its transactions.

import { call, newestOnly } from "./api.js";
import { fill, foreign, h, icon } from "./dom.js";
import { mark } from "./frame.js";
import { author, keyAddress, moment, openAccount, suspects } from "./ledger-parts.js";
import { capital, counted, hash, number, spelled } from "./words.js";

/** The transactions in one reply of the server. */
const PAGE = 25;

/** With more signers than this, each gets a name but no line of its own. */
const LINES_MAX = 5;

/** `onStep` gets the height of the block that the user wants next. */
export function blockCard(onStep) {
  let [shown, isUsed] = [0, false];
  const step = (name, label, by) => h("button.link", { "aria-label": label, onclick: () => shown + by > 0 && onStep(shown + by) }, icon(name));
  const [title, certainty, body] = [h("h2", "Block"), h("span.end"), h(".body.scroll")];
  const head = h(".row.head", title, step("left", "Block before", -1), step("right", "Block after", 1), certainty);
  const element = h("section.card.one-block", { "aria-label": "Block" }, head, body);
  const newest = newestOnly();

  function say(sentence) {
    fill(certainty);
    fill(body, h("p.empty", { role: "status" }, sentence));
  }

  /** Shows a block, and in it the transaction at `index` with its change of the key `key`, if these are given. */
  function show(height, index = null, key = "", from = index - (index % PAGE)) {
    shown = Number.isSafeInteger(Number(height)) ? Number(height) : 0;
    title.textContent = shown > 0 && shown < 1e12 ? `Block ${number(shown)}` : "Block";
    [isUsed, element.ariaBusy] = [true, "true"];
    const turn = (label, to) => h("button.link", { onclick: () => show(height, index, key, to) }, label);
    const done = block => {
      const pages = block.count > PAGE && h("p.row.pages", from > 0 && turn("Earlier ones", from - PAGE), from + PAGE < block.count && turn("Later ones", from + PAGE));
      fill(certainty, mark(block.mark));
      fill(body, suspects(block.suspects), facts(block, onStep), signers(block), transactions(block, index, pages));
      const current = body.querySelector("[aria-current]");
      body.scrollTop = current ? current.offsetTop + current.offsetHeight - body.clientHeight : 0;
      element.ariaBusy = null;
    };
    newest(call("ledger/block", { height: String(height), from, key }), done, sentence => {
      say(sentence);
      element.ariaBusy = null;
    });
  }

  return { element, say, show, isUsed: () => isUsed };
}

/** A block's time and hashes. `onStep` gets the height of the block before it, if the user wants that. */
export function facts({ height, time_ms, hash: own, parent }, onStep) {
  const fact = (name, value) => h(".row", h("dt.soft", name), h("dd.end", value));
  const before = h("code", { title: parent }, hash(parent));
  return h("dl.facts", fact("Ledger time", moment(time_ms)), fact("Hash", h("code", { title: own }, hash(own))),
    height > 1 ? fact("Block before", h("button.link", { onclick: () => onStep(height - 1) }, before)) : fact("Genesis", before));
}

/** The organizations that have signed a block. */
export function signers({ signers: all, members }) {
  if (all.length === 0) return h(".part.soft.small", "This block comes without signatures that the console can check.");
  // Only the genesis proves whose key has signed.
  const name = it => (it.listed_as ? `${it.key.slice(0, 4)}…, listed as ${it.listed_as}` : it.organization);
  const line = it => h("li.signer", icon("proven"), h("bdi.hand.cut", { title: it.organization }, name(it)), h("code.end.soft", `${it.signature.slice(0, 4)}…`));
  const names = all.length > LINES_MAX ? h("li.small", all.map((it, i) => [i > 0 && ", ", foreign(name(it))])) : all.map(line);
  const enough = all.length < members && h("li.signer.none", `${capital(spelled(all.length))} signatures were enough.`);
  return h(".part", h("b", `Signed by ${all.length} of ${members}`), h("ul.signers", names, enough));
}

/** The transactions of a block, of which that at `index` stands out, and `more` below them. */
export function transactions(block, index, more) {
  return h(".part",
    h("b", block.count === 0 ? "No transactions" : counted(block.count, "transaction")),
    block.ends_epoch && h("p.soft.small", "This block ends an epoch: a replica rejoined, or the members changed."),
    h("ol", block.transactions.map(it => transaction(it, block.height, it.index === index))), more);
}

function transaction({ index, call: called, operations, more, author: by }, height, isCurrent) {
  const title = `Request ${index} of block ${number(height)}`;
  const open = () => call("ledger/account", { height, index }).then(it => it.account, error => error.message).then(text => openAccount(title, text));
  const operation = ({ verb, id, text }) => h(".cut", { title: text }, verb ? [h("span.soft", `${verb} `), h("a", { href: keyAddress(id) }, foreign(text))] : foreign(text));
  return h("li.transaction", { "aria-current": isCurrent && "true" },
    called && operation(called),
    called?.refused && h(".soft.cut", { title: called.refused }, foreign(`${capital(called.refused)}.`)),
    operations.length === 0 && !called ? h(".soft", "no operations") : operations.map(operation),
    more > 0 && h(".soft", `and ${number(more)} more`),
    h(".row.small", h(".soft.cut", author(by)), h("button.link.end.in-full", { "aria-label": `${title} in full`, onclick: open }, "In full")));
}
