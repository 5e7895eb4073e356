//! The proposals of a run with an application. The operators make them one after the other, and accept any denial.

use super::module::Modules;
use super::{PREFIX, Workload};
use crate::random::Random;
use conclave_consensus::execution::applications::{Kind, Request};
use conclave_consensus::execution::governance::{Deploy, Motion, extended};
use conclave_crypto::digest::Digest;
use std::collections::VecDeque;

/// The operators' plans for an application, each after a pause in microseconds.
#[derive(Clone, Debug, Default)]
pub struct Agenda(pub(crate) VecDeque<(u64, Item)>);

#[derive(Clone, Debug)]
pub(crate) enum Item {
    Decide(Box<Motion>),
    /// The owners vote on a module, with the digest of the second one.
    Module(Deploy, Vec<u8>, Vec<u8>),
    /// An owner proposes the first of these configurations. All vote for the second, and then for the first.
    Configure([extended::Motion; 2]),
    /// An owner adds a reader, which sends these operations.
    Reader(Vec<u8>),
}

impl Agenda {
    pub(super) fn of(workload: &Workload, organizations: &[String], random: &mut Random) -> Self {
        let name = workload.name();
        let deploy = |version| {
            let (application, prefix) = (name.to_owned(), PREFIX.to_owned());
            let setup = (workload.setup)(organizations);
            Motion::Deploy(Deploy { application, version, prefix, setup, without: Vec::new() })
        };
        let reserve =
            |name: &str, prefix| Motion::ReservePrefix { application: name.to_owned(), prefix };
        let suspend = |suspended| Motion::Suspend { application: name.to_owned(), suspended };
        let decide = |pause, motion| (pause, Item::Decide(Box::new(motion)));
        let first = deploy(workload.codes()[0].version);
        let mut items = VecDeque::new();
        if workload.takes_any_rows {
            items.push_back(decide(random.below(300_000), first.clone()));
            items.push_back(decide(0, reserve(name, PREFIX.to_owned())));
            items.push_back(decide(0, reserve("inner", format!("{PREFIX}inner/"))));
        }
        // A change of the voters may have ended the first attempt.
        if let (
            Some(Modules { emitting: good, plain: (plain, _), bad, .. }),
            Motion::Deploy(first),
        ) = (&workload.modules, &first)
        {
            let attempts = [(bad, good), (bad, bad), (good, good), (good, good), (plain, plain)];
            items.extend(attempts.map(|(sent, named)| {
                (0, Item::Module(first.clone(), sent.clone(), named.clone()))
            }));
            let configure = |digit: u64| extended::Motion::Configure {
                application: name.to_owned(),
                setup: digit.to_string(),
            };
            for _ in 0..2 {
                let setups = [2, random.below(2)].map(configure);
                items.push_back((random.below(200_000), Item::Configure(setups)));
            }
        } else {
            items.extend([decide(0, first.clone()), decide(0, first)]);
        }
        if random.chance(300) {
            let json = (workload.call)(random, &organizations[0], organizations);
            let call = Request { kind: Kind::Call, application: name, json: &json };
            items.push_back((0, Item::Reader(call.encode())));
        }
        if random.chance(300) {
            items.extend([true, false].map(|it| decide(random.below(200_000), suspend(it))));
        }
        let upgrades = workload.codes()[1..].iter().map(|code| deploy(code.version));
        items.extend(upgrades.map(|upgrade| decide(random.below(200_000), upgrade)));
        Self(items)
    }

    /// Lets the last upgrade name the digest of its source. If it `fails_first`, by a malformed setup, the owners also try
    /// it without the digest.
    pub(super) fn name_source_of_upgrade(&mut self, fails_first: bool) {
        let Some((pause, Item::Decide(plain))) = self.0.pop_back() else {
            panic!("the agenda ends with a motion")
        };
        let deploy = plain.deployment().expect("the last motion is an upgrade").0.clone();
        // The operators fill in the digest, because a run has another hash function than its planning.
        let digest = Digest::ZERO;
        let build = |deploy| Item::Decide(Box::new(Motion::DeployBuild { deploy, digest }));
        if fails_first {
            let failing = build(Deploy { setup: "[".to_owned(), ..deploy.clone() });
            self.0.extend([(0, failing), (0, Item::Decide(plain))]);
        }
        self.0.push_back((pause, build(deploy)));
    }
}
