// A stand-in for the replica, without fuel, limits or rollback. The Rust tests use the real one.

import { createHash } from "node:crypto";

export const [DEPLOY, CALL, QUERY, CHECK, FORMS, EXPLAIN, CONFIGURE] = [0, 1, 2, 3, 4, 5, 8];

/** Runs a fresh instance, and returns its reply, or its fault with the text. */
export function run(module, kind, input, { rows = {}, name = "probe", version = 1n } = {}) {
  let waiting, outcome;
  const memory = () => Buffer.from(exports.memory.buffer);
  const text = (at, length) => memory().toString("utf8", at, at + length);
  const offer = (value) => (value === undefined ? -1 : (waiting = Buffer.from(value)).length);
  const conclave = {
    argument: (which) => offer([input, "acme", Buffer.alloc(32), "acme/", name][which]),
    number: (which) => [7n, 1000n, -1n, 1n, version][which],
    take: (at) => waiting.copy(memory(), at),
    get: (at, length) => offer(rows[text(at, length)]),
    delete: (at, length) => delete rows[text(at, length)],
    put(key, keyLength, value, valueLength) {
      rows[text(key, keyLength)] = text(value, valueLength);
      return -1;
    },
    range(from, fromLength, to, toLength, limit) {
      const keys = Object.keys(rows)
        .filter((key) => key >= text(from, fromLength))
        .filter((key) => toLength < 0 || key < text(to, toLength))
        .sort()
        .slice(0, limit >>> 0);
      return offer(Buffer.concat(keys.flatMap((key) => [key, rows[key]]).map(withLength)));
    },
    emit(kind, kindLength, data, dataLength) {
      rows.event = `${text(kind, kindLength)} ${text(data, dataLength)}`;
      return offer(kindLength > 0 ? undefined : "no kind");
    },
    forget_events: (count) => (rows.forgotten = count),
    sha256: (at, length) =>
      offer(
        createHash("sha256")
          .update(memory().subarray(at, at + length))
          .digest(),
      ),
    verify_ed25519: (...parts) =>
      [0, 2, 4].map((it) => text(parts[it], parts[it + 1])).join() === "k,me,sig",
    finish(status, at, length) {
      outcome =
        ["", "refused: ", "malformed: ", "panicked: ", "configured: "][status] + text(at, length);
    },
  };
  const { exports } = new WebAssembly.Instance(module, { conclave });
  try {
    exports._initialize();
    exports.run(kind);
  } catch (trap) {
    // The package traps if `finish` returns.
    if (outcome === undefined) throw trap;
  }
  return outcome;
}

function withLength(value) {
  const bytes = Buffer.concat([Buffer.alloc(4), Buffer.from(value)]);
  bytes.writeUInt32LE(bytes.length - 4);
  return bytes;
}
