// The screen "Ledger": the tree of keys, a key's history, a block, and a place to drop a receipt.
//
// Its addresses are `#ledger/key/ID` and `#ledger/block/HEIGHT`. Reading a history adds a block to the ledger, so it is
// read only when the user asks for it, and never again by itself. The tree follows changes by a watch.

import { call, listen, newestOnly } from "./api.js";
import { download, h, icon } from "./dom.js";
import { legend, openDialog, verdict } from "./frame.js";
import { blockCard } from "./ledger-block.js";
import { historyCard, historyVerdict, keyName } from "./ledger-history.js";
import { keyTree } from "./ledger-keys.js";
import { blockAddress, fileName } from "./ledger-parts.js";
import { receiptCard } from "./ledger-receipt.js";

export const ledger = { id: "ledger", title: "Ledger", create };

/** The versions that are read at first, and at most. "Show older ones" reads ten times as many as before. */
const [VERSIONS, VERSIONS_MAX] = [100, 10_000];

const INVITATION = ["The ledger keeps every version of every key.", "Choose a key to see who changed it and when, and that no version is missing."];

function create() {
  let [picture, address, asked, shown, limit, command] = [null, null, null, null, VERSIONS, ""];
  const save = h("button", { hidden: true, onclick: saveHistory }, icon("down"), "Download history");
  let stopFollowing = null;
  const again = h("button", { hidden: true, onclick: () => openKey(asked) }, "Read it again");
  const head = verdict(again, save);
  const tree = keyTree(() => openKey(asked));
  const block = blockCard(height => {
    if (location.hash === blockAddress(height)) block.show(height);
    else location.hash = blockAddress(height);
  });
  const receipts = receiptCard();
  const history = historyCard({
    block: ({ height, index }) => block.show(height, index, shown.id),
    receipt: change => receipts.save("receipt", shown.id, change, fileName(shown.id, change.version ? `v${change.version}` : "deleted")),
    disclose: change => receipts.save("disclosure", shown.id, change, fileName(shown.id, `v${change.version}-disclosure`)),
    more: () => (limit < VERSIONS_MAX ? openKey(shown.id, limit * 10) : openDialog("Older versions", h("p", "The command ", h("code", "conclave history --limit 0"), " lists all versions."))),
  });
  const foot = legend();
  const middle = h(".cards.middle", history.element, receipts.element);
  const element = h(".screen.ledger", head.element, h(".cards.columns", tree.element, middle, block.element), foot.element);
  const newest = newestOnly();
  receipts.accept(element);
  head.show(...INVITATION);
  history.say("No key is chosen.");
  block.say("No block is chosen.");
  addEventListener("hashchange", () => {
    if (element.isConnected) return;
    address = null;
    stopFollowing?.();
  });

  function show(state, rest) {
    picture = state.picture;
    receipts.element.hidden = !picture.proves;
    if (address === null) follow();
    if (rest !== address) {
      address = rest;
      const [, kind, name] = rest.match(/^(key|block)\/(.+)/s) ?? [];
      if (kind === "key") openKey(name);
      else if (kind === "block") openBlock(name);
    }
    if (!block.isUsed() && picture.height > 0 && !address.startsWith("key/")) openBlock(picture.height);
    foot.show(picture, command || "conclave history KEY");
  }

  /** Reads the tree and keeps it current. A connection that was closed or lost has missed changes. */
  function follow() {
    let [links, hasMissed] = [0, false];
    const changes = ({ revision, keys, missed }) => {
      if (missed || hasMissed) {
        tree.reset();
        outdate("may have changed");
      }
      hasMissed = false;
      tree.apply(revision, keys);
      if (keys.some(key => key.id === shown?.id && key.version !== shown.version)) outdate("has changed");
    };
    tree.reset();
    stopFollowing = listen("ledger/changes", { changes }, () => { hasMissed = links++ > 0; });
  }

  /** Takes back the verdict about the key that is shown. */
  function outdate(how) {
    if (!shown) return;
    head.show([keyName(shown), ` ${how} since it was read.`], "The history below shows it as it was then.");
    again.hidden = false;
  }

  function openBlock(height) {
    block.show(height);
    command = /^\d{1,20}$/.test(height) ? `conclave block ${height}` : "";
  }

  function openKey(id, versions = VERSIONS) {
    [asked, shown, limit, save.hidden, again.hidden] = [id, null, versions, true, true];
    history.say("Reading the history…");
    newest(call("ledger/history", { key: id, limit }), read => {
      [shown, save.hidden] = [read, false];
      // A key that needs quotes is not offered for pasting into a shell.
      command = /^\w[\w/.-]{0,60}$/.test(read.id) ? `conclave history ${read.id}` : "";
      head.show(...historyVerdict(read));
      history.show(read, picture.proves);
      tree.select(read.id, read.version);
      foot.show(picture, command || "conclave history KEY");
    }, sentence => {
      head.show(...INVITATION);
      history.say(sentence);
      again.hidden = false;
      tree.select(null);
    });
  }

  async function saveHistory() {
    const { id } = shown;
    try {
      download(fileName(id, "history"), JSON.stringify(await call("ledger/history/whole", { key: id, limit: VERSIONS_MAX }), null, 2));
    } catch (error) {
      openDialog("The history was not saved", h("p", error.message));
    }
  }

  return { element, show };
}
