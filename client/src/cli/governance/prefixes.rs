//! Says whose keys a motion opens to others, or closes.

use conclave_client_lib::text::shown;
use conclave_protocol::governance::{Motion, Overview};
use std::collections::BTreeSet;

use crate::cli::output::Failure;

/// The consequences of a motion for organizations and their keys.
pub(super) fn warnings(overview: &Overview, motion: &Motion) -> Vec<String> {
    let mut warnings = Vec::from_iter(misspelt_name(overview, motion));
    for (name, prefix) in gained(overview, motion) {
        let name = shown(name, 80);
        if prefix.is_empty() {
            warnings.push(format!("the empty prefix lets {name} overwrite and delete every key"));
        } else {
            warnings.extend(overlaps(overview, motion, prefix).map(|(other, theirs)| {
                let (prefix, theirs, other) = (quoted(prefix), quoted(theirs), shown(other, 80));
                format!("{prefix} overlaps the prefix {theirs} of {other}, whose keys {name} could overwrite and delete")
            }));
        }
        warnings.extend(oddity(prefix));
    }
    if let Motion::SetOrganization { name, prefixes: Some(next), .. } = motion {
        let present =
            overview.governance.organizations.get(name).into_iter().flat_map(|it| &it.prefixes);
        let lost = present.filter(|prefix| !next.iter().any(|kept| prefix.starts_with(kept)));
        warnings.extend(lost.map(|prefix| {
            let (name, prefix) = (shown(name, 80), quoted(prefix));
            format!("{name} loses the prefix {prefix}; its writers and admins outside the new prefixes are revoked")
        }));
    }
    if let Some(prefix) = closed(motion) {
        warnings.extend(overlaps(overview, motion, prefix).map(|(other, theirs)| {
            let (prefix, theirs, other) = (quoted(prefix), quoted(theirs), shown(other, 80));
            format!("{other} has the prefix {theirs}, and its clients can never write under {prefix} again")
        }));
    }
    warnings
}

/// Refuses a prefix that ends in the middle of a word of another organization's, as `Har` does in `Harbor/`.
/// Organizations do share prefixes, but not such ones.
pub(super) fn refuse_cut_word(overview: &Overview, motion: &Motion) -> Result<(), Failure> {
    let is_letter =
        |byte: Option<&u8>| byte.is_some_and(|it| it.is_ascii_alphanumeric() || !it.is_ascii());
    for (name, prefix) in gained(overview, motion).filter(|(_, prefix)| is_letter(prefix.last())) {
        if let Some((other, theirs)) =
            overlaps(overview, motion, prefix).find(|(_, it)| is_letter(it.get(prefix.len())))
        {
            return Err(Failure::invalid(format!(
                "the prefix {} covers {}, so {} could overwrite the keys of {}; end it with /",
                quoted(prefix),
                quoted(theirs),
                shown(name, 80),
                shown(other, 80),
            ))
            .unless("--force"));
        }
    }
    Ok(())
}

/// Refuses a newcomer's prefix that overlaps another organization's. Nobody but the newcomer has typed it.
pub(super) fn refuse_overlap(overview: &Overview, motion: &Motion) -> Result<(), Failure> {
    let Some(prefix) = motion.first_keys().map(|keys| keys.prefix.as_bytes()) else {
        return Ok(());
    };
    overlaps(overview, motion, prefix).next().map_or(Ok(()), |(other, theirs)| {
        let (prefix, theirs, other) = (quoted(prefix), quoted(theirs), shown(other, 80));
        let why = format!("the newcomer's prefix {prefix} overlaps {theirs} of {other}");
        Err(Failure::invalid(format!("{why}; ask for a join file with another")).unless("--force"))
    })
}

/// Warns of a prefix that was probably meant as a pattern, or copied with a space.
pub(in crate::cli) fn oddity(prefix: &[u8]) -> Option<String> {
    (prefix.contains(&b'*') || prefix.trim_ascii() != prefix).then(|| {
        format!("a prefix is not a pattern: keys have to begin with exactly {}", quoted(prefix))
    })
}

/// The prefixes that a motion gives an organization, each with its name.
fn granted(motion: &Motion) -> Vec<(&str, &[u8])> {
    if let Some(keys) = motion.first_keys() {
        return vec![(&keys.client.value.organization, keys.prefix.as_bytes())];
    }
    let Motion::SetOrganization { name, prefixes: Some(prefixes), .. } = motion else {
        return Vec::new();
    };
    prefixes.iter().map(|prefix| (name.as_str(), prefix.as_slice())).collect()
}

