// The functions that a replica offers. docs/internals/modules.md describes them.

import { Status, end } from "./host";

@external("conclave", "argument")
export declare function argument(which: i32): i32;

@external("conclave", "number")
export declare function number(which: i32): i64;

@external("conclave", "take")
export declare function take(into: ArrayBuffer): void;

@external("conclave", "get")
export declare function get(key: ArrayBuffer, length: i32): i32;

@external("conclave", "range")
export declare function range(from: ArrayBuffer, fromLength: i32, to: ArrayBuffer | null, toLength: i32, limit: u32): i32;

@external("conclave", "put")
export declare function put(key: ArrayBuffer, keyLength: i32, value: ArrayBuffer, valueLength: i32): i32;

@external("conclave", "delete")
export declare function remove(key: ArrayBuffer, length: i32): void;

@external("conclave", "is_organization")
export declare function isOrganization(name: ArrayBuffer, length: i32): bool;

@external("conclave", "emit")
export declare function emit(kind: ArrayBuffer, kindLength: i32, data: ArrayBuffer, dataLength: i32): i32;

@external("conclave", "forget_events")
export declare function forgetEvents(count: u32): void;

@external("conclave", "sha256")
export declare function sha256(bytes: ArrayBuffer, length: i32): i32;

@external("conclave", "verify_ed25519")
export declare function verifyEd25519(key: ArrayBuffer, keyLength: i32, message: ArrayBuffer, messageLength: i32, signature: ArrayBuffer, signatureLength: i32): bool;

@external("conclave", "finish")
export declare function finish(status: i32, text: ArrayBuffer, length: i32): void;

/** asconfig.json puts this in place of the import `abort`, which `throw` and `assert` call. */
@global
function conclaveAbort(message: string | null = null, file: string | null = null, line: u32 = 0, column: u32 = 0): void {
  end(Status.Panicked, `${file ? file : ""}:${line}:${column}: ${message ? message : "aborted"}`);
}
