//! Coverage marks in the product, and in the simulator's observers and clients: they show which rules and rare branches the runs of a
//! hunt reached.

pub mod kinds;
pub(crate) mod observed;
pub mod variants;

use conclave_protocol::protocols::EngineKind;
use std::collections::BTreeMap;

/// A named place in the code, which counts how often runs reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Its name.
    pub name: &'static str,
    /// The group of the protocol's rules to which it belongs.
    pub rule: &'static str,
    /// Whether the suite fails if none of its seeds reaches this mark.
    pub required: bool,
}

impl Mark {
    /// The protocol whose runs are expected to reach it. Many marks of PBFT are reached with the others too.
    #[must_use]
    pub fn protocol(&self) -> EngineKind {
        match self.rule {
            RAFT | RELATIVES => EngineKind::Raft,
            TENDERMINT => EngineKind::Tendermint,
            _ => EngineKind::Pbft,
        }
    }

    /// Whether only Paxos, VSR and ZAB reach it.
    #[must_use]
    pub fn is_of_relatives(&self) -> bool {
        self.rule == RELATIVES
    }

    /// Whether only `fast-pbft` reaches it, as long as at most f replicas lie.
    #[must_use]
    pub fn is_of_fast_pbft(&self) -> bool {
        self.rule == FAST
    }
}

