//! The errands by which operators work through the [`Agenda`](crate::application::Agenda) of an application.

use super::errand::{Errand, Step};
use super::wishes::decide;
use super::{Operators, Scene};
use crate::application::Item;
use crate::engine::Simulated;
use crate::keys;
use conclave_consensus::common::join::Join;
use conclave_consensus::common::membership::Role;
use conclave_consensus::execution::applications::Build;
use conclave_consensus::execution::governance::{Deploy, Motion, Operation};

impl Operators {
    /// Begins the next item of the agenda once the last one has ended, beside all other errands.
    pub(super) fn follow_agenda<E: Simulated>(&mut self, scene: &Scene<'_, E>) {
        if self.errands.iter().any(|errand| errand.is_on_agenda) {
            return;
        }
        let Some((pause, item)) = self.agenda.0.pop_front() else { return };
        let mut steps = vec![Step::Pause(pause)];
        // These may never name an owner.
        let faulty = scene.faulty().filter(|node| scene.chronicle().is_voter(node.id));
        let without = faulty.map(|node| keys::member(node.id).id).collect();
        match item {
            Item::Module(deploy, sent, named) => {
                let motion = Motion::DeployModule {
                    deploy: Deploy { without, ..deploy },
                    digest: conclave_module::digest(&named),
                };
                steps.extend([Step::Propose(Box::new(motion), sent), Step::Pass]);
            }
            Item::Decide(mut motion) => {
                if let Motion::Deploy(deploy) | Motion::DeployBuild { deploy, .. } = &mut *motion {
                    deploy.without = without;
                }
                if let Motion::DeployBuild { deploy, digest } = &mut *motion {
                    let builds = Build::all_in(&scene.fabric.applications());
                    *digest = Build::digest_among(&builds, &deploy.application, deploy.version)
                        .expect("the version names its source");
                }
                steps.extend(decide(*motion));
            }
            Item::Configure([first, second]) => {
                let votes = || scene.chronicle().voters().iter().map(|it| Step::Approve(it.id.0));
                steps.extend([
                    Step::ProposeExtended(first),
                    Step::SetAside,
                    Step::ProposeExtended(second),
                ]);
                steps.extend(votes().chain([Step::SetAside]).chain(votes()));
            }
            Item::Reader(operations) => {
                let reader = self.new_key();
                let join = Join::sign(&reader, &keys::organization(0), None);
                let add = Operation::AddClient { join, role: Role::Reader, prefix: Vec::new() };
                steps.push(Step::Send(keys::owner(0).public(), add.encode()));
                steps.push(Step::Send(reader.public(), operations));
            }
        }
        let mut errand = Errand::new(steps, scene.fabric.now);
        errand.is_on_agenda = true;
        self.errands.push(errand);
    }
}
