// The card that replays a block or a change of primary in slow motion, with play, step and scrub.

import { call } from "./api.js";
import { isOfMembers } from "./chain.js";
import { download, foreign, h, icon, onResize, redraw, svg } from "./dom.js";
import { card } from "./frame.js";
import { lastBlock } from "./last-block.js";
import { protocol } from "./protocols.js";
import { axis, sequence } from "./sequence.js";
import { capital, cut, duration, millis, named, number, spelled } from "./words.js";

/** The times that a replay takes at each of its speeds. */
const LENGTHS_MS = [8000, 16_000, 4000];

/** A larger cluster has thin lanes, and a letter in place of each vote. */
const WIDE_MAX = 7;

/** In a larger cluster only the leader's lane has a name. */
const NAMED_MAX = 16;

/** The time between two questions for a replay while there is none. */
const RETRY_MS = 1500;

/** The time for which a replay that is over stays, before a newer one takes its place. */
const STAY_MS = 5000;

/**
 * The card. It shows the `kinds` "block" and "change", with a switch if it has both. With the number of a demonstration's
 * `step` it shows what was recorded in that step, and otherwise the latest.
 */
export function replay(kinds, step = null) {
  const drawing = svg("svg", { role: "img" });
  const area = h(".drawing", drawing);
  const [names, side, caption, ticks] = [h("ol.names"), h(".side"), h("p.caption", { "aria-live": "polite" }), h(".ticks", { "aria-hidden": "true" })];
  const scrub = h("input", { type: "range", min: 0, max: 1000, step: 5, "aria-label": "Time", oninput: () => pause(scrub.value / 1000) });
  const run = h("button.main.run", { onclick: () => (frame ? pause(now) : play()) });
  const speed = h("button.speed", { title: "Change the speed", onclick: () => { length = (length + 1) % LENGTHS_MS.length; draw(); } });
  const stepper = (name, symbol, by) => h("button.icon", { "aria-label": name, onclick: () => stepBy(by) }, icon(symbol));
  const player = h(".player", names, area, side, caption, run, h(".scrub", scrub, ticks),
    h(".row.steps", stepper("Step back", "prev", -1), stepper("Step forward", "next", 1), speed));
  const [empty, last] = [h("p.empty"), lastBlock()];
  const choices = kinds.map(it => h("button", { onclick: () => choose(it) }));
  const switcher = kinds.length > 1 && h(".switch", choices);
  const { element, head } = card("replay", switcher, player, last.element, empty);

  let picture = null, kind = kinds[0], shown = null, write = null;
  let now = 1, frame = 0, length = 0, askedAt = -Infinity, pausedAt = 0, questions = 0, replays = 0;

  function show(next) {
    picture = next;
    // A step of the story keeps its replay. The screen "Cluster" shows today's members.
    const members = ({ replicas }) => String(replicas.map(it => it.id));
    if (switcher && shown && members(shown.cluster) !== members(next)) choose(kind);
    const isOver = switcher && now >= 1 && performance.now() - pausedAt > STAY_MS;
    const isDue = !shown || (isOver && (kind === "block" ? next.height > shown.cluster.height : next.view !== shown.view));
    if (isDue && !write && performance.now() - askedAt > RETRY_MS) load();
    draw();
  }

  function choose(next) {
    kind = next;
    write = null;
    begin(null);
    load();
  }

  async function load() {
    const [question, before] = [++questions, shown];
    askedAt = Infinity;
    const found = await (step ? call(`replay/step/${step}`) : call(`replay/${kind}`).then(ofTodaysMembers)).catch(() => null);
    if (!found && picture && kind === "block") await last.load(picture.height);
    askedAt = performance.now();
    if (question !== questions) return;
    // The user may have taken hold of the replay meanwhile.
    if (before && ((found && found.height === before.height && found.view === before.view) || now < 1)) before.cluster = { ...before.cluster, height: picture.height };
    else begin(found);
  }

  /** The lanes and the quorum are those of today's members, so a block from before a voter joined or left would look wrong. */
  async function ofTodaysMembers(found) {
    if (found?.kind !== "block") return found;
    const blocks = await call(`chain/${found.height}/1`).catch(() => null);
    return !blocks || isOfMembers(blocks[0], found.cluster) ? found : null;
  }

  /** Replays the page's own write, given as the reply of `put` with its `key` and `value`. */
  function showWrite(written) {
    questions++;
    kind = "block";
    write = written;
    begin(written.replay);
  }

  function begin(found) {
    const cluster = found && { ...found.cluster, replicas: named(found.cluster.replicas) };
    const phases = (found && protocol(cluster.protocol)[found.kind]?.(cluster)) || [];
    const arrows = found?.arrows.filter(arrow => phases.some(phase => phase.message === arrow.message)) ?? [];
    shown = arrows.length > 0 ? { ...found, arrows, scale: axis(phases, arrows), lanes: lanesOf(found, cluster), cluster, signers: null, loadedAt: performance.now() } : null;
    replays++;
    if (shown?.kind === "block" && cluster.proves) loadSigners(shown);
    pause(1);
    if (shown && !matchMedia("(prefers-reduced-motion: reduce)").matches) play();
  }

  /** Until it has its certificate, a block is shown with the votes that the replicas report. */
  async function loadSigners(block) {
    const found = await call(`chain/${block.height}/1`).catch(() => null);
    if (found?.[0].signers.length > 0) block.signers = found[0].signers;
    draw();
  }

  function play() {
    if (now >= 1) now = 0;
    let before = performance.now();
    const advance = () => {
      const time = performance.now();
      now = Math.min(1, now + (time - before) / LENGTHS_MS[length]);
      before = time;
      [frame, pausedAt] = [now < 1 ? requestAnimationFrame(advance) : 0, time];
      draw();
    };
    advance();
  }

  function pause(at) {
    cancelAnimationFrame(frame);
    [frame, now, pausedAt] = [0, at, performance.now()];
    draw();
  }

  function stepBy(by) {
    const stops = [0, ...shown.scale.phases.map(phase => phase.right)];
    pause(by > 0 ? stops.find(stop => stop > now) ?? 1 : stops.filter(stop => stop < now).pop() ?? 0);
  }

  function draw() {
    if (!picture) return;
    const words = protocol(picture.protocol);
    const stored = kind === "block" && !shown && !write ? last.block() : null;
    if (stored) head(stored.count > 0 ? "The last block with transactions" : "The last block", `block ${number(stored.height)}`, stored.mark);
    else head(...heading(kind, shown, write, words, step), "reported", kinds.length > 1 ? "Reported" : "Arrows and times are reported");
    if (switcher) switcher.hidden = Boolean(picture.rotates);
    choices.forEach((choice, i) => {
      redraw(choice, words.leader, () => (kinds[i] === "block" ? "Latest block" : `Change of ${words.leader}`));
      choice.ariaPressed = String(kinds[i] === kind && !write);
    });
    [player.hidden, last.element.hidden, empty.hidden] = [!shown, !stored, Boolean(shown ?? stored)];
    if (!shown) return redraw(empty, [kind, write?.height], () => absence(kind, write, words));

    const { scale, lanes, arrows } = shown;
    const { clientWidth: width, clientHeight: height } = area;
    const phase = scale.phaseAt(now);
    redraw(names, lanes, () => lanes.map(lane => nameOf(lane, lanes.length)));
    if (width > 0) redraw(drawing, [replays, width, height, now], () => sequence({ lanes, arrows, scale, now, width, height }));
    drawing.ariaLabel = `${arrows.length} messages in ${millis(scale.last - scale.first)} ms`;
    redraw(caption, phase.caption, () => phase.caption);
    redraw(run, Boolean(frame), () => (frame ? [icon("pause"), "Pause"] : [icon("play"), "Play"]));
    const slower = Number(((LENGTHS_MS[length] * 1000) / (scale.last - scale.first)).toPrecision(2));
    redraw(speed, slower, () => (slower >= 1 ? `${number(slower)}× slower` : `${number(1 / slower)}× faster`));
    redraw(ticks, replays, () => [...scale.phases.map(it => [it.left, it.from]), [1, scale.last]].map(([place, us]) =>
      h("span", { style: { left: `${place * 100}%` } }, place === 0 ? "0" : millis(us - scale.first), place === 1 && " ms")));
    scrub.value = now * 1000;
    scrub.style.setProperty("--at", `${now * 100}%`);
    scrub.ariaValueText = `${millis(scale.timeAt(now) - scale.first)} ms, ${phase.plain}`;
    const votes = tally(shown, now);
    redraw(side, [replays, votes, now >= 1], () => sideOf(votes, shown, write, now >= 1));
  }

  onResize(area, draw);
  return { element, show, showWrite };
}

