//! `ledger diff --evidence`: the evidence against the replicas that voted for both branches of a fork.

use super::extended::Ledger;
use super::{Home, unreadable};
use crate::commands::{CommandError, unwritable};
use conclave_config::{Attribution, CommitCertificateText};
use conclave_consensus::agreement::evidence::{Evidence, EvidenceFile};
use conclave_consensus::agreement::statements::certificate::CommitCertificate;
use conclave_consensus::common::epoch_chain::{EpochChain, EpochLink};
use conclave_consensus::common::types::{Epoch, Sequence};
use conclave_consensus::execution::ledger::epoch_ends;
use conclave_consensus::execution::storage::{StorageError, Table, TableReader as _};
use serde_json::{Value, json};
use std::path::Path;

/// Writes a file against each replica that signed both commit certificates of this block. Returns one object for each file,
/// and the finding in words.
pub(super) fn write_evidence(
    home: &Home,
    [ours, theirs]: [&Ledger; 2],
    height: Sequence,
    directory: &Path,
) -> Result<(Vec<Value>, String), CommandError> {
    std::fs::create_dir_all(directory).map_err(|error| unwritable(directory, &error))?;
    let certificate = |ledger| certificate(home, ledger, height).map_err(unreadable);
    let Some((one, other)) = certificate(ours)?.zip(certificate(theirs)?) else {
        return Ok((
            Vec::new(),
            format!("nobody, because a ledger has no signed votes for block {height}"),
        ));
    };
    let (cluster, epochs) =
        (home.genesis.cluster(), changes_before(home, ours, one.statement.epoch)?);
    let (mut files, mut names) = (Vec::new(), Vec::new());
    for evidence in Evidence::of_fork(&one, &other) {
        let file = EvidenceFile { cluster, evidence, epochs: epochs.clone() };
        // Either ledger may come from a colluder, and hold any bytes.
        let Ok(proven) = file.verify(&home.genesis) else { continue };
        let path = directory.join(proven.accusation.file_name());
        std::fs::write(&path, file.to_bytes()).map_err(|error| unwritable(&path, &error))?;
        let signer = Attribution::of(&proven.culprit, &home.genesis);
        let mut object = signer.to_json();
        object["verdict"] = proven.accusation.verdict().name().into();
        object["file"] = json!(path.to_string_lossy());
        files.push(object);
        names.push(signer.to_string());
    }
    let (first, second) = (one.statement, other.statement);
    let words = if !names.is_empty() {
        format!(
            "{} voted for both batches of block {height}; see {}",
            names.join(" and "),
            directory.display()
        )
    } else if (first.epoch, first.view) == (second.epoch, second.view) {
        format!(
            "nobody, because the votes for block {height} do not verify; run `ledger verify` on both ledgers"
        )
    } else {
        let view = conclave_config::Algorithm::of(&home.genesis).view_or_term();
        format!(
            "nobody, because block {height} was decided in two {view}s, and a correct replica may vote in each"
        )
    };
    Ok((files, words))
}

fn certificate(
    home: &Home,
    ledger: &Ledger,
    height: Sequence,
) -> Result<Option<CommitCertificate>, StorageError> {
    let proof = ledger.get(Table::Commits, &height.0.to_be_bytes())?.unwrap_or_default();
    Ok(match CommitCertificateText::decode(home.protocol, &proof) {
        Some(CommitCertificateText::Commits(certificate)) => Some(certificate),
        Some(CommitCertificateText::Entry { .. }) | None => None,
    })
}

/// The changes of members before this epoch, as far as the ledger proves them.
fn changes_before(
    home: &Home,
    ledger: &Ledger,
    epoch: Epoch,
) -> Result<Vec<EpochLink>, CommandError> {
    let Ok(mut chain) = EpochChain::new(&home.genesis) else { return Ok(Vec::new()) };
    for end in epoch_ends(ledger, Epoch(0), usize::MAX).map_err(unreadable)? {
        if chain.extend(EpochLink::from(&end)).is_err() {
            break;
        }
    }
    Ok(chain.links_before(epoch).to_vec())
}
