//! Reads the founders' join files, and refuses those that do not fit together.

use super::join_file::{self, invalid};
use crate::error::ConfigError;
use crate::parse::document::shown;
use conclave_protocol::governance::{FirstKeys, TEXT_BYTES_MAX};
use conclave_protocol::membership::Member;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The content of the join files, each part with the file that has it.
#[derive(Default)]
pub(super) struct Founders<'a> {
    pub(super) replicas: Vec<(Member, &'a Path)>,
    /// By organization. Either all have keys, or none.
    pub(super) keys: BTreeMap<String, (FirstKeys, &'a Path)>,
    /// The keys and addresses, in words.
    taken: BTreeMap<String, &'a Path>,
}

impl<'a> Founders<'a> {
    pub(super) fn read(files: &'a [PathBuf], key_bytes_max: usize) -> Result<Self, ConfigError> {
        let mut founders = Self::default();
        for path in files {
            let (join, keys) = join_file::load_with_keys(path)?;
            let member = join.value.member().ok_or_else(|| {
                invalid(path, "this join file has no addresses, so it is not a replica's; clients are added once the cluster runs")
            })?;
            let addresses = [&member.address, &member.client_address]
                .map(|it| format!("address {}", unmapped(it)));
            for claim in std::iter::once(format!("key {}", member.key)).chain(addresses) {
                founders.claim(claim, "replica", path)?;
            }
            if let Some(keys) = keys {
                check_prefix(&keys.prefix, key_bytes_max)
                    .map_err(|message| invalid(path, message))?;
                founders.add_keys(&member.organization, keys, path)?;
            }
            founders.replicas.push((member, path));
        }
        let lacking =
            founders.replicas.iter().find(|(it, _)| !founders.keys.contains_key(&it.organization));
        if let Some(((member, path), (_, other))) = lacking.zip(founders.keys.values().next()) {
            let (other, name) = (other.display(), &member.organization);
            return Err(invalid(
                path,
                format!(
                    "this file has no owner, prefix and client, unlike {other}; {name} adds them with `conclave join-file`"
                ),
            ));
        }
        Ok(founders)
    }

    fn add_keys(&mut self, name: &str, keys: FirstKeys, path: &'a Path) -> Result<(), ConfigError> {
        if let Some((known, other)) = self.keys.get(name) {
            let message = format!(
                "{} gives {name} another owner, prefix or client; complete both files alike",
                other.display()
            );
            return if *known == keys { Ok(()) } else { Err(invalid(path, message)) };
        }
        for (FirstKeys { prefix, .. }, other) in self.keys.values() {
            if prefix.starts_with(&keys.prefix) || keys.prefix.starts_with(prefix) {
                let (own, theirs, other) = (shown(&keys.prefix), shown(prefix), other.display());
                return Err(invalid(
                    path,
                    format!(
                        "the prefix {own} overlaps {theirs} in {other}, so one organization could overwrite the other's keys; change one with `conclave join-file`"
                    ),
                ));
            }
        }
        self.claim(format!("key {}", keys.owner.value.key), "owner", path)?;
        self.claim(format!("key {}", keys.client.value.key), "client", path)?;
        self.keys.insert(name.to_owned(), (keys, path));
        Ok(())
    }

    fn claim(&mut self, claim: String, who: &str, path: &'a Path) -> Result<(), ConfigError> {
        self.taken.insert(claim.clone(), path).map_or(Ok(()), |other| {
            Err(invalid(
                path,
                format!("the {claim} is also in {}; each {who} needs its own", other.display()),
            ))
        })
    }
}

/// Writes an IPv4 address that is mapped to IPv6 as what it is.
fn unmapped(address: &str) -> String {
    let canonical = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port()).to_string();
    address.parse().map_or_else(|_| address.to_owned(), canonical)
}

/// Checks an organization's first prefix.
pub(crate) fn check_prefix(prefix: &str, key_bytes_max: usize) -> Result<(), String> {
    let most = key_bytes_max.min(TEXT_BYTES_MAX);
    if prefix.len() > most || prefix.contains(char::is_control) {
        return Err(format!(
            "the prefix is {}; expected at most {most} bytes without control characters",
            shown(prefix)
        ));
    }
    Ok(())
}
