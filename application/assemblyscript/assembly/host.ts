// The numbers of application/src/interface.rs, and how bytes pass between replica and module.

import { finish, take } from "./imports";

/** The argument of the export `run`. `Explain` is added to one of the first three. */
export const enum Kind {
  Deploy,
  Call,
  Query,
  Check,
  Forms,
  Explain,
  Configure = 8,
}

/** The argument of the import `argument`. */
export const enum Argument {
  Input,
  Organization,
  Key,
  Prefix,
  Name,
}

/** The argument of the import `number`. */
export const enum NumberOf {
  Height,
  Time,
  Previous,
  Role,
  Version,
}

/** The first argument of the import `finish`. */
export const enum Status {
  Reply,
  Refused,
  Malformed,
  Panicked,
  Configured,
}

/** Ends the run and drops its writes. The ledger records the reason. It never returns. */
export function refuse(reason: string): void {
  end(Status.Refused, reason);
}

/** Ends the run. It never returns. */
export function end(status: Status, text: string): void {
  const bytes = encode(text);
  finish(status, bytes, bytes.byteLength);
  unreachable();
}

/** Fetches the result of the import that has just returned this length. */
export function result(length: i32): ArrayBuffer | null {
  if (length < 0) return null;
  const bytes = new ArrayBuffer(length);
  take(bytes);
  return bytes;
}

/** Encodes UTF-8. An unpaired surrogate panics, since replacing it would make two keys equal. */
export function encode(text: string): ArrayBuffer {
  return String.UTF8.encode(text, false, String.UTF8.ErrorMode.ERROR);
}

/** Decodes UTF-8, or returns null. The standard decoder alone accepts any bytes. */
export function decode(bytes: ArrayBuffer): string | null {
  const text = String.UTF8.decode(bytes);
  const again = String.UTF8.encode(text, false, String.UTF8.ErrorMode.REPLACE);
  return compare(bytes, again) == 0 ? text : null;
}

/** Orders bytes as a replica orders keys. */
export function compare(a: ArrayBuffer, b: ArrayBuffer): i32 {
  const shared = min(a.byteLength, b.byteLength);
  const order = memory.compare(changetype<usize>(a), changetype<usize>(b), shared);
  return order != 0 ? order : a.byteLength - b.byteLength;
}
