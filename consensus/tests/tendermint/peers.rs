//! Commands with which a golden script speaks for the peers of one replica, so that they can send anything.
//!
//! | command                                        | what it does                                                |
//! |------------------------------------------------|-------------------------------------------------------------|
//! | `alone R`                                      | stops all replicas but R                                    |
//! | `R..: PROPOSAL nH vR B [polka vR] [after B]`   | a proposal; `after` adds the certificate of the height before |
//! | `R..: PREVOTE`, `PRECOMMIT`, `POLKA`, `CERTIFICATE`, `DECIDED` or `PROPOSED`, each with `nH vR B` | that message |
//! | `R..: BODY nH B`, `FORWARD nH B`               | a batch; its requests, from a peer that has delivered H      |
//! | `R..: STATUS nH`                               | the report of a peer that has decided H                     |
//! | `R..: OWN-VOTES [KIND nH vR B]`                | the reply after a start, with this vote of the replica      |
//! | `R..: CHECKPOINT`, `REJOIN`                    | agrees with the replica's last CHECKPOINT; asks to rejoin   |
//! | `restart`, `restart without ledger`            | a power loss, which may take the ledger back to its genesis |
//! | `copy journal`, `restore journal`              | puts an old journal back                                    |
//! | `restore position`                             | does so for the position alone, as a write that was cut does |
//!
//! The three peers sign polkas and certificates, unless the command ends with `by R..`. The batches `a`, `b` and `c` hold
//! the requests 1#1, 2#1 and 3#1, `old` is an hour old, `forged` has a request that its client did not sign, and `rejoin`
//! and `again` have a Rejoin of r3. Batches that real replicas propose are called `p1`, `p2` and so on.

use crate::common::Ledger;
use crate::common::driver::Journal;
use crate::common::fixture::{EPOCH_MS, replica_key, request};
use crate::common::script::{Script, Scripted, parse};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::{Signature, Signed};
use conclave_engines::byzantine::message::{Decided, ProgressReport, SharedMessage};
use conclave_engines::engine::{Engine, JournalKey, Record};
use conclave_engines::tendermint::Tendermint;
use conclave_engines::tendermint::message::{
    Message, OwnVotes, PRECOMMIT, PREVOTE, PROPOSAL, Polka, Precommit, Proposal,
};
use conclave_engines::tendermint::record::{self, Lock, Position};
use conclave_protocol::message::{Batch, BatchChange, CheckpointVote, Rejoin};
use conclave_protocol::statements::certificate::{CommitCertificate, Statement, Vote};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp, View};
use conclave_protocol::wire;
use data_encoding::HEXLOWER;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Scripted for Tendermint {
    const QUIET: &'static [&'static str] = &["STATUS", "OWN-VOTES?", "OWN-VOTES", "FORWARD"];

    fn describe(Record { key, bytes, .. }: &Record) -> Option<String> {
        match *key {
            record::POSITION => {
                let Position { epoch, height, round, proposal, prevote, precommit, reserved } =
                    wire::decode(bytes, wire::CONTROL_BYTES_MAX).unwrap();
                let steps =
                    [("proposal", proposal), ("prevote", prevote), ("precommit", precommit)];
                let signed = steps.map(|(step, digest)| {
                    digest.map(|it| format!(" {step}={}", short(it))).unwrap_or_default()
                });
                Some(format!(
                    "position e{epoch} v{round} n{height}{} reserved=n{reserved}",
                    signed.concat()
                ))
            }
            JournalKey::Sequenced(height, _) if *key == record::lock(height) => {
                let lock: Lock = wire::decode(bytes, wire::FRAME_BYTES_MAX).unwrap();
                Some(format!("lock {}", lock.polka.statement))
            }
            JournalKey::Sequenced(height, _) if *key == record::certificate(height) => {
                Some(format!("certificate n{height}"))
            }
            _ => None,
        }
    }
}

/// The interpreter of a script.
#[derive(Default)]
pub(super) struct Peers {
    /// The replica that runs alone.
    replica: u16,
    batches: BTreeMap<String, Arc<Batch>>,
    proposed: usize,
    copy: Journal,
}

