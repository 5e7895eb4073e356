// The charts of writes and latency. The page collects their points itself, from the moment at which it is opened.

import { h, onResize, redraw, svg } from "./dom.js";
import { card } from "./frame.js";
import { protocol } from "./protocols.js";
import { cut, millis, number } from "./words.js";

/** The spans of the axis of time. A chart takes the shortest that holds its points. */
const SPANS_MS = [10_000, 30_000, 60_000, 120_000];

/** A longer time between two pictures is a gap in the line: the page was in the background. */
const GAP_MS = 5000;

/** A peak of this many times the usual value makes the axis logarithmic, so that the rest does not lie flat. */
const SPIKE = 10;

const points = [];
let lastEvent = null;

const median = numbers => numbers.sort((a, b) => a - b)[numbers.length >> 1] ?? null;

/** Adds the point between two pictures. */
export function record(before, picture) {
  if (!before) return;
  const time = picture.time_ms;
  const seconds = (time - before.time_ms) / 1000;
  const pairs = picture.replicas.map(now => [before.replicas.find(it => it.id === now.id) ?? now, now]);
  const rates = pairs
    .filter(([old, now]) => old.writes !== null && now.writes !== null && now.writes >= old.writes && now.state === "voting")
    .map(([old, now]) => (now.writes - old.writes) / seconds);
  if (seconds > 0) {
    const isGap = seconds * 1000 > GAP_MS;
    const rate = median(rates) ?? (picture.takes_writes === false ? 0 : null);
    points.push({ time, writes: isGap ? null : rate, latency: isGap ? null : picture.latency_us });
  }
  while (points.length > 0 && points[0].time < time - SPANS_MS.at(-1)) points.shift();
  const words = event(before, picture, pairs);
  if (words) lastEvent = { time, words };
}

function event(before, picture, pairs) {
  for (const [old, now] of pairs) {
    const name = cut(now.short, 12);
    if (now.lied && !old.lied) return `${name} lied`;
    if (old.state === now.state) continue;
    if (now.state === "silent") return `${name} went silent`;
    if (now.state === "cut") return `${name} was cut off`;
    if (["silent", "cut"].includes(old.state)) return `${name} came back`;
  }
  const isQuiet = !lastEvent || picture.time_ms - lastEvent.time > GAP_MS;
  return isQuiet && !picture.rotates && picture.primary !== null && picture.primary !== before.primary && `New ${protocol(picture.protocol).leader}`;
}

export const writesChart = () => chart("Writes a second", point => point.writes, number, 10);

export const latencyChart = () => chart("Latency in ms", point => point.latency, millis, 2000);

/** `least` is the lowest top of the axis of values. */
function chart(title, value, format, least) {
  const drawing = svg("svg", { role: "img" });
  const area = h(".drawing", drawing);
  const { element, head } = card("chart", area);

  function show() {
    const latest = median(points.slice(-3).map(value).filter(it => it !== null));
    head(title, latest === null ? "–" : format(latest), "reported");
    drawing.ariaLabel = `${title}: ${latest === null ? "none" : format(latest)}`;
    const { clientWidth: width, clientHeight: height } = area;
    if (width) redraw(drawing, [width, height, points.at(-1)?.time], () => figure(width, height));
  }

  function figure(width, height) {
    const now = points.at(-1)?.time ?? 0;
    const span = SPANS_MS.find(it => now - (points[0]?.time ?? now) <= it) ?? SPANS_MS.at(-1);
    const { top, middle, share, isLogarithmic } = valueAxis(points.map(value), least);
    const tick = it => format(it).replace(/\.0$/, "");
    const [left, bottom] = [8 + 7 * tick(top).length, height - 18];
    const x = time => left + (width - left) * (1 - (now - time) / span);
    const y = it => bottom - (bottom - 10) * share(it);
    const runs = [[]];
    for (const point of points) {
      if (value(point) === null) runs.push([]);
      else runs.at(-1).push([x(point.time).toFixed(1), y(value(point)).toFixed(1)]);
    }
    const ago = ms => (ms < 60_000 ? `${ms / 1000} s` : `${ms / 60_000} min`);
    const at = lastEvent && now - lastEvent.time < span ? x(lastEvent.time) : null;
    const long = 6.6 * (lastEvent?.words.length ?? 0);
    const beside = Math.max(left + 2, Math.min(width - long, at > (left + width) / 2 ? at - 5 - long : at + 5));
    return [
      [0, middle, top].map(it => [
        svg(it ? "path.grid" : "path.axis", { d: `M${left} ${y(it)}H${width}` }),
        svg("text.s.e", { x: left - 6, y: y(it) + 4 }, tick(it)),
      ]),
      runs.filter(run => run.length > 0).map(run => [
        svg("path.fill", { d: `M${run.join("L")}V${bottom}H${run[0][0]}z` }),
        svg("path.line", { d: `M${run.join("L")}h0` }),
      ]),
      at !== null && [
        svg("path.event", { d: `M${at} 6V${bottom}` }),
        svg("text.s.over", { x: beside, y: 23 }, lastEvent.words),
      ],
      svg("text.s", { x: left, y: height - 2 }, `${ago(span)} ago`),
      svg("text.s.m", { x: (left + width) / 2, y: height - 2 }, isLogarithmic ? "↕ log scale" : ago(span / 2)),
      svg("text.s.e", { x: width, y: height - 2 }, "now"),
    ];
  }

  onResize(area, show);
  return { element, show };
}

/** The axis for these values: its upper two ticks, and the `share` of its height that a value takes. */
export function valueAxis(values, least) {
  const peak = Math.max(least, ...values);
  const top = roundUp(peak);
  const positive = values.filter(it => it > 0).sort((a, b) => a - b);
  const usual = Math.max(least, positive[positive.length >> 2] ?? 0);
  if (peak < SPIKE * usual) return { top, middle: top / 2, share: it => it / top, isLogarithmic: false };
  const unit = least / 10;
  const middle = 10 ** Math.round(Math.log10(top * unit) / 2);
  return { top, middle, share: it => Math.log1p(it / unit) / Math.log1p(top / unit), isLogarithmic: true };
}

/** The next round number whose half is round too, with some space above the value. */
function roundUp(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * [2, 4, 6, 8, 10, 20].find(step => step * unit >= value * 1.2);
}
