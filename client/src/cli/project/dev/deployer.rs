//! The votes of all owners for each new build.

use conclave_application::{Forms, Input};
use conclave_client_lib::Client;
use conclave_client_lib::applications::reason;
use conclave_client_lib::secret_fields::Declaration;
use conclave_client_lib::text::printable;
use conclave_config::shell_word;
use conclave_module::{Module, digest, with_fixed_versions};
use conclave_protocol::applications::{Answer, Deploy};
use conclave_protocol::governance::{Motion, Operation, Reply};
use std::collections::BTreeMap;
use std::path::PathBuf;

use super::partners::Partners;
use super::{Dev, feed, say};
use crate::cli::cluster::Cluster;
use crate::cli::common::json_input::check_json;
use crate::cli::common::{read_file, text_of};
use crate::cli::governance::{ask, module_file, vote};
use crate::cli::output::{Failure, warn};

/// The project's files with the setup. The first deployment looks only at the last one.
const SETUPS: [&str; 2] = ["dev/upgrade.json", "dev/setup.json"];

/// The owners of the cluster, and what they have deployed.
pub(super) struct Deployer {
    owners: Vec<Client>,
    project: PathBuf,
    /// The home that the sample commands name. Without it they would go to the user's real cluster.
    caller: PathBuf,
    partners: Partners,
    force: bool,
    /// The cluster's version for the last proposal. It counts the builds.
    number: u32,
    in_force: BTreeMap<String, Build>,
}

#[derive(PartialEq)]
struct Build {
    /// The version that the source names.
    version: u32,
    bytes: Vec<u8>,
    /// The setup that an upgrade would get.
    upgrade: Option<String>,
    forms: Forms,
}

impl Deployer {
    pub(super) fn new(cluster: &Cluster, owners: Vec<Client>, options: &Dev) -> Self {
        Self {
            owners,
            caller: cluster.genesis.with_file_name("client0"),
            partners: options.partners.clone(),
            project: options.directory.clone(),
            force: options.force,
            number: 0,
            in_force: BTreeMap::new(),
        }
    }

    /// Puts a module into force unless it already is, and says which of the two.
    pub(super) async fn deploy(&mut self, bytes: &[u8]) -> Result<String, Failure> {
        let module = module_file::load("", 0, bytes)?;
        let foreign =
            || Failure::invalid("the module was not made with the library conclave-application");
        let (name, version) = module.declared().ok_or_else(foreign)?;
        let upgrade = self.setup(&module, &SETUPS).await;
        let build = Build {
            version,
            bytes: bytes.into(),
            upgrade: upgrade.as_ref().ok().cloned(),
            forms: module.forms().unwrap_or_default(),
        };
        let before = self.in_force.get(&name);
        if before == Some(&build) {
            return Ok(format!(
                "{name} is unchanged; an upgrade reads dev/setup.json only if dev/upgrade.json is missing"
            ));
        }
        let setup =
            if before.is_some() { upgrade? } else { self.setup(&module, &SETUPS[1..]).await? };
        let bytes =
            with_fixed_versions(bytes, version, before.map(|it| it.version)).ok_or_else(foreign)?;
        self.number += 1;
        say(&format!("deploy {}", feed::shortened(&setup)))?;
        let deploy = Deploy {
            application: name.clone(),
            version: self.number,
            prefix: format!("{name}/"),
            setup,
            without: Vec::new(),
        };
        let Answer { reply, writes } = self.vote(deploy, bytes).await?;
        reply.map_err(|failure| Failure::invalid(reason(&failure)))?;
        feed::show_writes(&name, &writes)?;
        if before.is_none_or(|it| it.forms != build.forms) {
            self.show_samples(&name, &build.forms)?;
        }
        self.in_force.insert(name.clone(), build);
        Ok(format!("{name} is ready"))
    }

    fn show_samples(&self, name: &str, forms: &Forms) -> Result<(), Failure> {
        let (declared, home) = (Declaration::of(forms), shell_word(&self.caller));
        for (verb, input, samples) in
            [("call", Input::Call, &forms.calls), ("query", Input::Query, &forms.queries)]
        {
            for sample in samples {
                let (sample, secrets) = declared.shown(input, sample);
                let command = format!(
                    "conclave {verb} {name} '{sample}'{}",
                    self.partners.wrap_options(&secrets)
                );
                say(&format!("try: {} --home {home}", printable(&command)))?;
            }
        }
        if declared.has_secrets() && !self.partners.have_seals() {
            say("secret fields need seals, which --organizations NAME,NAME,… makes for you")?;
        }
        Ok(())
    }

    /// The text of the first of these files that exists, or else an empty setup or the module's sample.
    async fn setup(&self, module: &Module, files: &[&str]) -> Result<String, Failure> {
        let Some(path) = files.iter().map(|it| self.project.join(it)).find(|it| it.exists()) else {
            let mut guesses = ["null", "{}"]
                .map(str::to_owned)
                .into_iter()
                .chain(module.forms().unwrap_or_default().setup);
            let fitting = guesses.find(|it| module.explain(Input::Setup, it).is_none());
            return fitting.ok_or_else(|| {
                Failure::invalid("write the application's setup into dev/setup.json")
            });
        };
        let what = format!("setup in {}", path.display());
        let json = text_of(&what, &read_file("setup", path).await?)?;
        check_json(&what, &json)?;
        match module.explain(Input::Setup, &json) {
            Some(why) => Err(Failure::invalid(format!(
                "the {what} does not fit the application: {why}; change or delete that file"
            ))),
            None => Ok(json.trim().to_owned()),
        }
    }

    /// Only the proposer tries the module, since the others would find the same.
    async fn vote(&self, deploy: Deploy, module: Vec<u8>) -> Result<Answer, Failure> {
        let (proposer, motion) =
            (&self.owners[0], Motion::DeployModule { deploy, digest: digest(&module) });
        let vote = vote::proposal(
            proposer,
            &ask::overview(proposer).await?,
            (motion, Some(module)),
            // The cluster holds no real data, and changing fields is what a developer does there.
            vote::AcceptedRisks { force: self.force, field_changes: true },
        )
        .await?;
        vote.warnings.iter().for_each(|it| warn(it));
        let mut reply = ask::send(proposer, &vote.operation).await?.reply;
        for owner in &self.owners[1..] {
            let Reply::Voted { proposal, .. } = reply else { break };
            reply = ask::send(owner, &Operation::Approve(proposal)).await?.reply;
        }
        if let Reply::Deployed { answer, .. } = reply { Ok(answer) } else { Err(ask::unexpected()) }
    }
}
