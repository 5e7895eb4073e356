//! Random runs: loss, reordering, duplicates, partitions, kills and restarts; then the network
//! heals and every request must be executed everywhere, in one order.

use crate::common::faults::random_runs;
use conclave_consensus::agreement::pbft::Pbft;

#[test]
fn replicas_agree_under_random_faults_and_execute_every_request_afterwards() {
    random_runs::<Pbft>(40);
}
