//! Operations and their results in words, each as one line of printable ASCII without a full stop.
//!
//! Receipts of format version 2 quote these lines, and are refused if a word differs. So the wording of an existing
//! variant never changes. A [`Denial`](super::Denial) may be worded otherwise later, and is therefore not quoted.

use super::{
    ConfigStep, FirstKeys, Motion, Notice, Operation, PREFIXES_MAX, Reply, SETUP_BYTES_MAX,
    Seating, TEXT_BYTES_MAX, extended,
};
use crate::applications::Deploy;
use crate::join::Join;
use crate::limits::REPLICAS_MAX;
use crate::membership::Role;
use conclave_crypto::digest::Digest;
use std::fmt::{self, Display, Formatter};

impl Display for Operation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Notice(Notice::Owner { number, owner }) => {
                write!(f, "name {} as this replica's owner (notice {number})", Key(&owner.value))
            }
            Self::Notice(Notice::Ready) => f.write_str("report that this replica is ready to vote"),
            Self::Propose { motion, evidence }
                if evidence.is_empty() || motion.module().is_some() =>
            {
                write!(f, "propose to {motion}")
            }
            Self::Propose { motion, evidence } => {
                write!(f, "propose to {motion}, with {} bytes of evidence", evidence.len())
            }
            Self::Approve(proposal) => write!(f, "approve proposal {proposal}"),
            Self::Withdraw(proposal) => write!(f, "withdraw from proposal {proposal}"),
            Self::ChangeReplica { replica, key, address, client_address } => {
                let quoted = |text: &String| Quoted(text.as_bytes()).to_string();
                let changes = [
                    key.as_ref().map(|join| format!("key {}", join.value.key)),
                    address.as_ref().map(|it| format!("address {}", quoted(it))),
                    client_address.as_ref().map(|it| format!("client address {}", quoted(it))),
                ];
                write!(f, "change replica {replica}{}", Details(&changes))
            }
            Self::DecideOwner { replica, owner, confirm } => {
                let decision = if *confirm { "confirm" } else { "refuse" };
                write!(f, "{decision} key {owner} as the owner of replica {replica}")
            }
            Self::AddClient { join, role, prefix } => {
                let (key, prefix) = (Key(&join.value), Quoted(prefix));
                match role {
                    Role::Admin => write!(f, "add {key} as an admin with the prefix {prefix}"),
                    Role::Writer => write!(f, "add {key} as a writer with the prefix {prefix}"),
                    Role::Reader => write!(f, "add {key} as a reader"),
                }
            }
            Self::RemoveClient { key, with_added: false } => write!(f, "revoke client {key}"),
            Self::RemoveClient { key, with_added: true } => {
                write!(f, "revoke client {key} and the clients that it added")
            }
            Self::Show => f.write_str("show the members, limits and proposals"),
            Self::ShowEvidence(proposal) => write!(f, "show the evidence of proposal {proposal}"),
            Self::ListClients { after: None } => f.write_str("list the clients"),
            Self::ListClients { after: Some(key) } => write!(f, "list the clients after {key}"),
            Self::ListApplications => f.write_str("list the applications"),
            Self::ListDeployRuns(name) => {
                write!(f, "list the deployments of {}", Quoted(name.as_bytes()))
            }
            Self::NameClient { key, name } => {
                write!(f, "give client {key} the name {}", Quoted(name.as_bytes()))
            }
            Self::ListNames(keys) => write!(f, "list the names of {} clients", keys.len()),
            Self::Anchor(headers) => write!(f, "anchor {} earlier headers", headers.len()),
            Self::Recover(part) => write!(f, "recover {} rows", part.rows.len()),
        }
    }
}

