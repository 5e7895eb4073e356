// Numbers, times, hashes and names as people read them.

const SMALL = ["no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];

export const number = value => Math.round(value).toLocaleString("en");

/** A number in a sentence: a word up to ten. */
export const spelled = value => SMALL[value] ?? number(value);

export const capital = text => text.charAt(0).toUpperCase() + text.slice(1);

export const counted = (count, one, many = `${one}s`) => `${number(count)} ${count === 1 ? one : many}`;

/** Microseconds as milliseconds, without the unit, and with fewer decimals the more they are. */
export const millis = us => (us < 100_000 ? (us / 1000).toFixed(us < 1000 && us > 0 ? 2 : 1) : number(us / 1000));

export function duration(ms) {
  const seconds = Math.max(1, Math.round(ms / 1000));
  if (seconds < 120) return counted(seconds, "second");
  return seconds < 7200 ? counted(Math.round(seconds / 60), "minute") : counted(Math.round(seconds / 3600), "hour");
}

/** The start and the end of a hash or a key in hexadecimal. */
export const hash = hex => `${hex.slice(0, 4)} ${hex.slice(4, 8)} … ${hex.slice(-4)}`;

/** JSON with a line for each field. It is not parsed, since that would round its numbers. */
export function indented(json) {
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(Math.max(depth, 0), 16))}`;
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, token => {
    if (token.length > 1 || !token.trim()) return token.trim();
    depth += { "{": 1, "[": 1, "}": -1, "]": -1 }[token] ?? 0;
    return token === ":" ? ": " : "}]".includes(token) ? line() + token : token + line();
  });
}

export function cut(text, most) {
  const characters = [...text];
  return characters.length > most ? `${characters.slice(0, most - 1).join("")}…` : text;
}

/**
 * Gives each replica a `name`, a `short` name and a `letter`. Each is the shortest form that tells the replica from all
 * others.
 */
export function named(replicas) {
  const distinct = (form, otherwise) => {
    const all = replicas.map(form);
    return new Set(all).size === all.length ? all : replicas.map(otherwise);
  };
  const names = distinct(it => it.organization, it => `${it.organization} (${it.id})`);
  const shorts = distinct(it => it.organization.split(" ")[0], (_, i) => names[i]);
  const letters = distinct(it => [...it.organization][0].toUpperCase(), it => String(it.id));
  return replicas.map((it, i) => ({ ...it, name: names[i], short: shorts[i], letter: letters[i] }));
}
