//! The proposals of a run with an application. After the deployment they come in any order, and some are open at the same time.
//! The operators accept any denial.

use super::module::Modules;
use super::{PREFIX, Workload};
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_protocol::applications::{Deploy, Request, RequestKind};
use conclave_protocol::governance::{Motion, extended};
use std::collections::VecDeque;

/// The operators' plans for an application, each after a pause in microseconds.
#[derive(Clone, Debug, Default)]
pub struct Agenda(pub(crate) VecDeque<(u64, AgendaItem)>);

#[derive(Clone, Debug)]
pub(crate) enum AgendaItem {
    /// The owners vote on a proposal.
    Vote(Proposal),
    /// Both are proposed, and then the votes on them come in any order.
    Race([Proposal; 2]),
    /// An owner adds a reader, which sends these operations.
    Reader(Vec<u8>),
    /// An owner adds a limited admin, which adds writers. All send these operations, which call the application of this name.
    Limited(&'static str, Vec<u8>),
}

#[derive(Clone, Debug)]
pub(crate) enum Proposal {
    Motion(Box<Motion>),
    /// A module, under the digest of the second one.
    Module(Deploy, Vec<u8>, Vec<u8>),
    Extended(extended::Motion),
}

/// How the owners propose a later version.
#[derive(Clone, Copy)]
pub(crate) enum Upgrade {
    Plain,
    /// The proposal names the digest of the source.
    WithDigest,
    /// The same, after one that has failed by a malformed setup, and one without the digest.
    AfterFailure,
}

impl From<Motion> for Proposal {
    fn from(motion: Motion) -> Self {
        Self::Motion(Box::new(motion))
    }
}

impl Agenda {
    pub(crate) fn of(
        workload: &Workload,
        organizations: &[String],
        upgrade: Upgrade,
        random: &mut Random,
    ) -> Self {
        let name = workload.name();
        let mut versions = workload.codes().iter().map(|code| Deploy {
            application: name.to_owned(),
            version: code.version,
            prefix: PREFIX.to_owned(),
            setup: (workload.setup)(organizations),
            without: Vec::new(),
        });
        let first = versions.next().expect("it has a version");
        // It replaces the first module, or the native code that has replaced that.
        let last_module = workload.modules.as_ref().filter(|_| random.chance(600)).map(
            |Modules { plain: (plain, _), .. }| {
                Proposal::Module(
                    Deploy { version: 3, ..first.clone() },
                    plain.clone(),
                    plain.clone(),
                )
            },
        );
        let first = deployment(workload, first, random);
        let mut items = VecDeque::from_iter(first.into_iter().map(|it| (0, AgendaItem::Vote(it))));
        // Meanwhile clients may write under the prefixes that are about to be closed.
        items[0].0 = random.below(300_000);
        if random.chance(500) {
            let json = (workload.call)(random, &organizations[0], organizations);
            let call = Request { kind: RequestKind::Call, application: name, json: &json };
            items.push_back((
                0,
                if random.chance(500) {
                    AgendaItem::Reader(call.encode())
                } else {
                    AgendaItem::Limited(name, call.encode())
                },
            ));
        }
        let mut topics = Vec::from_iter(versions.map(|it| upgrade.proposals(it)));
        topics.extend(last_module.map(|it| [it].into()));
        if random.chance(400) {
            let suspend =
                |suspended| Motion::Suspend { application: name.to_owned(), suspended }.into();
            topics.push([true, false].map(suspend).into());
        }
        if random.chance(300) {
            let reserve =
                Motion::ReservePrefix { application: name.to_owned(), prefix: PREFIX.to_owned() };
            topics.push([reserve.into()].into());
        }
        for _ in 0..random.below(if workload.is_module() { 5 } else { 2 }) {
            let (application, setup) = (name.to_owned(), random.below(3).to_string());
            topics.push(
                [Proposal::Extended(extended::Motion::Configure { application, setup })].into(),
            );
        }
        items.extend(interleave(topics, random));
        Self(items)
    }
}

impl Upgrade {
    fn proposals(self, deploy: Deploy) -> VecDeque<Proposal> {
        // The operators fill in the digest, because a run has another hash function than its planning.
        let build = |deploy| Motion::DeployBuild { deploy, digest: Digest::ZERO }.into();
        match self {
            Self::Plain => [Motion::Deploy(deploy).into()].into(),
            Self::WithDigest => [build(deploy)].into(),
            Self::AfterFailure => {
                let failing = build(Deploy { setup: "[".to_owned(), ..deploy.clone() });
                [failing, Motion::Deploy(deploy.clone()).into(), build(deploy)].into()
            }
        }
    }
}

/// The proposals that lead to the first version, with some that have to fail. A change of the voters may end one attempt, so there are two.
fn deployment(workload: &Workload, first: Deploy, random: &mut Random) -> Vec<Proposal> {
    if let Some(Modules { emitting: good, plain: (plain, _), bad, .. }) = &workload.modules {
        let failing = [(bad, good), (bad, bad)].into_iter().filter(|_| random.chance(400));
        let attempts = failing.chain([(good, good), (good, good), (plain, plain)]);
        return attempts
            .map(|(sent, named)| Proposal::Module(first.clone(), sent.clone(), named.clone()))
            .collect();
    }
    let reserve =
        |name: &str, prefix| Motion::ReservePrefix { application: name.to_owned(), prefix };
    let mut motions = vec![Motion::Deploy(first); 2];
    if workload.takes_any_rows {
        let reservations = [
            reserve(workload.name(), PREFIX.to_owned()),
            reserve("inner", format!("{PREFIX}inner/")),
        ];
        motions = [&motions[..1], &reservations, &motions].concat();
    }
    motions.into_iter().map(Proposal::from).collect()
}

/// Mixes the proposals of several topics, and keeps the order within each.
fn interleave(mut topics: Vec<VecDeque<Proposal>>, random: &mut Random) -> Vec<(u64, AgendaItem)> {
    let mut items = Vec::new();
    while !topics.is_empty() {
        random.shuffle(&mut topics);
        let mut next = topics.iter_mut().filter_map(VecDeque::pop_front);
        let first = next.next().expect("no topic is empty");
        let item = match random.chance(500).then(|| next.next()).flatten() {
            Some(second) => AgendaItem::Race([first, second]),
            None => AgendaItem::Vote(first),
        };
        items.push((random.below(200_000), item));
        topics.retain(|it| !it.is_empty());
    }
    items
}