/// All marks, as a test compares them with the sources.
pub const MARKS: &[Mark] = &[
    required("NEW-VIEW built", "View change"),
    required("a primary hands over", "View change"),
    rare("a leader gets more time for a large request", "View change"),
    required("a SUSPECT is repeated for a peer that has left the view", "View change"),
    required("the request clock runs while decided batches wait for the ledger", "View change"),
    rare("only the requests before it excuse a request's wait", "View change"),
    rare("a primary passes its turn on", "View change"),
    rare("a far primary yields", "View change"),
    required("a vote in a VIEW-CHANGE was checked before", "View change"),
    required("NEW-VIEW waits for a batch that O names", "View change"),
    rare("O of NEW-VIEW does not follow from V", "View change"),
    rare("a quick batch outweighs the slow samples before it", "View change"),
    rare("V of NEW-VIEW is of another view", "View change"),
    required("a VIEW-CHANGE that NEW-VIEW names is fetched", "View change"),
    required("a batch is fetched by its digest", "Normal case"),
    required("a block that differs is set aside", "Checkpoints"),
    required("a ledger is disputed", "Checkpoints"),
    required("a stable certificate is stored without a sync", "Checkpoints"),
    required("a dispute ends", "Checkpoints"),
    required("a value is proven", "Proofs"),
    required("a spliced proof is offered to a verifier", "Proofs"),
    required("a receipt hangs on an anchor", "Proofs"),
    required("a browser makes a receipt", "Proofs"),
    required("a reading of the past gives the state", "Proofs"),
    required("a reading of the past has an expiry", "Proofs"),
    required("a replica lacks the blocks for a reading of the past", "Proofs"),
    required("an extract is verified", "Proofs"),
    required("a client fixes the end of an extract's page", "Proofs"),
    required("f+1 earlier members attest a forged block", "Proofs"),
    required("former members sign outside their epoch", "Proofs"),
    required("a past revision is read", "Coordination"),
    required("a barrier is ordered", "Coordination"),
    required("a watcher gets events", "Coordination"),
    required("a watch is compacted", "Coordination"),
    required("a liar's feed is found out", "Coordination"),
    required("votes end a lease", "Coordination"),
    rare("a header differs from a certified one", "Recovery"),
    rare("a start finds a block that no process has reported", "Recovery"),
    rare("a Rejoin is delivered after its epoch has ended", "Recovery"),
    rare("only replicas with wrong state roots have the block of a stale read", "Checkpoints"),
    rare("an entry is moved to another block with the same root", "Proofs"),
    rare("a moved entry comes from a certified receipt", "Proofs"),
    required("too many journals are lost", "Lost journals"),
    required("all replicas have rejoined after too many lost journals", "Lost journals"),
    rare("journals are lost a second time", "Lost journals"),
    rare("the disks of a later loss return", "Lost journals"),
    rare("another journal of this replica has rejoined", "Lost journals"),
    rare("replicas adopt a survivor's log", "Lost journals"),
    rare("a surviving ledger prevents an adoption", "Lost journals"),
    rare("an adoption loses committed entries", "Lost journals"),
    required("an empty VIEW-CHANGE opens the echo", "Lost journals"),
    required("the survivors' VIEW-CHANGEs are merged", "Lost journals"),
    required("a COMMIT is echoed", "Lost journals"),
    required("a CHECKPOINT is echoed", "Lost journals"),
    tendermint("a nil precommit opens the echo"),
    tendermint("a vote for a batch is echoed"),
    rare("a prefix gets a generation", "Seals"),
    rare("a quorum announces a change of the seals", "Seals"),
    rare("a plain value under a seal is refused", "Seals"),
    rare("a sealed value is disclosed", "Seals"),
    rare("an encryption key is published", "Seals"),
    rare("a seal is taken over", "Seals"),
    rare("a limited client is added", "Applications"),
    rare("a second reservation closes the prefix of events", "Applications"),
    rare("an application is deployed", "Applications"),
    rare("a call has the idempotency key of an earlier one", "Applications"),
    rare("an application panics", "Applications"),
    rare("an application runs out of fuel", "Applications"),
    rare("a call of an application is told that the block is busy", "Applications"),
    rare("a write under an application's prefix is refused", "Applications"),
    rare("a block deploys a version that this replica lacks", "Applications"),
    rare("an application is configured", "Modules"),
    rare("a consumer finds its next events forgotten", "Modules"),
    required("a snapshot is saved", "Pruning"),
    required("blocks are pruned", "Pruning"),
    required("a ledger without its older blocks needs a snapshot", "Pruning"),
    required("a state is asked for because the blocks do not come", "Pruning"),
    rare("a damaged state does not become a snapshot", "Pruning"),
    rare("a certificate proves a rollback", "Durable before what"),
    rare("a change that was executed is handed over again", "Epochs and Rejoin"),
    required("a client signs a bundle", "Clients: exactly once"),
    required("the signature of a bundle is not checked again", "Normal case"),
    required("a change ends the epoch", "Epochs and Rejoin"),
    required("a gap is filled with a null batch", "View change"),
    required("a journaled decision is handed over again", "Durable before what"),
    required("a laggard is supplied from the ledger", "Catching up"),
    required("a message of a later view was kept for it", "Normal case"),
    rare("a peer is blamed for a chunk", "Catching up"),
    rare("a primary is found slow", "Suspicion"),
    required("a quorum agrees on a read", "Quorum reads"),
    required("f+1 voters agree on a stale read", "Stale reads"),
    required("a quorum read is overdue", "Quorum reads"),
    required("no quorum can agree on a read", "Quorum reads"),
    required("a read finds other voters than the client knows", "Quorum reads"),
    required("a quorum knows of no forgotten vote", "Durable before what"),
    required("a quorum suspects because requests are overdue", "Suspicion"),
    required("a request below the fence is stale", "Clients: exactly once"),
    required(
        "a request is executed a second time and answered as a duplicate",
        "Clients: exactly once",
    ),
    required("a stable checkpoint is taken from a peer", "Checkpoints"),
    required("a start abstains at the next sequence", "Suspicion"),
    required("a start finds a reservation", "Durable before what"),
    rare("a swap of state that was cut off goes on", "Durable before what"),
    required("a view change during a view change", "View change"),
    required("a view is entered without an own VIEW-CHANGE", "View change"),
    required("an OpenSession with a wrong count is refused", "Clients: exactly once"),
    required("an epoch begins by the own nonce", "Epochs and Rejoin"),
    required("an equal subtree is skipped", "Catching up"),
    rare("a late answer resumes a transfer", "Catching up"),
    rare("blocks that differ were being set aside at the start", "Checkpoints"),
    required("certified state was installed", "Catching up"),
    required("a ledger takes a whole state", "Catching up"),
    required("decided batches are asked for", "Catching up"),
    rare("execution refuses a Rejoin", "Epochs and Rejoin"),
    required("f+1 SUSPECTs are joined", "Suspicion"),
    required("f+1 VIEW-CHANGEs above the own view are joined", "View change"),
    rare("no peer serves the target any more", "Catching up"),
    rare("parts that a slow peer holds are asked of an idle one", "Catching up"),
    rare("no peer proves the block of a fetched state", "Catching up"),
    required("one number with two bodies", "Clients: exactly once"),
    rare("a process inherits a session", "Clients: exactly once"),
    rare("an heir gets no proof, and opens a session of its own", "Clients: exactly once"),
    required("state transfer is asked for", "Catching up"),
    rare("a primary whose proposal nobody accepts gives up its view", "View change"),
    rare("nobody serves the state, and blocks are fetched in its place", "Catching up"),
    rare("the buffer of later views is full", "Normal case"),
    required("the end of an epoch is taken from a peer", "Epochs and Rejoin"),
    rare("the end of an epoch long past is taken from the ledger", "Epochs and Rejoin"),
    rare("the journal is older than the ledger", "Durable before what"),
    required("the journal is proven rolled back", "Durable before what"),
    required("the ledger differs from a stable checkpoint", "Checkpoints"),
    rare("the session idle longest is closed for a new one", "Clients: exactly once"),
    required("a quorum suspects because a view change is overdue", "View change"),
    rare("two CHECKPOINTs for one height", "Checkpoints"),
    rare("two NEW-VIEWs for one view", "View change"),
    rare("two VIEW-CHANGEs for one view", "View change"),
    rare("two certificates of one view for one slot", FAST),
    rare("V leaves out a primary that equivocated", FAST),
    rare("V of NEW-VIEW holds a primary that equivocated", FAST),
    rare("a sixth voter brings the PREPAREs back", FAST),
    rare("the PREPAREs leave with the sixth voter", FAST),
    rare("survivors report two batches of one view", FAST),
    required("two votes for one slot", "Normal case"),
    required("a reservation is renewed", "Durable before what"),
    required("a vote outside of epoch, view or window is refused", "Normal case"),
    required("a checkpoint becomes stable by the votes of a quorum", "Checkpoints"),
    required("a start finds its VIEW-CHANGE", "Durable before what"),
    required("a start finds a NEW-VIEW", "Durable before what"),
    required("requests are forwarded to a new primary", "Suspicion"),
    required("an epoch begins with a reservation of its own", "Durable before what"),
    rare("a view whose leader cannot vote is passed over", "Suspicion"),
    rare("who would lead the next epoch rejoins first", "Epochs and Rejoin"),
    rare("a stable checkpoint proves a rollback", "Durable before what"),
    rare("an own NEW-VIEW proves a rollback", "Durable before what"),
    rare("an own VIEW-CHANGE proves a rollback", "Durable before what"),
    rare("a target that nobody serves is held against who named it", "Catching up"),
    rare("a state that at most f peers serve is given up", "Catching up"),
    rare("the installed state ends the epoch or is beyond it", "Epochs and Rejoin"),
    required("a signature that was checked is not checked again", "Bounded memory"),
    required("a request is forwarded again because its client asks again", "Suspicion"),
    required("a vote overtakes what waits for another record", "Effects and durability"),
    required("a vote waits for its reservation", "Durable before what"),
    required("a state is kept for who asked for it", "Catching up"),
    required("rows are fetched in key order", "Catching up"),
    required("an OpenSession that comes again gets its session again", "Clients: exactly once"),
    required("a client closes a session with a new one", "Clients: exactly once"),
    required("a request in a session that is not open is refused", "Clients: exactly once"),
    required("the fence rises and what lies below is forgotten", "Clients: exactly once"),
    rare("a peer is served no faster than it may be", "Bounded memory"),
    rare("what was decided above the end of an epoch is void", "Epochs and Rejoin"),
    required("a laggard is sent the NEW-VIEW", "View change"),
    required("votes are sent again to one who is stuck", "Normal case"),
    required("a batch is left to others to check", "Normal case"),
    required("a decided batch waited for its turn", "Catching up"),
    required("a clean stop narrows the reservation", "Durable before what"),
    required("a Rejoin is overdue", "Epochs and Rejoin"),
    required("execution's word on a change is waited for", "Epochs and Rejoin"),
    required("COMMITs of before a start are sent again", "Durable before what"),
    required("a client sends a request again", "Clients: exactly once"),
    required("every sixteenth request goes to all replicas", "Suspicion"),
    required("a client listens to 2f+1 replicas", "Clients: exactly once"),
    required("a client listens to all replicas again", "Clients: exactly once"),
    required("a block takes its parent's time", "Normal case"),
    required("a null batch is executed", "View change"),
    rare("a mark that comes too soon makes no checkpoint", "Checkpoints"),
    required("a checkpoint at a multiple of the interval", "Checkpoints"),
    required("a checkpoint because of a mark or a change", "Checkpoints"),
    required("effects wait for the journal", "Effects and durability"),
    required("who votes is behind in executing", "Catching up"),
    required("a process starts from what its disks hold", "Durable before what"),
    rare("a client believes a refusal", "Clients: exactly once"),
    required("a client believes f+1 equal answers", "Clients: exactly once"),
    required("the file of a proof is kept", "Evidence"),
    required("evidence of two votes", "Evidence"),
    required("evidence against a leader", "Evidence"),
    required("a Rejoin is proposed", "Epochs and Rejoin"),
    required("an idle primary proposes a checkpoint", "Checkpoints"),
    required("requests leave together in a batch", "Normal case"),
    required("SUSPECT is said", "Suspicion"),
    required("a backup forwards what clients asked it", "Suspicion"),
    required("a batch that is named and missing is asked for", "Normal case"),
    required("a batch is served by its digest", "Normal case"),
    required("a VIEW-CHANGE is asked for by its name", "View change"),
    required("a laggard is sent a stable checkpoint", "Checkpoints"),
    required("who is in an earlier epoch is told of its end", "Epochs and Rejoin"),
    required("who lost a journal asks to rejoin", "Epochs and Rejoin"),
    required("own votes are asked for before the first vote", "Epochs and Rejoin"),
    required("a peer is told what it voted for", "Epochs and Rejoin"),
    required("who voted otherwise is shown the proposal", "Evidence"),
    required("nobody vouches for a batch in time", "Normal case"),
    required("what is no message is refused", "Bounded memory"),
    required("a bad signature is refused", "Bounded memory"),
    required("what is not from its sender is refused", "Bounded memory"),
    required("what is of an earlier epoch is refused", "Epochs and Rejoin"),
    required("what is of a later epoch is refused", "Epochs and Rejoin"),
    required("what is of another view is refused", "Normal case"),
    required("what is outside of the window is refused", "Bounded memory"),
    required("what is known or too late is refused", "Bounded memory"),
    required("a timestamp far from the own clock is refused", "Normal case"),
    rare("what is decided above the end of its epoch is refused", "Epochs and Rejoin"),
    required("what breaks a rule is refused", "View change"),
    rare("a request that nobody signed proves who proposed it", "Evidence"),
    required("an attacker has spent its budget", "Bounded memory"),
    required("what is over a cap is refused", "Bounded memory"),
    required("the primary's own SUSPECT is joined", "Suspicion"),
    required("a SUSPECT is too old to count", "Suspicion"),
    rare("a state was kept for as long as it may be", "Bounded memory"),
    rare("states that others asked for take all places", "Bounded memory"),
    required("a client's next request waits until others had their turn", "Suspicion"),
    required("a request of a batch that was given up waits again", "Suspicion"),
    rare("a copy of a decided request does not wait", "Suspicion"),
    rare("a decided request without an answer is ordered again", "Clients: exactly once"),
    rare("a request is ordered once more for a peer that does not know that it was", "Suspicion"),
    rare("a primary is reminded of a request", "Suspicion"),
    rare("a request that a peer reminds of goes ahead", "Suspicion"),
    rare("the learned timeout doubles", "Slow links"),
    rare("the learned timeout falls after a disturbance", "Slow links"),
    rare("a run is slow, and its bytes are arriving", "Slow links"),
    rare("a second peer is asked for the end of a slow run", "Slow links"),
    required("a client that delays others gets a smaller share", "Normal case"),
    required("a batch leaves by the clock", "Normal case"),
    rare("a copy is not sent while its original is in flight", "Slow links"),
    rare("a leader is reminded of a large request", "Slow links"),
    rare("large requests wait until a batch that was given up has left", "Slow links"),
    rare("the requests of a closed connection are dropped", "Slow links"),
    rare("a call fails without being sent", "Slow links"),
    rare("a silent peer was only slow", "Slow links"),
    rare("a call is repeated in another session", "Clients"),
    required("an epoch begins with other members", "Members"),
    required("an epoch begins with other limits", "Members"),
    required("a switch or a pending change is overdue", "Members"),
    required("a leaver is no longer needed", "Members"),
    required("a set of consents is complete", "Members"),
    required("a replica without consent does not vote for a switch", "Members"),
    required("a replica without consent halts at the end of the epoch", "Members"),
    raft("a leader hands over before a change that it cannot order"),
    rare("a far leader yields", RAFT),
    tendermint("a proposer that has stopped is absent"),
    raft("a follower takes no switch without its operator's consent"),
    raft("a change of voters is overwritten"),
    raft("a replica learns from the list of replicas that it was removed"),
    required("a request that may no longer be ordered leaves the queue", "Members"),
    required("a client learns of other members", "Members"),
    required("a read lies between two writes of its block", "Members"),
    required("a client is added", "Members"),
    required("a client is revoked", "Members"),
    required("a notice of another owner waits", "Members"),
    required("a proposal becomes void", "Members"),
    required("a proposal passes", "Members"),
    required("a replica is admitted", "Members"),
    required("a learner is ready", "Members"),
    raft("a replacement removes the old voter first"),
    required("a learner is promoted", "Members"),
    rare("a pending change becomes void", "Members"),
    rare("an independent replica refuses a forged request", "Collusion"),
    rare("an independent replica halts at another ledger", "Collusion"),
    rare("an independent replica fetches blocks in place of a state", "Collusion"),
    rare("the victim of a fork has attested two blocks of one height", "Collusion"),
    required("a replica's key is rotated", "Members"),
    raft("ends of epochs are fetched before a state"),
    raft("a follower stands for election"),
    raft("a follower takes over because its leader asks it to"),
    raft("a follower lacks what new entries follow on"),
    raft("who is in an earlier term is told of the newer one"),
    raft("a follower asks for decided entries"),
    raft("decided entries are sent from a ledger"),
    raft("a ledger lacks the entries that a follower needs"),
    raft("a follower forwards what clients asked it"),
    raft("a read is referred to the leader"),
    raft("a read is ordered because the leader is out of reach"),
    raft("a read is answered by a lease"),
    raft("a read is answered after a round of heartbeats"),
    tendermint("a batch with a polka is valid despite its age"),
    tendermint("a later polka overrules a lock"),
    tendermint("a later round is joined"),
    tendermint("a lock refuses another batch"),
    tendermint("a locked batch is prevoted in a later round"),
    tendermint("a nil round ends without its timeout"),
    tendermint("a polka of an earlier round gives the valid value"),
    tendermint("a proposal brings the certificate of the height before"),
    tendermint("a proposal is sent again"),
    tendermint("a proposer is not waited for"),
    tendermint("a proposer lets the timeout end"),
    tendermint("a reserved round gets only a nil precommit"),
    tendermint("a stalled peer is sent a certificate"),
    tendermint("a start finds a lock"),
    tendermint("an absent proposer is back"),
    tendermint("nil precommits of f+1 are joined"),
    tendermint("the batch of a polka or certificate is fetched"),
    tendermint("the precommit timeout ends"),
    tendermint("the prevote timeout ends"),
    tendermint("the valid value is proposed again"),
    tendermint("the votes of the position are repeated after a start"),
    tendermint("two proposals in one round"),
    tendermint("two votes in one step of a round"),
    rare("a candidate sits out a longer timeout than its own", RELATIVES),
    rare("a term is promised", RELATIVES),
    rare("a named successor claims a term", RELATIVES),
    rare("a candidate pulls entries", RELATIVES),
    rare("a candidate searches for the last entry that it shares", RELATIVES),
    rare("a candidate is too far behind to pull", RELATIVES),
    rare("a candidate pulls no switch without its operator's consent", RELATIVES),
];