/** @returns {[string, string]} The card's title, and the note beside it. */
function heading(kind, shown, write, { leader, view }, step) {
  if (write) return ["Your write in slow motion", `${cut(write.key, 24)} = “${cut(write.value, 24)}”`];
  if (kind === "block") return ["One block in slow motion", shown && `block ${number(shown.height)}`];
  return [`The ${step ? "" : "last "}change of ${leader}`, shown && `to ${view} ${shown.view}, ${duration(shown.age_ms + performance.now() - shown.loadedAt)} ago`];
}

function absence(kind, write, { leader }) {
  if (write) return [`Your write is in block ${number(write.height)}, but the replicas have no notes of its messages.`, write.receipt && receiptButton(write)];
  return kind === "block" ? "No block is known." : `The replicas remember no change of ${leader} since the members or limits last changed.`;
}

const receiptButton = ({ height, receipt }) =>
  h("button.link.receipt", { onclick: () => download(`receipt-${height}.json`, receipt) }, icon("down"), "Get your receipt");

function lanesOf({ arrows, primary, kind }, { replicas, protocol: name }) {
  const { leader } = protocol(name);
  const lanes = replicas.map(({ id, short, letter, state }) => {
    const isAbsent = !arrows.some(arrow => arrow.from === id || arrow.to === id);
    const away = state === "silent" ? "no reply" : "no messages";
    return { id, short, letter, isAbsent, note: id === primary ? (kind === "change" ? `new ${leader}` : leader) : isAbsent ? away : "" };
  });
  const client = { id: null, short: "You", letter: "", isAbsent: false, note: "client" };
  return arrows.some(arrow => arrow.from === null) ? [client, ...lanes] : lanes;
}

