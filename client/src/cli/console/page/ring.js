// The replicas with their names, and the links between them that are broken. Shape and badge tell a state as well as colour does.

import { foreign, h, onResize, redraw, svg } from "./dom.js";
import { card } from "./frame.js";
import { protocol } from "./protocols.js";
import { capital, duration, spelled } from "./words.js";

/** The width of a name beside its replica, and the height of each of its lines. The style sheet has the same height. */
const NAME_WIDTH = 118;
const LINE = 16;

const BADGES = { liar: "alert", primary: "crown", silent: "cross", cut: "cut", catching_up: "down", waiting: "wait" };

/** The card with the ring. `controls(id)` may make an element that stands beside each of four replicas. */
export function ring(controls) {
  const drawing = svg("svg", { "aria-hidden": "true" });
  const area = h(".drawing", drawing);
  const labels = h("ul.labels");
  const body = h(".body", area, labels);
  const others = h("ul.followers");
  const { element, head } = card("ring", body, others);
  let picture = null;

  function show(next, note = "") {
    picture = next;
    const { replicas, primary, proves, rotates } = picture;
    const organizations = new Set(replicas.map(it => it.organization)).size;
    const noun = organizations === replicas.length ? "organization" : "replica";
    head(`${capital(spelled(replicas.length))} ${noun}${replicas.length > 1 ? "s" : ""}`, note, proves && primary !== null && !rotates ? "agreed" : "reported");
    body.className = replicas.length === 4 ? "body corners" : "body oval";
    others.hidden = picture.followers.length === 0;
    redraw(others, picture.followers, () => [true, false].map(observes => followers(picture.followers, observes)));
    showLabels(labels, picture, controls);
    draw();
  }

  function draw() {
    const { clientWidth: width, clientHeight: height } = area;
    if (!width) return;
    const count = picture.replicas.length;
    const plan = count === 4 ? corners(width, height) : oval(count, width, height);
    const facts = picture.replicas.map(it => [it.letter, look(it, picture), it.state, it.unlinked]);
    redraw(drawing, [width, height, facts], () => figure(picture, plan));
    if (count !== 4) placeLabels(labels, plan);
  }

  onResize(area, draw);
  return { element, show };
}

/** A line about the observers or the learners, which stand outside the ring because they have no vote. */
function followers(all, observes) {
  const names = all.filter(it => it.observes === observes).map(it => it.organization);
  const label = observes ? "Observing: " : "Joining: ";
  return names.length > 0 && h("li.cut", { title: names.join(", ") }, h("span.soft", label), names.map((name, i) => [i > 0 && ", ", foreign(name)]));
}

function look(replica, { primary }) {
  if (replica.lied && replica.state !== "silent") return "liar";
  return replica.id === primary && replica.state === "voting" ? "primary" : replica.state;
}

function words(replica, picture) {
  const { leader } = protocol(picture.protocol);
  // Only the corners have space for a sentence.
  const isBrief = picture.replicas.length !== 4;
  if (replica.state === "silent") {
    return replica.since_ms && !isBrief ? `No reply for ${duration(picture.time_ms - replica.since_ms)}` : "No reply";
  }
  if (replica.has_proof && !replica.lied) return "Evidence to explain";
  if (replica.accusers > 0 && !replica.lied) return "Accused of lying";
  if (isBrief && look(replica, picture) === "voting") return "";
  if (isBrief && look(replica, picture) === "primary") return picture.rotates ? "Proposer" : capital(leader);
  return {
    liar: replica.state === "cut" ? "Proven liar, cut off" : "Proven liar",
    primary: picture.rotates ? "Its turn to propose" : `${capital(leader)}: it proposes`,
    voting: "Voting",
    cut: "Cut off",
    catching_up: "Catching up",
    waiting: ["primary", "backup", "follower", "candidate"].includes(replica.role) ? `Waits for a ${leader}`
      : ["proposer", "validator"].includes(replica.role) ? "Not voting yet" : capital(replica.role ?? ""),
  }[look(replica, picture)];
}

function showLabels(labels, picture, controls) {
  const { replicas } = picture;
  redraw(labels, replicas.map(it => [it.id, it.name, it.label]), () =>
    replicas.map(it => h("li", h("b.cut", { title: it.name }, foreign(it.label)), h("span.status.cut"), controls?.(it.id))));
  labels.querySelectorAll(".status").forEach((status, i) => {
    const text = words(replicas[i], picture);
    status.dataset.look = look(replicas[i], picture);
    redraw(status, text, () => text);
  });
}

/** The places of four replicas, whose labels the style sheet puts into the corners. */
function corners(width, height) {
  const half = Math.min(width, height) / 2;
  const size = Math.min(29, half * 0.24);
  const radius = Math.min(half - 4, (half - size - 8) * Math.SQRT2);
  const middle = { x: width / 2, y: height / 2 };
  const places = [-0.75, -0.25, 0.25, 0.75].map(it => it * Math.PI)
    .map(angle => ({ x: middle.x + radius * Math.cos(angle), y: middle.y + radius * Math.sin(angle), angle, side: 0 }));
  return { middle, across: radius, down: radius, size, places, lines: 2 };
}

