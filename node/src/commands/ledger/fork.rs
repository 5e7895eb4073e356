//! `ledger diff --evidence`: the evidence against the replicas that voted for both branches of a fork.

use super::journal_tail::Ledger;
use super::{Home, unreadable};
use crate::commands::{CommandError, unwritable};
use conclave_config::Attribution;
use conclave_ledger::blocks::epoch_ends;
use conclave_ledger::storage::TableReader as _;
use conclave_protocol::commit_proof::CommitCertificateText;
use conclave_protocol::epoch_chain::{EpochChain, EpochLink};
use conclave_protocol::evidence::{Evidence, EvidenceFile};
use conclave_protocol::statements::certificate::CommitCertificate;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{Epoch, Sequence};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;

/// Writes one file against each replica that signed both commit certificates of one of these blocks, whose batches differ. Returns
/// one object for each file, and the finding in words.
pub(super) fn write_evidence(
    home: &Home,
    ledgers: [&Ledger; 2],
    forked: &[Sequence],
    directory: &Path,
) -> Result<(Vec<Value>, String), CommandError> {
    let Some(first) = forked.first() else {
        return Ok((Vec::new(), "nobody, because no block has different batches".to_owned()));
    };
    std::fs::create_dir_all(directory).map_err(|error| unwritable(directory, &error))?;
    let (mut files, mut findings, mut accused) = (Vec::new(), Vec::new(), BTreeSet::new());
    for height in forked {
        let Some((one, other)) = certificates(home, ledgers, *height)? else { continue };
        let mut names = Vec::new();
        for evidence in Evidence::of_fork(&one, &other) {
            if accused.contains(&evidence.culprit) {
                continue;
            }
            let epochs = changes_before(home, ledgers[0], one.statement.epoch)?;
            let file = EvidenceFile { cluster: home.genesis.cluster(), evidence, epochs };
            // Either ledger may come from a colluder, and hold any bytes.
            let Ok(proven) = file.verify(&home.genesis) else { continue };
            accused.insert(proven.culprit.id);
            let path = directory.join(proven.accusation.file_name());
            std::fs::write(&path, file.to_bytes()).map_err(|error| unwritable(&path, &error))?;
            let signer = Attribution::of(&proven.culprit, &home.genesis);
            let mut object = signer.to_json();
            object["verdict"] = proven.accusation.verdict().name().into();
            object["file"] = json!(path.to_string_lossy());
            files.push(object);
            names.push(signer.to_string());
        }
        if !names.is_empty() {
            findings
                .push(format!("{} voted for both batches of block {height}", names.join(" and ")));
        }
    }
    if findings.is_empty() {
        let later = if forked.len() > 1 { "; no later block proves more" } else { "" };
        return Ok((
            files,
            format!("nobody, because {}{later}", why_unproven(home, ledgers, *first)?),
        ));
    }
    Ok((files, format!("{}; see {}", findings.join("; "), directory.display())))
}

fn why_unproven(
    home: &Home,
    ledgers: [&Ledger; 2],
    height: Sequence,
) -> Result<String, CommandError> {
    let view_of = |it: &CommitCertificate| (it.statement.epoch, it.statement.view);
    Ok(match certificates(home, ledgers, height)? {
        None => format!("a ledger has no signed votes for block {height}"),
        Some((one, other)) if view_of(&one) == view_of(&other) => {
            format!(
                "the votes for block {height} do not verify; run `ledger verify` on both ledgers"
            )
        }
        Some(_) => {
            let view = conclave_protocol::protocols::Protocol::of(&home.genesis).view_or_term();
            format!(
                "block {height} was decided in two {view}s, and a correct replica may vote in each"
            )
        }
    })
}

fn certificates(
    home: &Home,
    ledgers: [&Ledger; 2],
    height: Sequence,
) -> Result<Option<(CommitCertificate, CommitCertificate)>, CommandError> {
    let [ours, theirs] =
        ledgers.map(|ledger| certificate(home, ledger, height).map_err(unreadable));
    Ok(ours?.zip(theirs?))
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
