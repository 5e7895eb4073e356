// SHA-256 and Ed25519, which the replica computes. They need cluster version 4.

import { result } from "./host";
import * as imports from "./imports";

/** The SHA-256 of these bytes. */
export function sha256(bytes: ArrayBuffer): ArrayBuffer {
  return result(imports.sha256(bytes, bytes.byteLength))!;
}

/** Whether this key has signed this message. A malformed key or signature gives false. */
export function verifyEd25519(
  key: ArrayBuffer,
  message: ArrayBuffer,
  signature: ArrayBuffer,
): bool {
  return imports.verifyEd25519(
    key,
    key.byteLength,
    message,
    message.byteLength,
    signature,
    signature.byteLength,
  );
}
