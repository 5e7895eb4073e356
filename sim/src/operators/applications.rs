//! The errands by which operators work through the [`Agenda`](crate::application::Agenda) of an application.

use super::errand::{Errand, ErrandStep};
use super::{Operators, Scene};
use crate::application::{AgendaItem, Proposal};
use crate::engine::Simulated;
use crate::keys;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::applications::{Build, Deploy};
use conclave_protocol::governance::{Motion, Operation, extended};
use conclave_protocol::join::Join;
use conclave_protocol::membership::Role;

impl Operators {
    /// Begins the next item of the agenda once the last one has ended, beside all other errands.
    pub(super) fn follow_agenda<E: Simulated>(&mut self, scene: &Scene<'_, E>) {
        if self.errands.iter().any(|errand| errand.is_on_agenda) {
            return;
        }
        let Some((pause, item)) = self.agenda.0.pop_front() else { return };
        let mut steps = vec![ErrandStep::Pause(pause)];
        let voters = scene.chronicle().voters().iter().map(|it| it.id.0);
        match item {
            AgendaItem::Vote(proposal @ Proposal::Extended(_)) => {
                steps.push(propose(proposal, scene));
                steps.extend(voters.map(ErrandStep::Approve));
            }
            AgendaItem::Vote(proposal) => {
                steps.extend([propose(proposal, scene), ErrandStep::Pass])
            }
            AgendaItem::Race([first, second]) => {
                steps.extend([propose(first, scene), ErrandStep::SetAside, propose(second, scene)]);
                let mut votes = Vec::from_iter(voters.flat_map(|id| {
                    [
                        vec![ErrandStep::Approve(id)],
                        vec![ErrandStep::SetAside, ErrandStep::Approve(id), ErrandStep::SetAside],
                    ]
                }));
                self.random.shuffle(&mut votes);
                steps.extend(votes.into_iter().flatten());
            }
            AgendaItem::Limited(name, call) => steps.extend(self.limited_clients(name, &call)),
            AgendaItem::Reader(operations) => {
                let reader = self.new_key();
                let join = Join::sign(&reader, &keys::organization(0), None);
                let add = Operation::AddClient { join, role: Role::Reader, prefix: Vec::new() };
                steps.push(ErrandStep::Send(keys::owner(0).public(), add.encode()));
                steps.push(ErrandStep::Send(reader.public(), operations));
            }
        }
        let mut errand = Errand::new(steps, scene.fabric.now);
        errand.is_on_agenda = true;
        self.errands.push(errand);
    }

    fn limited_clients(&mut self, application: &str, call: &[u8]) -> Vec<ErrandStep> {
        let all @ [admin, heir, writer] = &[(); 3].map(|()| self.new_key());
        let mut limited = |key: &SecretKey, role| {
            let names = [application, "other"].into_iter().filter(|_| self.random.chance(500));
            let join = Join::sign(key, &keys::organization(0), None);
            extended::LimitedClient {
                join,
                role,
                prefix: Vec::new(),
                applications: names.map(str::to_owned).collect(),
            }
        };
        let add = |client| extended::Operation::AddLimitedClient(Box::new(client)).encode();
        let mut steps = vec![
            ErrandStep::Send(keys::owner(0).public(), add(limited(admin, Role::Admin))),
            ErrandStep::Send(admin.public(), limited(heir, Role::Writer).unlimited().encode()),
            ErrandStep::Send(admin.public(), add(limited(writer, Role::Writer))),
        ];
        steps.extend(all.iter().map(|key| ErrandStep::Send(key.public(), call.to_vec())));
        steps
    }
}

/// The step that makes a proposal, with what is known only during the run.
fn propose<E: Simulated>(proposal: Proposal, scene: &Scene<'_, E>) -> ErrandStep {
    // These may never name an owner.
    let faulty = scene.faulty().filter(|node| scene.chronicle().is_voter(node.id));
    let without = faulty.map(|node| keys::member(node.id).id).collect();
    match proposal {
        Proposal::Extended(motion) => ErrandStep::ProposeExtended(motion),
        Proposal::Module(deploy, sent, named) => {
            let (deploy, digest) = (Deploy { without, ..deploy }, conclave_module::digest(&named));
            ErrandStep::Propose(Box::new(Motion::DeployModule { deploy, digest }), sent)
        }
        Proposal::Motion(mut motion) => {
            if let Motion::Deploy(deploy) | Motion::DeployBuild { deploy, .. } = &mut *motion {
                deploy.without = without;
            }
            if let Motion::DeployBuild { deploy, digest } = &mut *motion {
                let builds = Build::all_in(&scene.fabric.applications());
                *digest = Build::digest_among(&builds, &deploy.application, deploy.version)
                    .expect("the version names its source");
            }
            ErrandStep::Propose(motion, Vec::new())
        }
    }
}