/// Those of [`granted`] that the organization does not have yet.
fn gained<'a>(
    overview: &Overview,
    motion: &'a Motion,
) -> impl Iterator<Item = (&'a str, &'a [u8])> {
    let known = &overview.governance.organizations;
    granted(motion)
        .into_iter()
        .filter(|(name, prefix)| known.get(*name).is_none_or(|it| !it.covers(prefix)))
}

/// The prefix that a motion gives to an application.
fn closed(motion: &Motion) -> Option<&[u8]> {
    if let Motion::ReservePrefix { prefix, .. } = motion {
        return Some(prefix.as_bytes());
    }
    motion.deployment().map(|(deploy, _)| deploy.prefix.as_bytes())
}

/// The prefixes of other organizations, in force or proposed, that share keys with this one. An organization that may
/// write everywhere has no keys of its own.
fn overlaps<'a>(
    overview: &'a Overview,
    motion: &Motion,
    prefix: &[u8],
) -> impl Iterator<Item = (&'a str, &'a [u8])> {
    let state = &overview.governance;
    let in_force = state.organizations.iter().flat_map(|(name, organization)| {
        organization.prefixes.iter().map(|prefix| (name.as_str(), prefix.as_slice()))
    });
    let proposed = state.proposals.iter().flat_map(|proposal| granted(&proposal.motion));
    let all: BTreeSet<_> = in_force.chain(proposed).collect();
    all.into_iter().filter(|(other, theirs)| {
        Some(*other) != organization(motion)
            && !theirs.is_empty()
            && (theirs.starts_with(prefix) || prefix.starts_with(theirs))
    })
}

/// The organization that a motion admits if it is new.
fn organization(motion: &Motion) -> Option<&str> {
    if let Motion::SetOrganization { name, .. } = motion {
        return Some(name);
    }
    motion.join().map(|join| join.value.organization.as_str())
}

fn misspelt_name(overview: &Overview, motion: &Motion) -> Option<String> {
    let known = &overview.governance.organizations;
    let name = organization(motion).filter(|name| !known.contains_key(*name))?;
    let letters = |name: &str| name.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
    let meant = known.keys().find(|other| letters(other) == letters(name))?;
    Some(format!(
        "this admits {} as a new organization, beside {}",
        shown(name, 80),
        shown(meant, 80)
    ))
}

fn quoted(prefix: &[u8]) -> String {
    shown(&String::from_utf8_lossy(prefix), 80)
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{overview, proposal};
    use super::*;
    use conclave_protocol::governance::Organization;

    fn grant(name: &str, prefix: &str) -> Motion {
        let (name, prefixes) = (name.to_owned(), Some(vec![prefix.into()]));
        Motion::SetOrganization { name, prefixes, quota: None, owner: None }
    }

    #[test]
    fn a_motion_says_whose_keys_it_touches_and_half_a_word_is_refused() {
        let mut overview = overview(4);
        for (name, prefix) in [("Harbor", "Harbor/"), ("Everywhere", "")] {
            let organization =
                Organization { prefixes: vec![prefix.into()], quota: 1, owner: None };
            overview.governance.organizations.insert(name.to_owned(), organization);
        }
        overview.governance.proposals.push(proposal(1, grant("Customs", "Customs/")));
        for harmless in [grant("Eve", "Eve/"), grant("Harbor", "Har"), grant("Customs", "Customs/")]
        {
            assert!(warnings(&overview, &harmless).is_empty(), "{harmless}");
            assert!(refuse_cut_word(&overview, &harmless).is_ok(), "{harmless}");
        }
        let reserve = Motion::ReservePrefix { application: "a".into(), prefix: "Harbor/a/".into() };
        for (motion, words, is_refused) in [
            (grant("Eve", "Har"), "Harbor/", true),
            (grant("Eve", "Cus"), "Customs/", true),
            (grant("Eve", "Harbor/"), "overlaps", false),
            (grant("Eve", "Harbor/in/"), "overlaps", false),
            (grant("Eve", ""), "every key", false),
            (grant("Eve", "Eve/*"), "not a pattern", false),
            (grant("harbor", "h/"), "new organization", false),
            (grant("Harbor", "h/"), "loses the prefix", false),
            (reserve, "never write", false),
        ] {
            let warnings = warnings(&overview, &motion);
            assert!(
                matches!(&warnings[..], [one] if one.contains(words)),
                "{motion}: {warnings:?}"
            );
            assert_eq!(refuse_cut_word(&overview, &motion).is_err(), is_refused, "{motion}");
        }
    }
}
