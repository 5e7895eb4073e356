// The card with the latest blocks and their signers.

import { call } from "./api.js";
import { h, redraw } from "./dom.js";
import { card } from "./frame.js";
import { counted, number } from "./words.js";

const BLOCKS = 5;

/** The least time between two questions. Each costs every replica five signatures. */
const REFRESH_MS = 2000;

/** The time for which the card stays with the block of the page's own write. */
const HOLD_MS = 30_000;

/** A block has a letter for each replica up to this many, and otherwise their number. */
const LETTERS_MAX = 4;

export function chain() {
  const list = h("ol.blocks");
  const { element, head } = card("chain", list);
  let blocks = [], problem = null, askedAt = -Infinity, isAsking = false;
  let own = { height: null, until: 0 };

  function show(picture) {
    const isHeld = performance.now() < own.until;
    const last = isHeld ? Math.max(own.height, Math.min(picture.height, own.height + 2)) : picture.height;
    if (last > 0 && last !== blocks.at(-1)?.height && !isAsking && performance.now() - askedAt > REFRESH_MS) load(last);
    const weakest = ["reported", "agreed", "proven"].find(kind => blocks.some(block => block.mark === kind));
    head(isHeld ? "Around your write" : "Latest blocks", "Each holds the hash of the one before.", weakest);
    const absence = problem ?? (last > 0 ? "Fetching the blocks…" : picture.takes_writes ? "The ledger has no block yet." : "No block is known.");
    redraw(list, [blocks, own.height, absence, picture.replicas.map(it => [it.id, it.name])], () =>
      (blocks.length > 0 ? blocks.map((block, i) => item(block, blocks[i - 1], own.height, picture)) : h("li.empty", absence)));
  }

  async function load(last) {
    isAsking = true;
    try {
      [blocks, problem] = [await call(`chain/${last}/${BLOCKS}`), null];
    } catch (error) {
      [blocks, problem] = [[], error.message];
    }
    [isAsking, askedAt] = [false, performance.now()];
  }

  /** Stays with the block of this height for a while. */
  function hold(height) {
    own = { height, until: performance.now() + HOLD_MS };
    askedAt = -Infinity;
  }

  return { element, show, hold };
}

/** Whether the replicas of a picture can stand for the voters of a block, none of whose signers has left since. */
export const isOfMembers = ({ members, signers }, { replicas }) =>
  members === replicas.length && signers.every(signer => replicas.some(it => it.id === signer.id));

function item(block, before, own, picture) {
  const [{ height, hash, parent, requests, signers, members }, { replicas }] = [block, picture];
  const signed = replicas.filter(replica => signers.some(signer => signer.id === replica.id));
  const letters = () => h(".pips", { role: "img", "aria-label": `Signed by ${signed.map(it => it.name).join(", ")}` },
    replicas.map(it => h(signed.includes(it) ? "span" : "span.none", it.letter)));
  // Only the genesis proves whose key has signed.
  const hasNames = replicas.length <= LETTERS_MAX && isOfMembers(block, picture) && signers.every(signer => signer.in_genesis);
  return h(before?.hash === parent ? "li.linked" : "li", h(height === own ? "a.block.own" : "a.block", { href: `#ledger/block/${height}` },
    h("b", number(height)),
    h("code", `${hash.slice(0, 4)} ${hash.slice(4, 8)}…`),
    height === own ? h("span.accent", "with your write") : h("span", counted(requests, "request")),
    signers.length > 0 && (hasNames ? letters() : h("span.accent", `${signers.length} of ${members} signed`))));
}
