//! Code shared by the commands and the page that browse the ledger.

use conclave_client_lib::browse::{Author, BrowseError, Browser, Gap, Mark, Suspect};
use conclave_client_lib::text::shown;
use conclave_config::Attribution;
use conclave_protocol::types::Sequence;
use serde_json::{Map, Value};

use crate::cli::output::{Failure, warn};

/// The characters of a key that a message shows.
const KEY_SHOWN_MAX: usize = 100;

/// The hexadecimal digits that are shown of a proposal's id.
const PROPOSAL_DIGITS: usize = 12;

impl From<BrowseError> for Failure {
    fn from(error: BrowseError) -> Self {
        Self::new(error.exit_code(), error.to_string())
    }
}

/// A key as a message quotes it.
pub(crate) fn quoted(key: &[u8]) -> String {
    shown(&String::from_utf8_lossy(key), KEY_SHOWN_MAX)
}

/// The error for a key that is absent.
pub(crate) fn no_key(key: &[u8], deleted: Option<Sequence>) -> BrowseError {
    BrowseError::NotFound(match deleted {
        Some(height) => format!("the key {} was deleted in block {height}", quoted(key)),
        None => format!("there is no key {}", quoted(key)),
    })
}

/// Says which versions are missing from a history, and why.
pub(crate) fn gap_text(Gap { newest, reason, .. }: &Gap) -> String {
    match newest {
        1 => format!("version 1 is missing: {reason}"),
        _ => format!("versions 1 to {newest} are missing: {reason}"),
    }
}

/// The vote on a deployment or a recovery, the organization of a client, the number of a replica, or else the key.
pub(crate) fn author_text(author: &Author) -> String {
    if let Some(proposal) = author.proposal {
        let how = if author.recovered { "recovered by" } else { "the vote on" };
        return format!("{how} proposal {}", &proposal.to_string()[..PROPOSAL_DIGITS]);
    }
    let organization = author.organization.as_ref().map(|(name, _)| name.clone());
    let replica = author.replica.map(|id| format!("replica {id}"));
    let name = author.name.as_ref().map_or_else(String::new, |name| format!(" ({name})"));
    organization.or(replica).unwrap_or_else(|| format!("client {}", author.client)) + &name
}

/// The mark of an author's organization and name, if it is weaker than that of the request. No signature proves a name.
pub(crate) fn weaker_mark(author: &Author, of_request: Mark) -> Option<Mark> {
    let marks = author.organization.iter().map(|(_, mark)| *mark);
    let weakest = marks.chain(author.name.as_ref().map(|_| Mark::Agreed)).min();
    weakest.filter(|mark| *mark < of_request && author.proposal.is_none())
}

/// The start of a text, with `…` if it goes on.
pub(crate) fn cut(text: &str, characters_max: usize) -> String {
    match text.char_indices().nth(characters_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Adds the fields that name a client to a JSON object.
pub(crate) fn insert_author(object: &mut Map<String, Value>, author: &Author) {
    let (name, mark) = author.organization.clone().unzip();
    object.insert("client".into(), author.client.to_string().into());
    object.insert("organization".into(), name.into());
    object.insert("organization_mark".into(), mark.map(|mark| mark.to_string()).into());
    object.extend(author.name.clone().map(|name| ("client_name".into(), name.into())));
    if let Some(proposal) = author.proposal {
        object.insert("proposal".into(), proposal.to_string().into());
        object.insert("recovered".into(), author.recovered.into());
    }
}

/// The replicas that were caught, as JSON.
pub(crate) fn suspects_json(browser: &Browser) -> Value {
    let suspect = |Suspect { member, fault, .. }: &Suspect| {
        let mut json = Attribution::of(member, browser.genesis()).to_json();
        json["fault"] = fault.as_str().into();
        json
    };
    browser.suspects().iter().map(suspect).collect()
}

/// Prints a warning for each replica that was caught.
pub(crate) fn warn_of_suspects(browser: &Browser) {
    for suspect in browser.suspects() {
        warn(&format!("{suspect}; its reply was not used"));
    }
}
