//! `repair adopt`: gives a replica that cannot rejoin the journal of a survivor. It then fetches the ledger from that survivor.

use super::old_ledgers::set_ledger_aside;
use super::{PACK_DIRECTORY, failed};
use crate::commands::ledger::{Home, height, unreadable};
use crate::commands::{CommandError, open_input, tell};
use crate::journal::{self, Journal, Layout, Records};
use crate::storage::place::is_vacant;
use crate::storage::{Kind, OpenError};
use conclave_config::ExitCode;
use conclave_config::home::restoring::{self, Adopted};
use conclave_consensus::common::types::{ReplicaId, Sequence};
use conclave_consensus::execution::storage::{Table, TableReader as _};
use std::io;
use std::path::{Path, PathBuf};

/// Changes nothing until every pack has been read. The journal comes last, so an interrupted command can be repeated.
pub(super) fn run(
    home: &Home,
    packs: &[PathBuf],
    (accepts_loss, without): (bool, &[u16]),
) -> Result<String, CommandError> {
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
    let (packed, journals): (Vec<_>, _) =
        packs.iter().map(|pack| journal_in(pack, home)).collect::<Result<_, _>>()?;
    let adopted = restoring::adopt(&home.genesis, home.replica, journals).map_err(refusal)?;
    let (source, last) = (packs[adopted.source].display(), adopted.last);
    if let Some(height) = block_beyond(home, &adopted)? {
        return Err(refusal(format!(
            "{} has block {height}, which the log of {source} lacks, so adopting would lose acknowledged writes; to keep them, see \
             `conclave-node recover`, and to give them up, run `repair set-ledger-aside` first",
            home.path(Kind::Ledger).display()
        )));
    }
    if let Some(id) = packed[adopted.source].filter(|id| !adopted.has_member(*id)) {
        return Err(refusal(format!(
            "{source} is of replica {id}, which was removed and so will not serve its blocks; leave it out, or see `conclave-node \
             recover` to keep the writes that only it has"
        )));
    }
    let is_missing = |id: &&ReplicaId| !packed.contains(&Some(**id)) && !without.contains(&id.0);
    if let Some(id) = adopted.learners.iter().find(is_missing) {
        return Err(refusal(format!(
            "replica {id} has no vote, but may have later writes; add its pack, or `--without {id}` if its journal is lost too"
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

/// The last block of this replica's ledger, if the adopted log does not lead to it. A ledger executes only committed entries.
fn block_beyond(home: &Home, adopted: &Adopted) -> Result<Option<Sequence>, CommandError> {
    let ledger = match home.salvaged_ledger() {
        Err(CommandError::Open(OpenError::Missing { .. } | OpenError::Corrupt { .. })) => {
            return Ok(None);
        }
        opened => opened?,
    };
    let last = height(&ledger).map_err(unreadable)?;
    let proof = ledger.get(Table::Commits, &last.0.to_be_bytes()).map_err(unreadable)?;
    Ok((!adopted.includes(last, &proof.unwrap_or_default())).then_some(last))
}

/// The replica that has made a pack, if its directory still says so, and the journal in it.
fn journal_in(pack: &Path, home: &Home) -> Result<(Option<ReplicaId>, Records), CommandError> {
    let unusable = |why: String| {
        refusal(format!(
            "{} has no intact journal of this cluster, as `repair pack` writes it: {why}",
            pack.display()
        ))
    };
    let (file, directory) = (
        open_input(pack).map_err(failed(pack))?,
        tempfile::tempdir().map_err(failed(&std::env::temp_dir()))?,
    );
    let replica =
        unpack_journal(file, directory.path()).map_err(|error| unusable(error.to_string()))?;
    let found = journal::inspect(directory.path(), &home.genesis.cluster(), &home.resources);
    let unpacked = directory.path().to_string_lossy();
    let found = found
        .map_err(|error| unusable(error.without_advice().replace(&*unpacked, "data/journal")))?;
    if found.damaged {
        Err(unusable("its last write is damaged".to_owned()))
    } else {
        Ok((replica, found.records))
    }
}

/// Takes only the plain files directly in `data/journal`, since another organization has made the archive.
fn unpack_journal(pack: impl io::Read, into: &Path) -> io::Result<Option<ReplicaId>> {
    let (mut archive, mut replica) = (tar::Archive::new(io::BufReader::new(pack)), None);
    for entry in archive.entries()? {
        let mut entry = entry.map_err(|_| io::Error::other("it is not a whole tar archive"))?;
        let (path, kind) = (entry.path()?.into_owned(), entry.header().entry_type());
        if let Some((parent, name)) = path.parent().zip(path.file_name())
            && parent.ends_with("data/journal")
            && (kind.is_file() || kind.is_gnu_sparse())
        {
            io::copy(&mut entry, &mut std::fs::File::create(into.join(name))?)?;
            replica = parent
                .iter()
                .find_map(|it| it.to_str()?.strip_prefix(PACK_DIRECTORY)?.parse().ok());
        }
    }
    // An archive ends with two empty blocks, of which the first has been read. Without them a cut one would look whole.
    io::Read::read_exact(&mut archive.into_inner(), &mut [0; 512])
        .map_err(|_| io::Error::other("it is cut short"))?;
    Ok(replica.map(ReplicaId))
}

fn refusal(reason: impl Into<String>) -> CommandError {
    CommandError::new(ExitCode::InvalidInput, reason)
}
