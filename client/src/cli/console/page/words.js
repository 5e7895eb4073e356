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

/** So many characters of a name fit beside any replica of the ring. */
const LABEL_FITS = 10;

/**
 * Gives each replica a `name`, a `short` name and a `letter`. Each is the shortest form that tells the replica from all
 * others. Its `label` is the name without a long beginning that others have too, since a label is cut at its end.
 */
export function named(replicas) {
  const distinct = (form, otherwise) => {
    const all = replicas.map(form);
    return new Set(all).size === all.length ? all : replicas.map(otherwise);
  };
  const names = distinct(it => it.organization, it => `${it.organization} (${it.id})`);
  const letters = distinct(it => [...it.organization][0].toUpperCase(), it => String(it.id));
  const words = names.map(name => name.split(" "));
  // The index of the first word that no other name has in that place, or -1 if there is none.
  const own = words.map((mine, i) => mine.findIndex((word, at) => words.every((other, j) => j === i || other[at] !== word)));
  const shorts = distinct((_, i) => (names[i] === replicas[i].organization && words[i][own[i]]) || names[i], (_, i) => names[i]);
  const label = i => (own[i] > 0 && words[i].slice(0, own[i]).join(" ").length > LABEL_FITS ? `…${words[i].slice(own[i]).join(" ")}` : names[i]);
  return replicas.map((it, i) => ({ ...it, name: names[i], short: shorts[i], label: label(i), letter: letters[i] }));
}