impl Peers {
    /// Carries out a command, and returns what happened with the batches' names in place of their digests.
    pub(super) fn command(&mut self, script: &mut Script<Tendermint>, command: &str) -> String {
        let out = self.carry_out(script, command);
        for message in script.waiting() {
            if let Message::Proposal(Proposal { batch, .. }) = message
                && !self.batches.values().any(|known| known == batch)
            {
                self.proposed += 1;
                self.batches.insert(format!("p{}", self.proposed), Arc::clone(batch));
            }
        }
        self.batches
            .iter()
            .fold(out, |out, (name, batch)| out.replace(&short(batch.digest()), name))
    }

    fn carry_out(&mut self, script: &mut Script<Tendermint>, command: &str) -> String {
        let id = self.replica;
        if let Some((senders, text)) = command.split_once(": ") {
            let send = |from| {
                let message = self.message(script, from, text);
                script.receive(from, id, &message)
            };
            return senders.split(' ').map(parse).map(send).collect();
        }
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["alone", replica] => {
                self.replica = parse(replica);
                script.replicas.retain(|id, _| *id == self.replica);
            }
            ["restart"] => {
                return script.command(&format!("start r{id}")) + &script.command("tick 10");
            }
            ["restart", "without", "ledger"] => {
                script.ledgers.insert(id, Ledger::new(&script.genesis));
                return self.carry_out(script, "restart");
            }
            ["copy", "journal"] => self.copy = script.journals[&id].clone(),
            ["restore", "journal"] => drop(script.journals.insert(id, self.copy.clone())),
            ["restore", "position"] => {
                let position = self.copy[&record::POSITION].clone();
                script.journals.get_mut(&id).unwrap().insert(record::POSITION, position);
            }
            _ => return script.command(command),
        }
        String::new()
    }

    fn message(&mut self, script: &Script<Tendermint>, from: u16, text: &str) -> Message {
        let (text, signers): (_, Vec<u16>) = match text.split_once(" by ") {
            Some((text, signers)) => (text, signers.split(' ').map(parse).collect()),
            None => (text, (0..4).filter(|id| *id != self.replica).collect()),
        };
        let epoch = script.replicas[&self.replica].engine().status().epoch;
        let keys = Keys { cluster: script.genesis.cluster(), epoch, signers };
        let words: Vec<&str> = text.split(' ').collect();
        match words[..] {
            ["OWN-VOTES", ref vote @ ..] => {
                let token = script.waiting().rev().find_map(|message| match message {
                    Message::Shared(SharedMessage::OwnVotesQuery { token }) => Some(*token),
                    _ => None,
                });
                let own =
                    (!vote.is_empty()).then(|| self.message(script, self.replica, &vote.join(" ")));
                let votes =
                    own.iter().filter_map(Message::vote).map(|(kind, it)| (kind, *it)).collect();
                Message::OwnVotes(Arc::new(OwnVotes {
                    token: token.unwrap(),
                    votes,
                    checkpoint: None,
                }))
            }
            ["CHECKPOINT"] => {
                let checkpoint = script.ledgers[&self.replica].checkpoint.clone().unwrap();
                let vote = CheckpointVote { checkpoint, replica: ReplicaId(from) };
                SharedMessage::Checkpoint(Signed::sign(vote, &replica_key(from), &keys.cluster))
                    .into()
            }
            ["REJOIN"] => SharedMessage::Rejoin(keys.rejoin(from)).into(),
            ["STATUS", height] => {
                let (view, stable, decided) = (View(0), Sequence(0), Sequence(number(height)));
                let (executed, changes) = (decided, Vec::new());
                let report = ProgressReport {
                    epoch,
                    view,
                    active: true,
                    stable,
                    decided,
                    executed,
                    changes,
                };
                SharedMessage::Status(report).into()
            }
            ["BODY", height, name] => {
                let batch = self.batch(script, &keys, name);
                SharedMessage::Body { sequence: Sequence(number(height)), batch }.into()
            }
            ["FORWARD", height, name] => {
                let requests = self.batch(script, &keys, name).requests.clone();
                Message::Forward { delivered: Sequence(number(height)), requests }
            }
            [kind, height, round, name, ref options @ ..] => {
                let batch = (name != "nil").then(|| self.batch(script, &keys, name));
                let digest = batch.as_ref().map_or(Statement::NIL, |batch| batch.digest());
                let (view, sequence) = (View(number(round)), Sequence(number(height)));
                let statement = Statement { epoch, view, sequence, digest };
                let option = |key: &str| options.chunks(2).find(|it| it[0] == key).map(|it| it[1]);
                let previous = option("after").map(|name| {
                    let digest = self.batch(script, &keys, name).digest();
                    Statement { epoch, view: View(0), sequence: sequence.minus(1), digest }
                });
                match kind {
                    "PROPOSAL" => Message::Proposal(Proposal {
                        vote: keys.vote(from, PROPOSAL, statement),
                        polka: option("polka").map(|it| {
                            keys.polka(Statement { view: View(number(it)), ..statement })
                        }),
                        previous: previous.map(|it| Arc::new(keys.certificate(it))),
                        batch: batch.unwrap(),
                    }),
                    "PREVOTE" => Message::Prevote(keys.vote(from, PREVOTE, statement)),
                    "PRECOMMIT" => Message::Precommit(Precommit {
                        vote: keys.vote(from, PRECOMMIT, statement),
                        polka: batch.map(|_| keys.polka(statement)),
                    }),
                    "POLKA" => Message::Polka(keys.polka(statement)),
                    "CERTIFICATE" => Message::Certificate(Arc::new(keys.certificate(statement))),
                    "DECIDED" => {
                        let (certificate, batch) = (keys.certificate(statement), batch.unwrap());
                        SharedMessage::Decided(Arc::new(Decided { certificate, batch })).into()
                    }
                    "PROPOSED" => {
                        Message::Proposed(keys.vote(keys.signers[0], PROPOSAL, statement))
                    }
                    _ => panic!("no such message: {text}"),
                }
            }
            _ => panic!("no such message: {text}"),
        }
    }

    /// The batch of this name. It is made when a script first names it.
    fn batch(&mut self, script: &Script<Tendermint>, keys: &Keys, name: &str) -> Arc<Batch> {
        let now = Timestamp(EPOCH_MS + script.now);
        let of = |client| vec![request(&keys.cluster, client, 1)];
        let make = || match name {
            "a" => Batch::new(now, false, None, of(1)),
            "b" => Batch::new(now, false, None, of(2)),
            "c" => Batch::new(now, false, None, of(3)),
            "old" => Batch::new(Timestamp(now.0 - 3_600_000), false, None, of(0)),
            "forged" => Batch::new(now, false, None, vec![request(&Digest::ZERO, 0, 1)]),
            "rejoin" | "again" => {
                Batch::new(now, true, Some(BatchChange::Rejoin(keys.rejoin(3))), Vec::new())
            }
            _ => panic!("no such batch: {name}"),
        };
        Arc::clone(self.batches.entry(name.to_owned()).or_insert_with(|| Arc::new(make())))
    }
}

