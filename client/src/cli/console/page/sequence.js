// Draws the messages of a replay as a sequence diagram.
//
// One phase may take a hundred times as long as another, so each gets a least width, and the axis is marked with the
// time at which each begins. A place on the axis is a number from 0 to 1.

import { svg } from "./dom.js";

/** The height of the names of the phases. The style sheet has the same. */
const HEAD = 46;

/** The share of the axis that is divided evenly among the phases. The rest is divided by their times. */
const EVEN = 0.72;

/** The width that a phase needs so that its names, in full size, stay clear of its neighbours'. */
const NAME_WIDTH = 64;

/** The phases that have messages, each with its times and places, and functions that convert between the two. */
export function axis(allPhases, arrows) {
  const phases = allPhases.filter(phase => arrows.some(arrow => arrow.message === phase.message)).map(phase => ({ ...phase }));
  let begun = -Infinity;
  for (const phase of phases) {
    const sent = arrows.filter(arrow => arrow.message === phase.message).map(arrow => arrow.sent_us);
    begun = phase.from = Math.max(begun + 1, Math.min(...sent));
  }
  const [first, last] = [phases[0].from, Math.max(begun + 1, ...arrows.map(arrow => arrow.arrived_us))];
  let place = 0;
  phases.forEach((phase, i) => {
    phase.to = phases[i + 1]?.from ?? last;
    phase.left = place;
    place = phase.right = i + 1 === phases.length ? 1 : place + EVEN / phases.length + ((1 - EVEN) * (phase.to - phase.from)) / (last - first);
  });
  const phaseAt = at => phases.find(phase => at <= phase.right) ?? phases.at(-1);
  return {
    phases,
    phaseAt,
    first,
    last,
    placeOf(us) {
      const { from, to, left, right } = phases.find(phase => us < phase.to) ?? phases.at(-1);
      return Math.min(1, Math.max(0, left + ((right - left) * (us - from)) / (to - from)));
    },
    timeAt(at) {
      const { from, to, left, right } = phaseAt(at);
      return from + ((to - from) * (at - left)) / (right - left);
    },
  };
}

/** The diagram at the place `now`. A lane has the `id` of its replica, or `null` for the client. */
export function sequence({ lanes, arrows, scale, now, width, height }) {
  const x = place => 8 + (width - 16) * place;
  const y = id => HEAD + ((lanes.findIndex(lane => lane.id === id) + 0.5) * (height - HEAD)) / lanes.length;
  const current = scale.phaseAt(now);
  const isNarrow = (EVEN * (width - 16)) / scale.phases.length < NAME_WIDTH;
  const heads = scale.phases.map((phase, i) => {
    const [left, right] = [x(phase.left), x(phase.right)];
    const middle = (left + right) / 2;
    // Short phases are narrower than their names, so the names take turns in two rows.
    const baseline = isNarrow && i % 2 ? 37 : 21;
    return svg(`g.${phase === current ? "current" : ""}.${isNarrow ? "narrow" : ""}`,
      phase === current && svg("rect", { x: left, y: 0, width: right - left, height, rx: 8 }),
      phase.left > 0 && phase !== current && phase.left !== current.right && svg("path.grid", { d: `M${left} 8V${height - 6}` }),
      svg("text.b.m", { x: middle, y: baseline }, phase.plain),
      !isNarrow && svg("text.s.m", { x: middle, y: 37 }, phase.paper));
  });
  const lines = lanes.map(lane => svg(lane.isAbsent ? "path.lane.absent" : "path.lane", { d: `M0 ${y(lane.id)}H${width}` }));
  const drawn = arrows.map(({ message, from, to, sent_us, arrived_us }) => {
    const [sent, arrived] = [scale.placeOf(sent_us), scale.placeOf(arrived_us)];
    const isFuture = now <= sent && now < 1;
    const part = isFuture || now >= arrived ? 1 : (now - sent) / (arrived - sent);
    const kind = isFuture ? "future" : message === current.message || part < 1 ? "live" : "past";
    return arrow(kind, x(sent), y(from), (x(arrived) - x(sent)) * part, (y(to) - y(from)) * part);
  });
  const cursor = svg("path.cursor", { d: `M${x(now)} ${height}V${HEAD + 5}l-4 -6h8l-4 6` });
  return [heads, lines, svg(lanes.length > 6 ? "g.dense" : "g", drawn), cursor];
}

function arrow(kind, x, y, dx, dy) {
  const length = Math.hypot(dx, dy);
  return svg(`g.arrow.${kind}`, { transform: `translate(${x} ${y}) rotate(${(Math.atan2(dy, dx) * 180) / Math.PI})` },
    svg("path.shaft", { d: `M0 0H${Math.max(0, length - 5)}` }),
    svg("circle", { r: 3 }),
    length > 6 && svg("path", { d: `M${length} 0l-9 3.4v-6.8z` }));
}
