// The screen "Cluster": the verdict, the ring, a replay, the charts and the latest blocks.

import { call } from "./api.js";
import { chain } from "./chain.js";
import { latencyChart, writesChart } from "./charts.js";
import { h } from "./dom.js";
import { legend, openDialog, verdict } from "./frame.js";
import { proof } from "./proof.js";
import { replay } from "./replay.js";
import { ring } from "./ring.js";
import { openAdvice, sentences } from "./verdict.js";

export const cluster = { id: "cluster", title: "Cluster", create };

function create() {
  let picture = null;
  const advice = h("button", { id: "advice", onclick: () => openAdvice(picture) }, "What to do");
  const proofs = h("button", { id: "proofs", onclick: () => openProofs(picture) }, "See the proof");
  let prefix = "";
  const write = h("button.main.demo-only", { id: "write", onclick: () => openForm(prefix, onWritten) }, "Write something");
  // If the cluster does not tell, the form's own error does.
  call("put/prefix").then(reply => { [prefix, write.hidden] = [reply.prefix, reply.prefix === null]; }, () => null);
  const head = verdict(advice, proofs, write);
  const [player, blocks] = [replay(["block", "change"]), chain()];
  const [upper, lower] = [[ring(), player], [writesChart(), latencyChart(), blocks]];
  const foot = legend();
  const row = (name, cards) => h(`.cards.${name}`, cards.map(it => it.element));
  const element = h(".screen.cluster", head.element, row("upper", upper), row("lower", lower), foot.element);

  function show(state) {
    picture = state.picture;
    const [headline, text] = sentences(picture);
    head.show(headline, text);
    advice.hidden = picture.findings.length === 0;
    proofs.hidden = !picture.replicas.some(replica => replica.has_proof);
    for (const part of [...upper, ...lower]) part.show(picture);
    foot.show(picture, "conclave status");
  }

  function onWritten(written) {
    player.showWrite(written);
    blocks.hold(written.height);
  }

  return { element, show };
}

function openProofs({ replicas }) {
  const cards = replicas.filter(replica => replica.has_proof).map(replica => {
    const { element, show } = proof();
    show(replica);
    return element;
  });
  openDialog("What the signatures prove", cards);
}

/** Asks for a key and a value, writes them, and passes the server's reply on. */
function openForm(prefix, onWritten) {
  const field = (name, more) => h("input", { name, autocomplete: "off", spellcheck: "false", ...more });
  const key = field("key", { value: `${prefix}greeting`, required: true, maxlength: 4096 });
  const value = field("value", { value: "hello" });
  const [button, problem] = [h("button.main", "Write"), h("p.alarm", { role: "alert" })];
  let isInDoubt = false;
  const onsubmit = async event => {
    event.preventDefault();
    const write = { key: key.value, value: value.value };
    [button.disabled, button.textContent, problem.textContent] = [true, "Writing…", ""];
    try {
      onWritten({ ...write, ...await call("put", write) });
      if (button.isConnected) dialog.close();
    } catch (error) {
      const earlier = isInDoubt ? " An earlier attempt may have taken effect, or may still." : "";
      [button.disabled, button.textContent, problem.textContent] = [false, "Write", error.message + earlier];
      isInDoubt ||= error.isUnknown;
    }
  };
  const dialog = openDialog("Write something", h("form", { onsubmit },
    h("p.soft", "This is a real write with this client’s key. The ledger keeps it for good."),
    h("label", "Key", key), h("label", "Value", value), problem, button));
  key.focus();
  key.select();
}
