//! The forms of deployments, calls and inquiries.
//!
//! The model follows one application under one prefix. So another one only reserves a prefix, and the two try each other's
//! prefixes only once that has to be denied.

use super::draw::{Draw, Drawn};
use crate::application::PREFIX;
use conclave_application::Input;
use conclave_protocol::applications::{Build, Deploy, Inquiry, Request, RequestKind};
use conclave_protocol::governance::{Motion, Operation, SETUP_BYTES_MAX, extended};

/// The name and the prefix of the application that is never deployed.
const OTHER: (&str, &str) = ("other", "b/r/");

impl Draw<'_> {
    pub(super) fn application_call(&mut self) -> Drawn {
        let (mut application, json) = (self.application(), &self.input());
        if self.random.chance(300) {
            application += &format!("#{}-{}", self.ledger.now.0, self.random.below(3));
        }
        let kind = self.pick(&[RequestKind::Call, RequestKind::Call, RequestKind::Query]);
        (self.client().key, Request { kind, application: &application, json }.encode())
    }

    pub(super) fn application_proposal(&mut self) -> Drawn {
        let application = self.application();
        match self.random.below(10) {
            0 => {
                self.propose(|it| Motion::Suspend { application, suspended: it.random.chance(300) })
            }
            1 | 2 => self.propose(|it| Motion::ReservePrefix {
                prefix: it.prefix_of(&application),
                application,
            }),
            3 | 4 => {
                let motion = extended::Motion::Configure { application, setup: self.setup() };
                (self.owner(), extended::Operation::Propose(motion).encode())
            }
            _ => (self.owner(), self.deployment().encode()),
        }
    }

    pub(super) fn inquiry(&mut self) -> Inquiry {
        let (application, json, time) = (self.application(), self.input(), self.ledger.now);
        let input = self.pick(&[Input::Setup, Input::Call, Input::Query]);
        match self.random.below(11) {
            0 => Inquiry::Forms(application),
            1 => Inquiry::Explain(application, input, json),
            2 => Inquiry::Rehearse(self.deploy()),
            3 => Inquiry::Rows {
                application,
                from: self.key(b"").into(),
                to: self.maybe(|it| it.key(b"").into()),
            },
            4 => Inquiry::Query { application, json, time },
            5 => Inquiry::CheckEvents(self.deploy()),
            6 => Inquiry::Recovery,
            7 => Inquiry::KeyedCall { application, key: json },
            8 => Inquiry::NativeForms(application, self.pick(&[1, 2, 99])),
            _ => Inquiry::DryRun { application, input, json, time },
        }
    }

    pub(super) fn application(&mut self) -> String {
        let own = self.ledger.workload.name();
        self.usually([own, own, own, OTHER.0]).unwrap_or("No Name").to_owned()
    }

    /// Whether the model's application has its prefix.
    pub(super) fn has_application(&self) -> bool {
        self.ledger.registry().deployments().0.contains_key(self.ledger.workload.name())
    }

    /// A native version is one that the program has, since any other would halt the ledger.
    fn deployment(&mut self) -> Operation {
        let (workload, deploy) = (&self.ledger.workload, self.deploy());
        if let Some(modules) = workload.modules.as_ref().filter(|_| self.random.chance(800)) {
            let evidence = self
                .pick(&[&modules.emitting, &modules.emitting, &modules.plain.0, &modules.bad])
                .clone();
            let digest =
                if self.is_odd() { self.digest() } else { conclave_module::digest(&evidence) };
            let deploy = Deploy { version: self.pick(&[1, 1, 1, 3, 4]), ..deploy };
            return Operation::Propose {
                motion: Motion::DeployModule { deploy, digest },
                evidence,
            };
        }
        let digest = Build::digest_among(
            &Build::all_in(&workload.versions),
            workload.name(),
            deploy.version,
        );
        let motion = match digest.filter(|_| self.random.chance(500)) {
            Some(digest) => Motion::DeployBuild { deploy, digest },
            None => Motion::Deploy(deploy),
        };
        Operation::Propose { motion, evidence: Vec::new() }
    }

    fn deploy(&mut self) -> Deploy {
        let application = self.ledger.workload.name().to_owned();
        let (version, without) = (self.pick(&[1, 1, 1, 2]), self.some(2, |it| it.replica().id));
        Deploy {
            prefix: self.prefix_of(&application),
            application,
            version,
            setup: self.setup(),
            without,
        }
    }

    fn prefix_of(&mut self, application: &str) -> String {
        let own = if application == OTHER.0 { OTHER.1 } else { PREFIX };
        let odd =
            if self.has_application() { self.pick(&[PREFIX, "app/k/", OTHER.1]) } else { "app" };
        (if self.random.chance(150) { odd } else { own }).to_owned()
    }

    fn setup(&mut self) -> String {
        match self.random.below(20) {
            0 => " ".repeat(SETUP_BYTES_MAX + 1),
            1..=6 => self.random.below(3).to_string(),
            _ => (self.ledger.workload.setup)(&self.ledger.genesis.organizations),
        }
    }

    fn input(&mut self) -> String {
        let (workload, all) = (&self.ledger.workload, &self.ledger.genesis.organizations);
        if !workload.is_module() && self.is_odd() {
            "{".to_owned()
        } else if workload.is_module() && self.random.chance(995) {
            // The module's other calls use up their fuel, which takes as long as a whole run.
            self.pick(&["1", "4", "6", "7"]).to_owned()
        } else {
            (workload.call)(self.random, &all[0], all)
        }
    }
}