/// Reads as the end of "The proposal is to …".
impl Display for Motion {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddReplica { join, seating, concentrates }
            | Self::AddOrganization { join, seating, concentrates, .. } => {
                let Join { key, organization, seat } = &join.value;
                let organization = Quoted(organization.as_bytes());
                match seat {
                    Some(seat) => write!(
                        f,
                        "add replica {} of {organization} (key {key}, address {}, client address {})",
                        seat.id,
                        Quoted(seat.address.as_bytes()),
                        Quoted(seat.client_address.as_bytes()),
                    )?,
                    None => write!(f, "add a replica of {organization} (key {key})")?,
                }
                write!(f, " {seating}")?;
                if let Some(FirstKeys { owner, client, prefix }) = self.first_keys() {
                    let (owner, client, prefix) =
                        (owner.value.key, client.value.key, Quoted(prefix.as_bytes()));
                    write!(
                        f,
                        ", with the owner {owner}, the prefix {prefix} and the writer {client}"
                    )?;
                }
                write!(f, "{}", concentration(*concentrates))
            }
            Self::RemoveReplica { replica, concentrates } => {
                write!(f, "remove replica {replica}{}", concentration(*concentrates))
            }
            Self::SetOrganization { name, prefixes, quota, owner } => {
                let settings = [
                    prefixes.as_deref().map(listed),
                    quota.map(|quota| format!("at most {quota} clients")),
                    owner.as_ref().map(|join| format!("owner {}", join.value.key)),
                ];
                let name = Quoted(name.as_bytes());
                write!(f, "admit or change the organization {name}{}", Details(&settings))
            }
            Self::RemoveOrganization { name } => {
                write!(f, "remove the organization {} and its clients", Quoted(name.as_bytes()))
            }
            Self::SetLimit { name, value } => {
                write!(f, "set the limit {} to {value}", Quoted(name.as_bytes()))
            }
            Self::SetOwner { replica, owner } => {
                write!(f, "make {} the owner of replica {replica}", Key(&owner.value))
            }
            Self::ReservePrefix { application, prefix } => write!(
                f,
                "reserve the prefix {} for the application {}, and close it to writers for good",
                Quoted(prefix.as_bytes()),
                Quoted(application.as_bytes()),
            ),
            Self::Deploy(deploy) => deploy.fmt(f),
            Self::Suspend { application, suspended } => {
                let verb = if *suspended { "suspend" } else { "resume" };
                write!(f, "{verb} the application {}", Quoted(application.as_bytes()))
            }
            Self::DeployModule { deploy, digest } => {
                deploy.describe(f, Some(("module with the SHA-256", digest)))
            }
            Self::DeployBuild { deploy, digest } => {
                deploy.describe(f, Some(("source with the digest", digest)))
            }
            Self::Recover { state, keys } => {
                write!(f, "recover {keys} keys of an earlier cluster, with the digest {state}")
            }
            Self::Compact { revision } => write!(f, "discard the revisions below {revision}"),
        }
    }
}

impl Display for Deploy {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.describe(f, None)
    }
}

impl Deploy {
    fn describe(&self, f: &mut Formatter<'_>, code: Option<(&str, &Digest)>) -> fmt::Result {
        let Self { application, version, prefix, setup, without } = self;
        let (application, prefix) = (Quoted(application.as_bytes()), Quoted(prefix.as_bytes()));
        write!(
            f,
            "deploy version {version} of the application {application} under the prefix {prefix}"
        )?;
        code.map_or(Ok(()), |(what, digest)| write!(f, ", from the {what} {digest}"))?;
        for (index, replica) in without.iter().take(REPLICAS_MAX).enumerate() {
            write!(f, "{} replica {replica}", if index == 0 { ", without" } else { " and" })?;
        }
        end_with_setup(f, setup)
    }
}

impl Display for extended::Motion {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self::Configure { application, setup } = self;
        write!(f, "configure the application {}", Quoted(application.as_bytes()))?;
        end_with_setup(f, setup)
    }
}

impl Display for extended::ListedMotion {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.decode() {
            Some(motion) => motion.fmt(f),
            None => f.write_str("decide something that needs a newer release"),
        }
    }
}

/// Voters must see the whole setup. It comes last, so that it needs no quotation marks around its own.
fn end_with_setup(f: &mut Formatter<'_>, setup: &str) -> fmt::Result {
    f.write_str(", with the setup ")?;
    setup.bytes().take(SETUP_BYTES_MAX).try_for_each(|byte| match byte {
        b' '..=b'~' => write!(f, "{}", char::from(byte)),
        _ => write!(f, "{}", byte.escape_ascii()),
    })
}

impl Display for Seating {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Voter => f.write_str("as a voter"),
            Self::Replacing(replica) => write!(f, "in place of replica {replica}"),
            Self::Observer => f.write_str("as an observer"),
        }
    }
}

impl Display for ConfigStep {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote(replica) => write!(f, "make replica {replica} a voter"),
            Self::Remove { replica, .. } => write!(f, "remove replica {replica}"),
            Self::Update { replica, key, address, client_address } => write!(
                f,
                "change replica {replica}: key {key}, address {}, client address {}",
                Quoted(address.as_bytes()),
                Quoted(client_address.as_bytes()),
            ),
            Self::Limit { name, value } => {
                write!(f, "set the limit {} to {value}", Quoted(name.as_bytes()))
            }
        }
    }
}

impl Display for Reply {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Denied(_) => f.write_str("denied: nothing changed"),
            Self::Done => f.write_str("accepted"),
            Self::Voted { proposal, votes, quorum } if votes >= quorum => {
                write!(f, "proposal {proposal} has passed with {votes} of {quorum} required votes")
            }
            Self::Voted { proposal, votes, quorum } => {
                write!(f, "proposal {proposal} has {votes} of {quorum} required votes")
            }
            Self::Removed(keys) => write!(f, "clients revoked: {}", keys.len()),
            Self::Overview(overview) => write!(
                f,
                "epoch {}, cluster version {}, voters: {}, open proposals: {}",
                overview.epoch,
                overview.configuration.version,
                overview.configuration.members.len(),
                overview.governance.proposals.len(),
            ),
            Self::Evidence(bytes) => write!(f, "{} bytes of evidence", bytes.len()),
            Self::Clients { clients, .. } => write!(f, "clients listed: {}", clients.len()),
            Self::Applications(listed) => write!(f, "applications listed: {}", listed.0.len()),
            Self::Names(names) => write!(f, "names listed: {}", names.len()),
            Self::DeployRuns(runs) => write!(f, "{} deployments", runs.len()),
            Self::Recovered { proposal, left_out } => {
                write!(f, "recovered by proposal {proposal}; rows left out: {}", left_out.len())
            }
            Self::Deployed { proposal, answer } => match &answer.reply {
                Ok(_) => write!(f, "proposal {proposal} has passed, and the version is in force"),
                Err(failure) => write!(f, "proposal {proposal} has failed: {failure}"),
            },
        }
    }
}

