//! `repair adopt`: gives a replica that cannot rejoin the journal of a survivor. It then fetches the ledger from that survivor.

use super::{failed, set_ledger_aside};
use crate::commands::ledger::{Home, height};
use crate::commands::{CommandError, open_input, tell};
use crate::journal::{self, Journal, Layout, Records};
use crate::storage::Kind;
use crate::storage::place::is_vacant;
use conclave_config::ExitCode;
use conclave_config::home::restoring;
use std::io;
use std::path::{Path, PathBuf};

/// Changes nothing until every pack has been read. The journal comes last, so an interrupted command can be repeated.
pub(super) fn run(
    home: &Home,
    packs: &[PathBuf],
    accepts_loss: bool,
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
    let journals = packs.iter().map(|pack| journal_in(pack, home)).collect::<Result<_, _>>()?;
    let adopted = restoring::adopt(&home.genesis, home.replica, journals).map_err(refusal)?;
    let (source, last) = (packs[adopted.source].display(), adopted.last);
    if !accepts_loss {
        let own = home.ledger().ok().and_then(|it| height(&it).ok()).filter(|own| *own > last);
        let own = own
            .map(|own| format!(", although this replica's ledger reaches {own}"))
            .unwrap_or_default();
        return Err(refusal(format!(
            "the log of {source} ends at entry {last}{own}, so later writes would be lost and their fencing tokens issued again; if no \
             other of the {} voters has a journal to pack, add --accept-loss",
            adopted.voters.len()
        )));
    }
    let [ledger, path] = [Kind::Ledger, Kind::Journal].map(|kind| home.path(kind));
    if !is_vacant(&ledger).map_err(failed(&ledger))? {
        tell(&format!(
            "warning: this replica's ledger may have writes that the log lacks; {}",
            set_ledger_aside(home)?
        ));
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

fn journal_in(pack: &Path, home: &Home) -> Result<Records, CommandError> {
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
    unpack_journal(file, directory.path()).map_err(|error| unusable(error.to_string()))?;
    let found = journal::inspect(directory.path(), &home.genesis.cluster(), &home.resources);
    let unpacked = directory.path().to_string_lossy();
    let found = found
        .map_err(|error| unusable(error.without_advice().replace(&*unpacked, "data/journal")))?;
    if found.damaged {
        Err(unusable("its last write is damaged".to_owned()))
    } else {
        Ok(found.records)
    }
}

/// Takes only the plain files directly in `data/journal`, since another organization has made the archive.
fn unpack_journal(pack: impl io::Read, into: &Path) -> io::Result<()> {
    let mut archive = tar::Archive::new(io::BufReader::new(pack));
    for entry in archive.entries()? {
        let mut entry = entry.map_err(|_| io::Error::other("it is not a whole tar archive"))?;
        let (path, kind) = (entry.path()?.into_owned(), entry.header().entry_type());
        if let Some((parent, name)) = path.parent().zip(path.file_name())
            && parent.ends_with("data/journal")
            && (kind.is_file() || kind.is_gnu_sparse())
        {
            io::copy(&mut entry, &mut std::fs::File::create(into.join(name))?)?;
        }
    }
    // An archive ends with two empty blocks, of which the first has been read. Without them a cut one would look whole.
    io::Read::read_exact(&mut archive.into_inner(), &mut [0; 512])
        .map_err(|_| io::Error::other("it is cut short"))
}

fn refusal(reason: impl Into<String>) -> CommandError {
    CommandError::new(ExitCode::InvalidInput, reason)
}
