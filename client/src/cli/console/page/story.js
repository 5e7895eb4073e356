// The screen "Story": one step of a demonstration at a time. No step ends by itself, and Back undoes nothing.

import { call } from "./api.js";
import { latencyChart, writesChart } from "./charts.js";
import { fill, h, icon, redraw } from "./dom.js";
import { expulsion } from "./expulsion.js";
import { faults } from "./faults.js";
import { comparison } from "./finale.js";
import { card, mark, openDialog, verdict } from "./frame.js";
import { proofOr } from "./proof.js";
import { replay } from "./replay.js";
import { ring } from "./ring.js";
import { sentences } from "./verdict.js";

export const story = { id: "story", title: "Story", exists: state => state.board?.steps.length > 0, create };

/** A presenter's clicker sends the page keys or the arrow keys. */
const KEYS = { ArrowLeft: -1, PageUp: -1, ArrowRight: 1, PageDown: 1 };

/** For each `Scene` of demonstration.rs, a function that takes the number of a step, and makes `{ element, show(state, step) }`. */
const SCENES = {
  block: number => besideRing(replayOf("block", number)),
  change: number => besideRing(replayOf("change", number)),
  charts: () => besideRing(charts()),
  exhibits: () => besideRing(exhibits()),
  proof: () => besideRing(proofOr(liarOfStory, charts())),
  vote: () => expulsion(proofOr(liarOfStory, charts())),
  comparison,
  faults: () => faults(proofOr(({ picture, board }) => picture.replicas.find(it => it.has_proof && board.replicas?.[it.id] === "lies"), charts())),
};

function create() {
  let state = null, step = null, isAsking = false;
  /** The number of the step that Back led to; `null` follows the story. */
  let chosen = null;
  const scenes = new Map();
  const skip = h("button.quiet", { id: "skip", onclick: () => ask("skip") }, "Skip the story");
  const details = h("button", { id: "details", onclick: () => openDetails(step) }, "Details");
  const head = verdict(skip, details);
  const stage = h(".stage");
  const back = h("button", { id: "back", onclick: () => go(-1) }, icon("left"), "Back");
  const next = h("button.main", { id: "next", onclick: () => go(1) }, "Next", icon("right"));
  const [before, counter, after] = [h("span.soft.cut"), h(".counter"), h("span.soft.cut")];
  const element = h(".screen.story", head.element, stage, h("footer.controls", back, before, counter, after, next));

  function show(newState = state) {
    state = newState;
    const { steps, total, next: waiting } = state.board;
    step = steps.find(it => it.number === chosen) ?? steps.at(-1);
    const [earlier, later] = [-1, 1].map(by => steps[steps.indexOf(step) + by]);
    if (!scenes.has(step.number)) scenes.set(step.number, SCENES[step.slide.scene](step.number));
    const scene = scenes.get(step.number);
    if (scene.element.parentNode !== stage) fill(stage, scene.element);
    scene.show(state, step);

    const [headline, text] = words(step, state.picture);
    head.show(headline, text);
    skip.hidden = step.number !== 1 || waiting === null;
    details.hidden = step.lines.length === 0;
    before.textContent = earlier?.slide.title ?? "";
    after.textContent = later?.slide.title ?? waiting ?? (step.number === total ? "" : "This step is running…");
    // A button that is disabled would lose the keyboard's focus.
    back.ariaDisabled = String(!earlier);
    next.ariaDisabled = String(!later && waiting === null);
    redraw(counter, step.number, () => [
      h("b", `Step ${step.number} of ${total}`),
      h("div", { "aria-hidden": "true" }, Array.from({ length: total }, (_, i) => h(i + 1 < step.number ? "i.done" : i + 1 === step.number ? "i.now" : "i"))),
    ]);
  }

  function go(by) {
    const { steps } = state.board;
    const target = steps[steps.indexOf(step) + by];
    if (!target) return by > 0 && ask("next");
    chosen = target === steps.at(-1) ? null : target.number;
    show();
  }

  async function ask(what) {
    if (isAsking || state.board.next === null) return;
    [isAsking, chosen] = [true, null];
    // A refusal means that the story has just moved on, and the board will show that.
    await call("ask", what).catch(() => null);
    isAsking = false;
  }

  addEventListener("keydown", event => {
    const isSliding = event.target instanceof HTMLInputElement && event.key.startsWith("Arrow");
    const isPlain = !(event.altKey || event.ctrlKey || event.metaKey || event.repeat);
    if (!KEYS[event.key] || !isPlain || isSliding || !element.isConnected || document.querySelector("dialog[open]")) return;
    event.preventDefault();
    go(KEYS[event.key]);
  });

  return { element, show };
}

function words({ slide, outcome }, picture) {
  if (slide.scene === "faults") return sentences(picture);
  if (!outcome) return [`${slide.title}…`, slide.intro];
  const emphasis = outcome.is_alarming ? "em.alarm" : "em";
  return [outcome.headline.split("*").map((part, i) => (i % 2 ? h(emphasis, part) : part)), outcome.text];
}

function openDetails({ lines }) {
  openDialog("Details for operators", h("ul.advice", lines.map(line => h("li", h("code", line)))));
}

/** The ring of the running cluster, and beside it a panel above the step's figures. */
function besideRing(panel) {
  const [members, numbers] = [ring(), h("ul.card.figures")];
  const element = h(".cards.scene", members.element, h(".cards.panel", panel.element, numbers));
  const figure = ({ value, label, is_proven }) => h("li", h(".row", h("b", value), is_proven && mark("proven")), h("span.soft", label));
  const show = (state, step) => {
    members.show(state.picture, "right now");
    redraw(numbers, Boolean(step.outcome), () => step.outcome?.figures.map(figure) ?? h("li.soft.running", "The step is running on real processes."));
    panel.show(state, step);
  };
  return { element, show };
}

/** The replica that lies in the story, once that is proven. It may have lost its seat since. */
function liarOfStory({ picture, board }) {
  return picture.liars.includes(board.liar) && { id: board.liar, lied: true };
}

function charts() {
  const both = [writesChart(), latencyChart()];
  return { element: h(".cards.charts", both.map(it => it.element)), show: () => both.forEach(it => it.show()) };
}

/** The charts while the step runs, and then its replay, which is of this kind. */
function replayOf(kind, number) {
  const [running, player] = [charts(), replay([kind], number)];
  const show = (state, step) => {
    [running.element.hidden, player.element.hidden] = [Boolean(step.outcome), !step.outcome];
    if (step.outcome) player.show(state.picture);
    else running.show();
  };
  return { element: h(".cards", running.element, player.element), show };
}

function exhibits() {
  const list = h("ul.exhibits");
  const { element, head } = card("checked", list);
  const exhibit = ({ title, text, note, holds }) => h(holds ? "li" : "li.fails",
    h("b.row", icon(holds ? "proven" : "warn"), title), h("bdi", text), h("span.soft", note));
  const show = (_, { slide, outcome }) => {
    head(slide.title, "", outcome && "proven");
    redraw(list, Boolean(outcome), () => outcome?.exhibits.map(exhibit));
  };
  return { element, show };
}