/// Signs with any replica's key.
struct Keys {
    cluster: Digest,
    epoch: Epoch,
    /// The signers of polkas and certificates.
    signers: Vec<u16>,
}

impl Keys {
    fn vote(&self, by: u16, kind: u8, statement: Statement) -> Vote {
        Vote { statement, signature: replica_key(by).sign(&statement.covered(&self.cluster, kind)) }
    }

    fn quorum(&self, kind: u8, statement: Statement) -> Vec<(ReplicaId, Signature)> {
        let sign = |by: &u16| (ReplicaId(*by), self.vote(*by, kind, statement).signature);
        self.signers.iter().map(sign).collect()
    }

    fn polka(&self, statement: Statement) -> Arc<Polka> {
        Arc::new(Polka { statement, prevotes: self.quorum(PREVOTE, statement) })
    }

    fn certificate(&self, statement: Statement) -> CommitCertificate {
        CommitCertificate { statement, commits: self.quorum(PRECOMMIT, statement) }
    }

    fn rejoin(&self, id: u16) -> Signed<Rejoin> {
        let rejoin = Rejoin { epoch: self.epoch, replica: ReplicaId(id), nonce: self.cluster };
        Signed::sign(rejoin, &replica_key(id), &self.cluster)
    }
}

/// The number in a word such as `n3` or `v0`.
fn number(word: &str) -> u64 {
    word[1..].parse().unwrap()
}

/// A digest as messages show it.
fn short(digest: Digest) -> String {
    if digest == Statement::NIL {
        "nil".to_owned()
    } else {
        HEXLOWER.encode(&digest.as_bytes()[..4])
    }
}