/**
 * The places of any other number, clockwise on an ellipse. They stand in rows of equal height, which leaves each name the same
 * number of `lines` on its `side`. An odd number puts the first replica at the top, below its name.
 */
function oval(count, width, height) {
  const [rows, first] = [Math.floor(count / 2), count % 2];
  const top = first * (2 * LINE + 24);
  const size = Math.min(20, (0.36 * (height - top)) / (rows + first / 2));
  const across = width / 2 - Math.min(NAME_WIDTH, 0.28 * width) - size - 8;
  const down = Math.min((height - top) / 2, Math.max(1.9 * across, 26 * rows));
  const middle = { x: width / 2, y: (height + top) / 2 };
  const pitch = (2 * down) / (rows + first / 2);
  const place = (y, side) => {
    const x = side * across * Math.sqrt(1 - (y / down) ** 2);
    // The badge goes to the lower corner that is away from the name.
    return { x: middle.x + x, y: middle.y + y, angle: side === 0 ? Math.PI / 4 : Math.PI / 2 + side * (Math.PI / 4), side };
  };
  const heights = Array.from({ length: rows }, (_, row) => pitch * (row + (1 + first) / 2) - down);
  const places = [...(first ? [place(-down, 0)] : []), ...heights.map(y => place(y, 1)), ...heights.reverse().map(y => place(y, -1))];
  return { middle, across, down, size, places, lines: Math.min(3, Math.floor(pitch / LINE)) };
}

/** Puts each name beside its replica. */
function placeLabels(labels, { middle, size, places, lines }) {
  labels.dataset.lines = lines;
  places.forEach(({ x, y, side }, i) => {
    const { style, dataset } = labels.children[i];
    const [near, far] = [`${middle.x + Math.abs(x - middle.x) + size + 8}px`, "0"];
    dataset.side = ["left", "top", "right"][side + 1];
    [style.top, style.left, style.right] = [`${side === 0 ? y - size - 6 : y}px`, side > 0 ? near : far, side < 0 ? near : far];
  });
}

function figure(picture, plan) {
  const { replicas } = picture;
  const { middle, across, down, size, places } = plan;
  const nodes = replicas.map((it, i) => node(it, look(it, picture), places[i], size));
  if (replicas.length === 4) return [allLinks(replicas, plan), nodes];
  const table = replicas.length > 1 && svg("ellipse.table", { cx: middle.x, cy: middle.y, rx: across, ry: down });
  return [table, brokenLinks(replicas, plan), nodes];
}

/** Each two indices of a list, the lower one first. */
const pairs = list => list.flatMap((_, j) => Array.from({ length: j }, (_, i) => [i, j]));

/** Four replicas have few enough links to show them all. */
function allLinks(replicas, { across, places }) {
  return pairs(replicas).map(([i, j]) => {
    const [one, other] = [replicas[i], replicas[j]];
    const isBroken = one.unlinked.includes(other.id) || one.state === "silent" || other.state === "silent";
    const [from, to] = j - i === 3 ? [places[j], places[i]] : [places[i], places[j]];
    const way = j - i === 2 ? "L" : `A${across} ${across} 0 0 1`;
    return svg(isBroken ? "path.link.broken" : "path.link", { d: `M${from.x} ${from.y}${way} ${to.x} ${to.y}` });
  });
}

/** The badge of a replica that is silent or cut off says it all, and its broken links would hide the others. */
function brokenLinks(replicas, { middle, places }) {
  const isAway = it => ["silent", "cut"].includes(it.state);
  const broken = pairs(replicas).filter(([i, j]) => replicas[i].unlinked.includes(replicas[j].id) && !isAway(replicas[i]) && !isAway(replicas[j]));
  // A straight line between neighbours would be hidden by them.
  return broken.map(([i, j]) => svg("path.link.broken", { d: `M${places[i].x} ${places[i].y}Q${middle.x} ${middle.y} ${places[j].x} ${places[j].y}` }));
}

function node(replica, kind, { x, y, angle }, size) {
  const side = size * 1.72;
  const shape = kind === "liar"
    ? svg("rect.shape", { x: -side / 2, y: -side / 2, width: side, height: side, rx: size / 4, transform: "rotate(45)" })
    : svg("circle.shape", { r: size });
  const badge = Math.max(6, size * 0.42);
  const out = size + badge * 0.35;
  return svg(`g.node.${kind}`, { transform: `translate(${x} ${y})` },
    svg("title", replica.name),
    svg("circle.halo", { r: size * 1.2 }),
    shape,
    svg("text", { y: size * 0.32, style: { "font-size": `${size * 0.95}px` } }, replica.letter),
    BADGES[kind] && svg("g.badge", { transform: `translate(${out * Math.cos(angle)} ${out * Math.sin(angle)})` },
      svg("circle", { r: badge }),
      svg("use", { href: `#i-${BADGES[kind]}`, x: -badge * 0.62, y: -badge * 0.62, width: badge * 1.24, height: badge * 1.24 })));
}