function nameOf({ id, short, note, isAbsent }, count) {
  if (count > NAMED_MAX + 1) return h("li.thin", id !== null && !isAbsent && note && h("b", capital(note)), id === null && h("b", "You"));
  if (count > WIDE_MAX + 1) return h(isAbsent ? "li.thin.soft" : "li.thin", h(note && !isAbsent ? "b.cut" : ".cut", { title: short }, foreign(short)));
  return h(isAbsent ? "li.soft" : "li", h("b.cut", { title: short }, foreign(short)), count <= 5 && note && h("span.soft", note));
}

/** For each replica, whether it has cast its deciding vote by `now`. */
function tally({ kind, arrows, voted_us, primary, scale, signers, cluster: { replicas, proves } }, now) {
  const isPast = us => us !== undefined && (now >= 1 || scale.placeOf(us) < now);
  const sent = (id, ...messages) => arrows.some(it => it.from === id && messages.includes(it.message) && isPast(it.sent_us));
  return replicas.map(({ id }) => {
    if (kind === "change") return { id, voted: sent(id, "view-change", "voted", "promise", "do-view-change", "ack-epoch") || (id === primary && sent(id, "request-vote", "new-view", "prepare", "new-epoch", "append")) };
    if (signers) {
      const signer = signers.find(it => it.id === id);
      return { id, signer, voted: Boolean(signer) && (now >= 1 || isPast(voted_us[id])) };
    }
    // A leader that is trusted tells nobody when its own disk has the block.
    return { id, voted: isPast(voted_us[id]) || (!proves && id === primary && isPast(Math.min(...Object.values(voted_us)))) };
  });
}

/** The column beside the lanes. */
function sideOf(votes, { kind, lanes, signers, cluster: { quorum, enough, proves, protocol: name } }, write, isOver) {
  const count = votes.filter(vote => vote.voted).length;
  const [verb, reached] = kind === "change" ? ["voted", `That elects the ${protocol(name).leader}.`] : [signers ? "signed" : proves ? "voted" : "saved it", "That decides the block."];
  // Only what was decided is replayed, but a replica that has restarted or left no longer reports its vote.
  const lacking = isOver ? "No more are on record." : `${capital(spelled(quorum))} are needed.`;
  const top = h(".total", h("b", `${count} of ${votes.length} ${count === 1 ? "has" : "have"} ${verb}`),
    h("span.soft", count < quorum ? lacking : reached));
  const yours = write && h("li.yours", !write.receipt ? "There is no receipt." : isOver ? receiptButton(write) : [icon("file"), `A receipt takes ${enough} replies.`]);
  const replicas = lanes.filter(lane => lane.id !== null).map(lane => ({ ...lane, ...votes.find(vote => vote.id === lane.id) }));
  if (replicas.length > WIDE_MAX) {
    return [top, h("ol", yours, h("li.pips", replicas.map(it => h(it.voted ? "span" : "span.none", { title: it.short }, it.letter))))];
  }
  // Only the genesis proves whose key has signed.
  const who = (short, signer) => (signer?.in_genesis === false ? h("span.cut", { title: signer.key }, `Key ${signer.key.slice(0, 4)}…`) : h("bdi.hand.cut", short));
  const row = ({ short, voted, signer, isAbsent }) => h("li", voted
    ? h(".vote", icon(signer ? "proven" : "reported"), who(short, signer), signer && h("code.soft.end", `${signer.signature.slice(0, 4)}…`))
    : h(".vote.none", h("span.cut", isAbsent ? ["Nothing from ", foreign(short)] : count >= quorum && !signer && "Not needed")));
  return [top, h("ol", yours, replicas.map(row))];
}
