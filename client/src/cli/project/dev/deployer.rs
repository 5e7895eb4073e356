//! The votes of all owners for each new build.

use conclave_application::{Forms, Input};
use conclave_client_lib::secret_fields::Declaration;
use conclave_client_lib::text::printable;
use conclave_config::shell_word;
use conclave_module::{Module, with_fixed_versions};
use std::collections::BTreeMap;
use std::path::PathBuf;

use super::partners::Partners;
use super::{Dev, feed, say};
use crate::cli::cluster::Cluster;
use crate::cli::common::json_input::check_json;
use crate::cli::common::{read_file, text_of};
use crate::cli::governance::all_owners::Owners;
use crate::cli::governance::module_file;
use crate::cli::output::Failure;

/// The project's files with the setup. The first deployment looks only at the last one.
const SETUPS: [&str; 2] = ["dev/upgrade.json", "dev/setup.json"];

/// The owners of the cluster, and what they have deployed.
pub(super) struct Deployer {
    owners: Owners,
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
    pub(super) fn new(cluster: &Cluster, owners: Owners, options: &Dev) -> Self {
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
        let writes =
            self.owners.deploy((&name, self.number), setup, Some(bytes), self.force).await?;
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
}
