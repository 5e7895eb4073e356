// The replicas and their links. Shape and badge tell a state as well as colour does.

import { foreign, h, onResize, redraw, svg } from "./dom.js";
import { card } from "./frame.js";
import { protocol } from "./protocols.js";
import { capital, duration, spelled } from "./words.js";

/** In a larger cluster only broken links are drawn, and only replicas that stand out are listed. */
const ALL_LINKS_MAX = 7;
const LISTED_MAX = 4;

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
    body.classList.toggle("corners", replicas.length === 4);
    others.hidden = picture.followers.length === 0;
    redraw(others, picture.followers, () => [true, false].map(observes => followers(picture.followers, observes)));
    showLabels(labels, picture, controls);
    draw();
  }

  function draw() {
    const { clientWidth: width, clientHeight: height } = area;
    if (!width) return;
    const facts = picture.replicas.map(it => [it.letter, look(it, picture), it.state, it.unlinked]);
    redraw(drawing, [width, height, facts], () => figure(picture, width, height));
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
  if (replica.state === "silent") {
    return replica.since_ms ? `No reply for ${duration(picture.time_ms - replica.since_ms)}` : "No reply";
  }
  if (replica.has_proof && !replica.lied) return "Evidence to explain";
  if (replica.accusers > 0 && !replica.lied) return "Accused of lying";
  // The names of five to seven replicas leave the ring little space.
  if (picture.replicas.length > 4 && look(replica, picture) === "voting") return "";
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
  const standsOut = it => look(it, picture) !== "voting" || it.accusers > 0;
  const listed = replicas.length > ALL_LINKS_MAX ? replicas.filter(standsOut).slice(0, LISTED_MAX - 1) : replicas;
  const rest = replicas.filter(it => !listed.includes(it));
  redraw(labels, [listed.map(it => [it.id, it.name]), rest.length], () => [
    listed.map(it => h("li", h("b.cut", { title: it.name }, replicas.length !== 4 && h("span.who", it.letter), foreign(it.name)), h("span.status.cut"), controls?.(it.id))),
    rest.length > 0 && h("li", h("b", `${rest.length} others`), h("span.status.cut")),
  ]);
  const lines = listed.map(it => [look(it, picture), words(it, picture)]);
  lines.push(["voting", `${rest.filter(it => it.state === "voting").length} of them vote`]);
  labels.querySelectorAll(".status").forEach((status, i) => {
    status.dataset.look = lines[i][0];
    redraw(status, lines[i], () => lines[i][1]);
  });
}

function figure(picture, width, height) {
  const { replicas } = picture;
  const count = replicas.length;
  const half = Math.min(width, height) / 2;
  const size = count <= 4 ? Math.min(29, half * 0.24) : Math.min(19, half * 0.19, (Math.PI * half) / (count * 1.35));
  const radius = count === 1 ? 0 : count === 4 ? Math.min(half - 4, (half - size - 8) * Math.SQRT2) : half - size - 8;
  const start = count === 4 ? -0.75 * Math.PI : -0.5 * Math.PI;
  const places = replicas.map((_, i) => {
    const angle = start + (2 * Math.PI * i) / count;
    return { x: width / 2 + radius * Math.cos(angle), y: height / 2 + radius * Math.sin(angle), angle };
  });
  const links = [];
  const isMany = count > ALL_LINKS_MAX;
  if (isMany) links.push(svg("circle.link", { cx: width / 2, cy: height / 2, r: radius }));
  replicas.forEach((one, i) => replicas.slice(i + 1).forEach((other, offset) => {
    const j = i + 1 + offset;
    const isBroken = one.unlinked.includes(other.id) || one.state === "silent" || other.state === "silent";
    // The badge of a replica that is silent or cut off says it all, and its 30 broken links would hide the others.
    if (isMany && (!isBroken || [one, other].some(it => ["silent", "cut"].includes(it.state)))) return;
    const [from, to] = i === 0 && j === count - 1 ? [places[j], places[i]] : [places[i], places[j]];
    const way = offset === 0 || j - i === count - 1 ? `A${radius} ${radius} 0 0 1` : "L";
    links.push(svg(isBroken ? "path.link.broken" : "path.link", { d: `M${from.x} ${from.y}${way} ${to.x} ${to.y}` }));
  }));
  const middle = isMany && [
    svg("text.count", { x: width / 2, y: height / 2 + 4 }, `${picture.voting} of ${count}`),
    svg("text.s.m", { x: width / 2, y: height / 2 + 24 }, "vote"),
  ];
  return [links, replicas.map((it, i) => node(it, look(it, picture), places[i], size)), middle];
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