fn concentration(concentrates: bool) -> &'static str {
    if concentrates {
        ", even if one organization then has more voters than may be faulty"
    } else {
        ""
    }
}

fn listed(prefixes: &[Vec<u8>]) -> String {
    let shown: Vec<_> =
        prefixes.iter().take(PREFIXES_MAX).map(|it| Quoted(it).to_string()).collect();
    match prefixes.len() {
        0 => "no prefixes".to_owned(),
        1..=PREFIXES_MAX => format!("prefixes {}", shown.join(" ")),
        _ => format!("prefixes {} ...", shown.join(" ")),
    }
}

/// Bytes in quotation marks. No byte of them can end the quotation or control a terminal.
struct Quoted<'a>(&'a [u8]);

impl Display for Quoted<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (shown, rest) = self.0.split_at(self.0.len().min(TEXT_BYTES_MAX));
        write!(f, "\"{}\"{}", shown.escape_ascii(), if rest.is_empty() { "" } else { "..." })
    }
}

/// The key of a join file, with its organization.
struct Key<'a>(&'a Join);

impl Display for Key<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "key {} of {}", self.0.key, Quoted(self.0.organization.as_bytes()))
    }
}

/// The parts that are present, after a colon.
struct Details<'a>(&'a [Option<String>]);

impl Display for Details<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (index, part) in self.0.iter().flatten().enumerate() {
            write!(f, "{}{part}", if index == 0 { ": " } else { ", " })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::join::Seat;
    use crate::types::ReplicaId;
    use conclave_crypto::keys::SecretKey;

    #[test]
    fn the_words_that_receipts_quote_never_change() {
        let key = SecretKey::from_seed([1; 32]);
        let (address, client_address) = ("a:1".to_owned(), "a:2".to_owned());
        let seat = Seat { id: ReplicaId(4), address, client_address };
        let (join, seated) = (Join::sign(&key, "eve", None), Join::sign(&key, "eve", Some(seat)));
        let (replica, id) = (ReplicaId(3), Digest::ZERO);
        let propose = |motion| Operation::Propose { motion, evidence: Vec::new() };
        let seating = Seating::Replacing(replica);
        let operations = [
            propose(Motion::AddReplica { join: seated, seating, concentrates: false }),
            Operation::Propose {
                motion: Motion::RemoveReplica { replica, concentrates: true },
                evidence: vec![0; 9],
            },
            propose(Motion::SetOrganization {
                name: "e\"\n\u{202e}".to_owned(),
                prefixes: Some(vec![b"a/".to_vec(), Vec::new()]),
                quota: Some(5),
                owner: None,
            }),
            propose(Motion::RemoveOrganization { name: "eve".to_owned() }),
            propose(Motion::SetLimit { name: "in_flight_max".to_owned(), value: 4 }),
            propose(Motion::SetOwner { replica, owner: join.clone() }),
            Operation::Approve(id),
            Operation::Withdraw(id),
            Operation::ChangeReplica {
                replica,
                key: Some(join.clone()),
                address: None,
                client_address: Some("b:2".to_owned()),
            },
            Operation::DecideOwner { replica, owner: key.public(), confirm: false },
            Operation::AddClient { join, role: Role::Writer, prefix: b"eve/".to_vec() },
            Operation::RemoveClient { key: key.public(), with_added: true },
        ];
        let replies = [2, 3].map(|votes| Reply::Voted { proposal: id, votes, quorum: 3 });
        let lines = operations.iter().map(ToString::to_string);
        let lines: Vec<_> = lines.chain(replies.iter().map(ToString::to_string)).collect();
        let text =
            lines.join("\n").replace(&key.public().to_string(), "K").replace(&id.to_string(), "P");
        let expected = r#"propose to add replica 4 of "eve" (key K, address "a:1", client address "a:2") in place of replica 3
propose to remove replica 3, even if one organization then has more voters than may be faulty, with 9 bytes of evidence
propose to admit or change the organization "e\"\n\xe2\x80\xae": prefixes "a/" "", at most 5 clients
propose to remove the organization "eve" and its clients
propose to set the limit "in_flight_max" to 4
propose to make key K of "eve" the owner of replica 3
approve proposal P
withdraw from proposal P
change replica 3: key K, client address "b:2"
refuse key K as the owner of replica 3
add key K of "eve" as a writer with the prefix "eve/"
revoke client K and the clients that it added
proposal P has 2 of 3 required votes
proposal P has passed with 3 of 3 required votes"#;
        assert_eq!(text, expected);
    }
}