const fn required(name: &'static str, rule: &'static str) -> Mark {
    Mark { name, rule, required: true }
}

/// The group of marks that only Raft reaches.
const RAFT: &str = "Raft";

/// A mark that the suite for Raft has to reach, and that no other suite can.
const fn raft(name: &'static str) -> Mark {
    Mark { name, rule: RAFT, required: false }
}

/// The group of marks that only Raft's relatives reach.
const RELATIVES: &str = "Relatives of Raft";

/// The group of marks that only `fast-pbft` reaches.
const FAST: &str = "Fast PBFT";

/// The group of marks that only Tendermint reaches.
const TENDERMINT: &str = "Tendermint";

/// A mark that the suite for Tendermint has to reach, and that no other suite can.
const fn tendermint(name: &'static str) -> Mark {
    Mark { name, rule: TENDERMINT, required: false }
}

/// A mark that few seeds reach, or only attacks that a suite may leave out.
const fn rare(name: &'static str, rule: &'static str) -> Mark {
    Mark { name, rule, required: false }
}

/// How often each mark was reached.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    reached: BTreeMap<&'static str, u64>,
}

impl Coverage {
    /// Adds what one run reached.
    pub fn add(&mut self, marks: &BTreeMap<&'static str, u64>) {
        for (name, times) in marks {
            *self.reached.entry(name).or_default() += times;
        }
    }

