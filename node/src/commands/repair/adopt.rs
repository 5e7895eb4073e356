//! `repair adopt`: gives a replica that cannot rejoin the journal of a survivor. It then fetches the ledger from that survivor.

use super::old_ledgers::set_ledger_aside;
use super::pack::{self, LastBlock, Pack};
use super::{failed, stopped};
use crate::commands::{CommandError, tell};
use crate::journal::{self, Journal, Layout};
use crate::storage::Kind;
use crate::storage::place::is_vacant;
use conclave_config::ExitCode;
use conclave_config::home::members_file::MembersFile;
use conclave_consensus::host::restoring::{self, Adopted};
use conclave_protocol::types::{ReplicaId, Timestamp};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// Changes nothing until every pack has been read. The journal comes last, so an interrupted command can be repeated.
pub(super) fn run(
    directory: &Path,
    paths: &[PathBuf],
    (accepts_loss, without): (bool, &[u16]),
) -> Result<String, CommandError> {
    let home = &stopped(directory)?;
    if home.genesis.faults().replicas_may_lie() {
        return Err(refusal(
            "with this cluster's protocol a replica must not copy another's votes; see `conclave-node rejoin`",
        ));
    }
    match home.journal() {
        Ok(own) if !own.damaged => {
            return Err(refusal(
                "this replica has a journal, and adopts none; if it survived, `repair pack` it for the others",
            ));
        }
        Err(error) if !error.lost() => return Err(error.into()),
        Ok(_) | Err(_) => {}
    }
    let (mut survivors, mut journals, mut others) = (Vec::new(), Vec::new(), Vec::new());
    for path in paths {
        let mut pack = pack::read(path, home)?;
        let journal = pack.journal.take();
        if journal.is_some() { &mut survivors } else { &mut others }.push((path.as_path(), pack));
        journals.extend(journal);
    }
    if journals.is_empty() {
        return Err(refusal("no pack has a journal; see `conclave-node recover`"));
    }
    let now = Timestamp(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64);
    let adopted = restoring::adopt(&home.genesis, home.replica, journals, now).map_err(refusal)?;
    let (source, last) = (survivors[adopted.source].0.display(), adopted.last);
    let refuse_beyond = |place: &Path, block: &LastBlock, giving_up: &str| {
        // A ledger executes only committed entries.
        if adopted.includes(block.height, &block.proof) {
            return Ok(());
        }
        Err(refusal(format!(
            "{} has block {}, which the log of {source} lacks, so adopting would lose acknowledged writes; to keep them, see \
             `conclave-node recover`, and to give them up, {giving_up}",
            place.display(),
            block.height
        )))
    };
    refuse_beyond(
        &home.path(Kind::Ledger),
        &LastBlock::of(home)?,
        "run `repair set-ledger-aside` first",
    )?;
    for (path, pack) in survivors.iter().chain(&others) {
        let Some(block) = &pack.last_block else { continue };
        refuse_beyond(path, block, "leave that pack out, and name its replica with --without")?;
    }
    refuse_unserved(&adopted, &survivors)?;
    let packed = survivors.iter().chain(&others).filter_map(|(_, pack)| pack.replica);
    let named = without.iter().map(|id| ReplicaId(*id));
    let known = BTreeSet::from_iter(packed.chain(named).chain([home.replica]));
    let mut unknown = may_have_more(
        &adopted,
        &survivors,
        &MembersFile::of_home(directory, &home.genesis).unwrap_or_default(),
    );
    unknown.retain(|id| !known.contains(id));
    if !unknown.is_empty() {
        let ids = Vec::from_iter(unknown.iter().map(ToString::to_string)).join(",");
        let (who, their) =
            if unknown.len() == 1 { ("replica", "its pack") } else { ("replicas", "their packs") };
        return Err(refusal(format!(
            "{who} {ids} may have later writes; add {their}, or `--without {ids}` if both journal and ledger are lost"
        )));
    }
    if !accepts_loss {
        return Err(refusal(format!(
            "the log of {source} ends at entry {last}, so later writes would be lost and their fencing tokens issued again; if no \
             other of the {} voters has a journal to pack, add --accept-loss",
            adopted.voters.len()
        )));
    }
    let [ledger, path] = [Kind::Ledger, Kind::Journal].map(|kind| home.path(kind));
    if !is_vacant(&ledger).map_err(failed(&ledger))? {
        tell(&set_ledger_aside(home)?);
    }
    if !is_vacant(&path).map_err(failed(&path))? {
        journal::set_aside(&path).map_err(failed(&path))?;
    }
    Journal::create(
        &path,
        &home.genesis.cluster(),
        &home.resources,
        Layout::Stamped,
        0,
        &adopted.records,
    )?;
    Ok(format!(
        "adopted the log of {source} up to entry {last}; start the replicas when all lost ones have adopted it"
    ))
}

/// Refuses a log whose blocks no survivor would serve. All adopters set their ledgers aside.
fn refuse_unserved(adopted: &Adopted, survivors: &[(&Path, Pack)]) -> Result<(), CommandError> {
    let (path, source) = &survivors[adopted.source];
    let path = path.display();
    if let Some(id) = source.replica.filter(|id| !adopted.has_member(*id)) {
        return Err(refusal(format!(
            "{path} is of replica {id}, which was removed and so will not serve its blocks; leave it out, or see `conclave-node \
             recover` to keep the writes that only it has"
        )));
    }
    let base = adopted.base;
    if survivors.iter().all(|(_, pack)| pack.last_block.as_ref().is_some_and(|it| it.height < base))
    {
        return Err(refusal(format!(
            "the log of {path} begins above block {base}, and no replica with a journal has a ledger that reaches it; keep all \
             ledgers, and see `conclave-node recover`"
        )));
    }
    Ok(())
}

/// The replicas that may have survived with a longer log. The adopted log may be too old to know all learners.
fn may_have_more(
    adopted: &Adopted,
    survivors: &[(&Path, Pack)],
    members: &MembersFile,
) -> BTreeSet<ReplicaId> {
    let voters = &adopted.voters;
    let listed = members.learners.iter().map(|it| it.member.id).filter(|id| !voters.contains(id));
    let mut replicas = BTreeSet::from_iter(listed.chain(adopted.learners.iter().copied()));
    // Once a majority survives nobody adopts, so there may be no room for one more survivor.
    let packed =
        voters.iter().filter(|id| survivors.iter().any(|(_, it)| it.replica == Some(**id)));
    if packed.count() < (voters.len() - 1) / 2 {
        replicas.extend(voters);
    }
    replicas
}

fn refusal(reason: impl Into<String>) -> CommandError {
    CommandError::new(ExitCode::InvalidInput, reason)
}
