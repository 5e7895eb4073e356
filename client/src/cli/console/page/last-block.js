// The last block as the ledger has it. It takes the place of a replay, for which replicas take notes only while a console is open.

import { call } from "./api.js";
import { h, redraw } from "./dom.js";
import { facts, signers, transactions } from "./ledger-block.js";
import { blockAddress, suspects } from "./ledger-parts.js";

/** An idle cluster ends with a few empty blocks, for its checkpoint. At most so many are passed over. */
const EMPTY_MAX = 4;

/** `load` takes the ledger's height. Afterwards `block()` returns the block that is shown, or `null` if none could be fetched. */
export function lastBlock() {
  const element = h(".last-block");
  let [block, loadedAt] = [null, 0];

  async function load(height) {
    if (block && height === loadedAt) return;
    [block, loadedAt] = [await find(height).catch(() => null), height];
    if (block) redraw(element, [block.hash, block.mark], () => parts(block));
  }

  return { element, load, block: () => block };
}

/** The newest block that has transactions, or else the newest. */
async function find(last) {
  let newest = null;
  for (let height = last; height > 0 && height >= last - EMPTY_MAX; height--) {
    const block = await call("ledger/block", { height: String(height), from: 0, key: "" });
    if (block.count > 0) return block;
    newest ??= block;
  }
  return newest;
}

function parts(block) {
  const rest = block.count > block.transactions.length && h("a", { href: blockAddress(block.height) }, "All of them");
  return [
    h(".scroll", suspects(block.suspects), facts(block, height => location.assign(blockAddress(height))), signers(block)),
    h(".scroll", transactions(block, null, rest)),
    h("p.soft", "The next block will be replayed here, message by message."),
  ];
}
