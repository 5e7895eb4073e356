// The story's last step, in which the audience breaks the cluster with buttons beside the ring.

import { call } from "./api.js";
import { h, icon, redraw } from "./dom.js";
import { card } from "./frame.js";
import { ring } from "./ring.js";
import { capital } from "./words.js";

/** Each `Act` of demonstration.rs, with the `Harm` that it leaves and its meaning. */
const ACTS = [
  ["kill", "killed", "Kill the process of"],
  ["cut", "cut", "Cut the network of"],
  ["wipe", null, "Wipe the disk of"],
  ["flip", null, "Flip a byte on the disk of"],
  ["lie", "lies", "Lie as"],
  ["repair", null, "Repair"],
];

/** The scene. `panel` stands beside the ring. */
export function faults(panel) {
  let state = null;
  const buttons = [];
  const members = ring(controls);
  const list = h("ul.news", { "aria-live": "polite" });
  const news = card("log", list);
  const element = h(".cards.scene.audience", members.element, h(".cards.panel", panel.element, news.element));

  function controls(id) {
    const { name } = state.picture.replicas.find(it => it.id === id);
    return h(".faults", { role: "group", "aria-label": name }, ACTS.map(([act, harm, meaning]) => {
      // A refusal means that another button came first, and the board will show that.
      const onclick = () => button.ariaDisabled !== "true" && call("ask", { replica: { id, act } }).catch(() => null);
      const label = `${meaning} ${name}`;
      const button = h("button", { onclick, title: label, "aria-label": label, "data-act": `${act}-${id}` }, icon(act), capital(act));
      buttons.push({ button, id, act, harm });
      return button;
    }));
  }

  function show(newState, step) {
    state = newState;
    const { replicas: harms, busy, news: lines } = state.board;
    members.show(state.picture);
    for (const { button, id, act, harm } of buttons) {
      const done = harms?.[id] ?? "none";
      button.ariaDisabled = String(busy || !harms || done === harm || (act === "repair" && done === "none"));
      if (harm) button.ariaPressed = String(done === harm);
    }
    news.head(step.slide.title, busy ? "Working…" : step.slide.intro);
    const hint = "Kill one replica, and the ledger goes on. Kill a second, and it stops rather than risk a mistake. Repair either, and it goes on again.";
    redraw(list, lines, () => (lines.length > 0 ? lines.map(line => h("li.cut", { title: line }, `${line}.`)).reverse() : h("li", hint)));
    panel.show(state, step);
  }

  return { element, show };
}
