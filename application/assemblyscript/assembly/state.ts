// The application's rows, and the facts about the block that it may use.
//
// Keys are relative to the application's prefix. Reads see the earlier writes of the same run, and
// a write in a query or a check panics. Refusals have the words of the Rust crate.

import { NumberOf, decode, encode, refuse, result } from "./host";
import * as imports from "./imports";
import { Json } from "./json";
import { parse } from "./parser";

/** A key and its value. */
export class Row<Key, Value> {
  constructor(
    readonly key: Key,
    readonly value: Value,
  ) {}
}

/** The value of a key, or null. Refuses if it is not JSON, or is later read as the wrong type. */
export function get(key: string): Json | null {
  const value = getBytes(encode(key));
  return value ? parseValue(key, value) : null;
}

/** Sets a key. Refuses if the key or the value is larger than the cluster allows. */
export function put(key: string, value: Json): void {
  putBytes(encode(key), encode(value.toString()));
}

/** Removes a key, if it exists. */
export function remove(key: string): void {
  removeBytes(encode(key));
}

/** All rows whose keys begin with `prefix`, in the order of their keys. */
export function list(prefix: string): Row<string, Json>[] {
  // UTF-8 has no byte 0xFF, so this lies above all text that begins with the prefix.
  const to = Uint8Array.wrap(encode(prefix + " "));
  to[to.length - 1] = 0xff;
  return parseRows(rangeBytes(encode(prefix), to.buffer, u32.MAX_VALUE));
}

/** The first `limit` rows from the key `from` on and, unless it is null, below `to`. */
export function range(from: string, to: string | null, limit: u32): Row<string, Json>[] {
  return parseRows(rangeBytes(encode(from), to !== null ? encode(to) : null, limit));
}

/** As `get`, for any bytes. */
export function getBytes(key: ArrayBuffer): ArrayBuffer | null {
  return result(imports.get(key, key.byteLength));
}

/** As `put`, for any bytes. */
export function putBytes(key: ArrayBuffer, value: ArrayBuffer): void {
  const refusal = result(imports.put(key, key.byteLength, value, value.byteLength));
  if (refusal) refuse(String.UTF8.decode(refusal));
}

/** As `remove`, for any bytes. */
export function removeBytes(key: ArrayBuffer): void {
  imports.remove(key, key.byteLength);
}

/** As `range`, for any bytes. */
export function rangeBytes(
  from: ArrayBuffer,
  to: ArrayBuffer | null,
  limit: u32,
): Row<ArrayBuffer, ArrayBuffer>[] {
  const bytes = result(imports.range(from, from.byteLength, to, to ? to.byteLength : -1, limit))!;
  const view = new DataView(bytes);
  const rows: Row<ArrayBuffer, ArrayBuffer>[] = [];
  let at = 0;
  while (at < bytes.byteLength) {
    // Each key and each value follows its length, which has four bytes.
    const keyEnd = at + 4 + view.getInt32(at, true);
    const valueEnd = keyEnd + 4 + view.getInt32(keyEnd, true);
    rows.push(new Row(bytes.slice(at + 4, keyEnd), bytes.slice(keyEnd + 4, valueEnd)));
    at = valueEnd;
  }
  return rows;
}

/** Emits an event. Refuses if the kind is not like an application's name, or the data exceeds 64 KiB. */
export function emit(kind: string, data: Json): void {
  const name = encode(kind);
  const json = encode(data.toString());
  const refusal = result(imports.emit(name, name.byteLength, json, json.byteLength));
  if (refusal) refuse(String.UTF8.decode(refusal));
}

/** Removes up to `count` of the events of earlier runs, the oldest first. */
export function forgetEvents(count: u32): void {
  imports.forgetEvents(count);
}

/** The height of the block that executes the call; for a query, that of the last block. */
export function height(): u64 {
  return imports.number(NumberOf.Height);
}

/** The time of that block, in milliseconds since 1970. It never goes back. */
export function timeMs(): u64 {
  return imports.number(NumberOf.Time);
}

/** Whether the cluster has an organization of this name. */
export function isOrganization(name: string): bool {
  const bytes = encode(name);
  return imports.isOrganization(bytes, bytes.byteLength);
}

function parseRows(rows: Row<ArrayBuffer, ArrayBuffer>[]): Row<string, Json>[] {
  return rows.map<Row<string, Json>>((row) => {
    const key = decode(row.key);
    if (key === null) refuse("a key in the range is not UTF-8");
    return new Row<string, Json>(key!, parseValue(key!, row.value));
  });
}

function parseValue(key: string, value: ArrayBuffer): Json {
  const text = decode(value);
  // The empty text is not JSON either, so it gets the same refusal.
  return parse(text !== null ? text : "", key);
}
