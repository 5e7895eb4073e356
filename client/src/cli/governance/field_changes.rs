//! Finds the changes that an upgrade makes to secret fields. Each of them can publish a value, so a vote for it needs an option.

use conclave_application::Forms;
use conclave_client_lib::Client;
use conclave_client_lib::secret_fields::Declaration;
use conclave_module::Module;
use conclave_protocol::applications::{Advice, Deploy, Inquiry};
use conclave_protocol::governance::Overview;

use crate::cli::output::Failure;

/// The effects of a deployment on secret fields. Without a `module`, the replicas' programs have the code.
pub(super) async fn of(
    client: &Client,
    overview: &Overview,
    deploy: &Deploy,
    module: Option<&Module>,
) -> Result<Vec<String>, Failure> {
    // Until f+1 replicas have native code, they cannot show its samples. They do have it when the last owner votes.
    let Some(forms) = forms(client, deploy, module).await else { return Ok(Vec::new()) };
    let next = Declaration::of(&forms);
    if next.has_secrets() && !Advice::Forms(forms).is_shown() {
        return Ok(vec!["this version's samples have more than 64 KiB, so clients would not learn its secret fields".to_owned()]);
    }
    let Some(now) = client.known_declaration(&deploy.application).await? else {
        let has_seals = !client.announced_list().await?.prefixes.is_empty();
        let unknown = "the suspended version shows no samples, so this one may change which fields are secret";
        return Ok(Vec::from_iter(has_seals.then(|| unknown.to_owned())));
    };
    let mut effects = Vec::new();
    let dropped = Vec::from_iter(now.dropped_by(&next));
    if !dropped.is_empty() {
        effects.push(format!("this version no longer declares {dropped:?} secret, so clients would send plain values there"));
    }
    let added = Vec::from_iter(now.made_secret_by(&next));
    // A sole organization has no rival who could read such a call.
    if !added.is_empty() && overview.governance.organizations.len() > 1 {
        effects.push(format!(
            "this version makes {added:?} secret, and calls in flight would still publish their plain values unless you stop the callers first"
        ));
    }
    Ok(effects)
}

async fn forms(client: &Client, deploy: &Deploy, module: Option<&Module>) -> Option<Forms> {
    if let Some(module) = module {
        return Some(module.forms().unwrap_or_default());
    }
    let advice =
        client.advice(&Inquiry::NativeForms(deploy.application.clone(), deploy.version)).await;
    if let Advice::Forms(forms) = advice { Some(forms) } else { None }
}
