// Conclave applications in AssemblyScript. docs/use/assemblyscript.md is the guide.
//
// A module extends `Application`, keeps its rows in `state`, and reads and writes `Json`. The
// language has no exceptions, so a refusal, a malformed input or a panic ends the run at once, and
// the replica drops its writes. Each run has a fresh instance, so nothing collects garbage.

import * as checked from "./checked";
import * as state from "./state";

export { checked, state };
export { Application, Caller, Forms, Role } from "./application";
export { sha256, verifyEd25519 } from "./crypto";
export { Envelope, Opening } from "./envelope";
export { refuse } from "./host";
export { Json } from "./json";
export { Row } from "./state";
