//! The requests that were decided lately, by digest.
//!
//! Copies of a request still arrive after it was decided: clients send some requests to all replicas, not all at the
//! same time, and any replica that held one can forward it again. A copy that is found here is queued only if a
//! peer forwarded it, and then as a repeat. An older one is not found and is ordered again, and execution answers that it was executed
//! before: so correctness does not depend on how much is remembered.

use conclave_protocol::generations::Generations;
use conclave_protocol::types::Sequence;

/// The height at which each request was last decided, for some thousands of requests.
pub(super) type Decided = Generations<Sequence, 8_192>;