    /// Marks that were reached, and how often.
    #[must_use]
    pub fn reached(&self) -> &BTreeMap<&'static str, u64> {
        &self.reached
    }

    /// Marks that no run reached.
    #[must_use]
    pub fn missing(&self) -> Vec<Mark> {
        MARKS.iter().filter(|mark| !self.reached.contains_key(mark.name)).copied().collect()
    }

    /// Marks that no run reached though a suite has to.
    #[must_use]
    pub fn required_missing(&self) -> Vec<&'static str> {
        self.missing().iter().filter(|mark| mark.required).map(|mark| mark.name).collect()
    }
}

/// Collects the names that follow `before` and end with a quote, in a file or in all files below a directory of the
/// workspace.
#[cfg(test)]
pub(super) fn names_below(
    part: &str,
    before: &str,
    names: &mut std::collections::BTreeSet<String>,
) {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace");
    let path = root.join(part);
    if path.is_dir() {
        for entry in std::fs::read_dir(&path).expect("sources can be read") {
            let name = entry.expect("sources can be read").file_name();
            names_below(&format!("{part}/{}", name.display()), before, names);
        }
    } else if path.extension().is_some_and(|it| it == "rs") {
        let text = std::fs::read_to_string(&path).expect("sources can be read");
        let found = text.split(before).skip(1).filter_map(|after| after.split('"').next());
        names.extend(found.map(str::to_owned));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn required_marks_are_missing_until_they_are_reached_and_rare_ones_may_be_missing() {
        let mut coverage = Coverage::default();
        let required = MARKS.iter().filter(|mark| mark.required);
        let names: Vec<&str> = required.map(|mark| mark.name).collect();
        assert_eq!(coverage.required_missing(), names);
        coverage.add(&names[1..].iter().map(|name| (*name, 1)).collect());
        assert_eq!(coverage.required_missing(), names[..1]);
        assert!(coverage.missing().len() > 1);
    }

    #[test]
    fn the_list_names_every_mark_of_the_product_and_no_other() {
        let mut found = BTreeSet::new();
        for part in ["consensus", "sim/src"] {
            names_below(part, "reached!(\"", &mut found);
        }
        let listed: BTreeSet<String> = MARKS.iter().map(|mark| mark.name.to_owned()).collect();
        assert_eq!(listed.len(), MARKS.len(), "a mark is listed twice");
        let missing: Vec<_> = found.difference(&listed).collect();
        let gone: Vec<_> = listed.difference(&found).collect();
        assert!(missing.is_empty() && gone.is_empty(), "unlisted {missing:?}, gone {gone:?}");
    }
}
