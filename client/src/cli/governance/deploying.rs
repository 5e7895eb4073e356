//! The precautions before a vote that puts an application's code into force.

use conclave_client_lib::Client;
use conclave_client_lib::internal::ReplicaStatus;
use conclave_client_lib::text::printable;
use conclave_config::ExitCode;
use conclave_crypto::digest::Digest;
use conclave_protocol::applications::{Build, Deploy, Version};
use conclave_protocol::governance::{Motion, Overview};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::ClusterVersion;

use super::motion_checks::SILENCE;
use super::taken_over::TakenOver;
use super::{ask, module_file, rehearsal};
use crate::cli::output::Failure;

/// A voter, and its program's build of a version.
type Program = (ReplicaId, Code);

/// What a replica reports of one version of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Code {
    /// The replica did not reply.
    Unknown,
    Missing,
    /// It has the version, with this digest if that names its source.
    Built(Option<Digest>),
}

/// Adds the digest of the build on this owner's replica to a deployment, if there is one and the cluster knows digests.
pub(super) async fn with_digest(
    client: &Client,
    overview: &Overview,
    motion: Motion,
) -> Result<Motion, Failure> {
    let Motion::Deploy(deploy) = motion else { return Ok(motion) };
    if !overview.configuration.has(ClusterVersion::THIRD) {
        return Ok(Motion::Deploy(deploy));
    }
    let programs = programs(client, overview, &deploy).await?;
    let own =
        programs.iter().find(|(id, _)| overview.governance.owner_of(*id) == Some(client.key()));
    Ok(match own {
        Some((_, Code::Built(Some(digest)))) => Motion::DeployBuild { deploy, digest: *digest },
        // Without this, a replica that replies only to the next question would get a vote on any build.
        Some((id, Code::Unknown)) => return Err(silent(*id, &version_of(&deploy))),
        Some(_) | None => Motion::Deploy(deploy),
    })
}

/// Refuses a vote for code that a replica of this owner cannot run. Returns a warning for each other voter that cannot.
pub(super) async fn require_code(
    client: &Client,
    overview: &Overview,
    (deploy, digest): (&Deploy, Option<Digest>),
) -> Result<Vec<String>, Failure> {
    let programs = programs(client, overview, deploy).await?;
    let is_own = |id| overview.governance.owner_of(id) == Some(client.key());
    judge(&version_of(deploy), digest, &programs, is_own)
}

/// The rows that this motion gives to an application, if it does. Only the setup of a given `module` is examined.
pub(super) async fn taken_over(
    client: &Client,
    overview: &Overview,
    motion: &Motion,
    module: Option<&[u8]>,
) -> Result<Option<TakenOver>, Failure> {
    let Some((deploy, _)) = motion.deployment() else { return Ok(None) };
    let known = ask::applications(client).await?.0.remove(&deploy.application);
    let Some(reserved) = known.filter(|known| known.version.is_none()) else { return Ok(None) };
    let is_cumulative = match module.filter(|_| motion.module().is_some()) {
        Some(bytes) => {
            let module = module_file::load(&deploy.application, deploy.version, bytes)?;
            rehearsal::is_cumulative(client, overview, deploy, module).await?
        }
        None => false,
    };
    Ok(Some(TakenOver { prefix: reserved.prefix, is_cumulative }))
}

async fn programs(
    client: &Client,
    overview: &Overview,
    deploy: &Deploy,
) -> Result<Vec<Program>, Failure> {
    let rows = client.status(SILENCE.min(client.timeout())).await?;
    let code = |row: &ReplicaStatus| match &row.details {
        None => Code::Unknown,
        Some(details) if !details.applications.contains(&version_of(deploy)) => Code::Missing,
        Some(details) => {
            Code::Built(Build::digest_among(&details.builds, &deploy.application, deploy.version))
        }
    };
    let programs = overview.configuration.members.iter().map(|voter| {
        let row = rows.iter().find(|row| row.member.id == voter.id);
        (voter.id, row.map_or(Code::Unknown, code))
    });
    Ok(programs.collect())
}

fn version_of(deploy: &Deploy) -> Version {
    Version { application: deploy.application.clone(), number: deploy.version }
}

fn judge(
    version: &Version,
    digest: Option<Digest>,
    programs: &[Program],
    is_own: impl Fn(ReplicaId) -> bool,
) -> Result<Vec<String>, Failure> {
    let (wanted, mut warnings) = (printable(&version.to_string()), Vec::new());
    for &(id, code) in programs {
        match code {
            Code::Built(built) if digest.is_none() || built == digest => {}
            Code::Built(built) if is_own(id) => {
                let built = built.map_or_else(|| "none".to_owned(), |it| it.to_string());
                return Err(Failure::invalid(format!(
                    "your replica {id} has {wanted} from another source than the proposal names (its digest: {built}), \
                     and would stop; compare your sources with the proposer's"
                )));
            }
            Code::Built(_) => {
                warnings.push(format!("replica {id} has {wanted} from another source"))
            }
            Code::Missing if is_own(id) => {
                return Err(Failure::invalid(format!(
                    "your replica {id} lacks {wanted}, and would stop if that came into force; restart it with a program \
                     that has it, or propose a module with --module"
                )));
            }
            Code::Missing => warnings.push(format!("replica {id} does not have {wanted} yet")),
            Code::Unknown if is_own(id) => return Err(silent(id, version)),
            Code::Unknown => {}
        }
    }
    let digests = programs.iter().filter_map(|(_, code)| match code {
        Code::Built(built) => *built,
        Code::Unknown | Code::Missing => None,
    });
    if digest.is_none() && digests.clone().min() != digests.max() {
        warnings.push(format!(
            "the replicas have {wanted} from different sources, and the proposal names none; they may diverge"
        ));
    }
    Ok(warnings)
}

fn silent(id: ReplicaId, version: &Version) -> Failure {
    let wanted = printable(&version.to_string());
    let message =
        format!("your replica {id} does not reply, so it may lack {wanted}; start it first");
    Failure::new(ExitCode::Interrupted, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vote(codes: [Code; 3], digest: Option<Digest>, own: &[u16]) -> Result<Vec<String>, Failure> {
        let programs = Vec::from_iter((0..).map(ReplicaId).zip(codes));
        let bank = Version { application: "bank".to_owned(), number: 2 };
        judge(&bank, digest, &programs, |id| own.contains(&id.0))
    }

    #[test]
    fn an_owner_votes_only_for_code_that_each_of_its_replicas_is_known_to_have() {
        let vote = |own| vote([Code::Built(None), Code::Missing, Code::Unknown], None, own);
        assert_eq!(
            vote(&[0]).unwrap(),
            ["replica 1 does not have version 2 of the application bank yet"]
        );
        assert_eq!(vote(&[0, 1]).unwrap_err().code, ExitCode::InvalidInput);
        assert_eq!(vote(&[2]).unwrap_err().code, ExitCode::Interrupted);
    }

    #[test]
    fn an_owner_votes_only_for_the_source_that_its_replica_was_built_from() {
        let (voted, other) = (Some(Digest::ZERO), Some(Digest::from_bytes([1; 32])));
        let codes = [voted, other, None].map(Code::Built);
        assert_eq!(vote(codes, voted, &[0]).unwrap().len(), 2);
        for own in [1, 2] {
            assert_eq!(vote(codes, voted, &[own]).unwrap_err().code, ExitCode::InvalidInput);
        }
        assert!(vote(codes, None, &[0]).unwrap()[0].contains("from different sources"));
    }
}
