// The story's comparison of protocols: what each costs, and what the same lie does to each.

import { h, icon, redraw } from "./dom.js";
import { millis, number, spelled } from "./words.js";

const COSTS = [
  { label: "Writes a second", of: it => it.writes_per_second, format: number },
  { label: "Median latency", of: it => it.latency_us, format: us => `${millis(us)} ms` },
  { label: "CPU for one write", of: it => it.cpu_us, format: us => `${number(us)} µs` },
];

/** The scene. */
export function comparison() {
  const element = h(".comparison");
  const show = (_, { outcome, contenders: all }) => redraw(element, [Boolean(outcome), all], () => {
    if (all.length === 0) return h(".card");
    const foot = outcome ? h("p", moral(all)) : h("p.soft", "The clusters take turns, so that each has the whole machine.");
    return [h(".cards", all.map(it => column(it, all))), h(".row.moral", foot, all[0].deceit && key())];
  });
  return { element, show };
}

function column(contender, all) {
  const { protocol: name, tolerates_lies, replicas, deceit } = contender;
  const cost = ({ label, of, format }) => h(".cost", h("span.soft", label),
    h("i", { style: { width: `${(100 * of(contender)) / Math.max(1, ...all.map(of))}%` } }), h("b", of(contender) ? format(of(contender)) : "–"));
  return h("section.card.contender", { "aria-label": name },
    h(".row", h("h2", name), h("span.soft", tolerates_lies ? "tolerates a liar" : "tolerates crashes"),
      deceit && (deceit.lost ? h("b.end.alarm", icon("warn"), " Deceived") : h("b.end.accent", icon("check"), " Safe"))),
    deceit ? losses(deceit, contender) : speed(contender),
    h(".costs", h("b", "What it costs while nobody lies"),
      h(".cost", h("span.soft", "Replicas"), h("span.row.dots", Array.from({ length: replicas }, () => h("span"))), h("b", replicas)),
      COSTS.map(cost)));
}

const large = (tone, value, what, more) => h(".row.large", h(`span.${tone}`, number(value)), h("div", h("b", what), h(".soft", more)));

function speed({ pending, writes_per_second, tolerates_lies, rotates }) {
  const points = [
    [true, "Survives a crash"],
    [tolerates_lies, tolerates_lies ? "Survives a member that lies" : "Trusts every member"],
    [tolerates_lies, tolerates_lies ? "Gives receipts that prove a write" : "Gives no receipts"],
    [rotates, rotates ? "All members order writes in turn" : "One member orders all writes"],
  ];
  return [
    pending ? h(".pending.soft.running", pending) : large("accent", writes_per_second, "writes a second", "all on this machine"),
    h("ul.points", points.map(([has, text]) => h(has ? "li.row" : "li.row.soft", icon(has ? "check" : "cross"), text))),
  ];
}

function losses({ confirmed, lost, replaced_ms }, { rotates }) {
  const percent = Math.ceil((100 * lost) / confirmed);
  const why = lost
    ? "Writers trusted the leader’s word alone. Their writes are gone, and nobody noticed."
    : `Writers waited for a second signature. The others ${rotates ? "passed the turn on" : "replaced the leader"} after ${(replaced_ms / 1000).toFixed(1)} s.`;
  const marks = Array.from({ length: 100 }, (_, i) => (i < 100 - percent ? h("i") : icon("cross")));
  return [
    large(lost ? "alarm" : "accent", lost, "writes lost", `of ${number(confirmed)} confirmed`),
    h(".waffle", { role: "img", "aria-label": `${percent} percent were lost` }, marks),
    h("p", why),
  ];
}

function moral(all) {
  const fastest = [...all].sort((one, other) => other.writes_per_second - one.writes_per_second);
  const [signed, trusting] = [true, false].map(lies => fastest.find(it => it.tolerates_lies === lies));
  const share = Math.round(100 * (1 - signed.writes_per_second / trusting.writes_per_second));
  const speed = share > 0 ? ` and ${share}% of the throughput` : "";
  return `Here, surviving a liar costs ${spelled(signed.replicas - trusting.replicas)} more replica${speed}.`;
}

const key = () => h("span.row.end.soft.small.key", h("i"), "kept", icon("cross"), "lost", h("span", "Each mark is 1% of the writes."));
