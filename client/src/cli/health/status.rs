//! `conclave status`.

use clap::Args;
use conclave_client_lib::internal::ReplicaStatus;
use conclave_client_lib::text::shown;
use conclave_config::{ExitCode, date};
use conclave_protocol::frames::client_wire::{LastSuspicion, NodeStatus};
use conclave_protocol::protocols::Protocol;
use conclave_protocol::quorum::Quorums;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::Write as _;

use super::findings::Finding;
use super::governance_status::Survey;
use super::refusal;
use super::verdict::{REASON_CHARACTERS_MAX, reached_by_enough, verdict};
use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, Table, print, print_json, printable_start};

/// Characters shown of a role, a release or the reason of a suspicion, each of which is a few words.
const WORD_CHARACTERS_MAX: usize = 100;

/// Arguments of `status`.
#[derive(Debug, Args)]
#[command(after_help = "\
Exits 0 when a quorum works together, 2 when too few replicas reply to reach one, and 5 when they
reply but are cut off from each other, looking for a leader, rejoining, or do not agree on
the time.")]
pub(crate) struct Status {}

impl Status {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect_for_status()?;
        let survey = Survey::take(&client, common).await?;
        let (rows, sizes) = (&survey.rows, survey.sizes);
        match common.format(Format::Table) {
            Format::Simple | Format::Table => {
                table(rows, sizes, Protocol::of(client.genesis()).view_or_term()).print()?;
                print(survey.text().as_bytes())?;
                print(
                    String::from_iter(
                        rows.iter()
                            .chain(&survey.learners)
                            .filter_map(|row| archive_line(row, reached(rows, sizes))),
                    )
                    .as_bytes(),
                )?;
                tell_reasons(rows);
                tell_reasons(&survey.learners);
            }
            Format::Json => {
                // The document is a list of the voters, so each row repeats the facts about the whole cluster.
                let (mut rows, governance) = (json_rows(rows, sizes), survey.json());
                rows.iter_mut().for_each(|row| row["governance"] = governance.clone());
                print_json(&Value::from(rows))?;
            }
        }
        verdict(rows, client.genesis().faults()).map(|()| ExitCode::Ok).map_err(|failure| {
            let Some(Finding { problem, advice, .. }) = refusal::explain(rows, common) else {
                return failure;
            };
            Failure { message: format!("{}\n  {problem} {advice}", failure.message), ..failure }
        })
    }
}

/// Says how far a replica's archive is, if it has one. The replica may itself be behind the height that the cluster has `reached`.
fn archive_line(row: &ReplicaStatus, reached: u64) -> Option<String> {
    let (archive, status) = (row.details.as_ref()?.archive.as_ref()?, row.status.as_ref().ok()?);
    let mut parts = Vec::new();
    if let Some(height) = archive.height {
        parts.push(format!("up to block {height}"));
        let blocks = status.height.0.max(reached).saturating_sub(height.0);
        parts.extend(match archive.behind_since.map(date) {
            Some(_) if blocks == 0 && archive.snapshot.is_none() => {
                Some("behind until its first snapshot is saved".to_owned())
            }
            Some(since) => Some(format!("{blocks} behind since {since}")),
            None => (blocks > 0).then(|| format!("{blocks} behind, as its replica is")),
        });
    }
    parts.extend(
        archive
            .trouble
            .iter()
            .map(|it| format!("stopped: {}", printable_start(it, REASON_CHARACTERS_MAX))),
    );
    let words = if parts.is_empty() { "not opened yet".to_owned() } else { parts.join(", ") };
    Some(format!("archive of replica {}: {words}\n", row.member.id))
}

/// Prints to stderr why replicas are not ready, as each of them reports it.
fn tell_reasons(rows: &[ReplicaStatus]) {
    for row in rows {
        let reason = row.details.as_ref().and_then(|details| details.not_ready.as_deref());
        if let Some(reason) = reason {
            let (id, reason) = (row.member.id, shown(reason, REASON_CHARACTERS_MAX));
            // If stderr is closed, nobody can read the reason.
            let _ = writeln!(std::io::stderr(), "replica {id} says: {reason}");
        }
    }
}

/// The height that the cluster has reached.
fn reached(rows: &[ReplicaStatus], sizes: Quorums) -> u64 {
    let answers = rows.iter().filter_map(|row| row.status.as_ref().ok());
    reached_by_enough(answers.map(|status| status.height.0).collect(), sizes)
}

/// The organizations against which a replica reports evidence.
fn accused<'a>(rows: &'a [ReplicaStatus], status: &NodeStatus) -> BTreeSet<&'a str> {
    let culprits = status.accusations.iter().map(|accusation| accusation.culprit);
    let member = |id| rows.iter().map(|row| &row.member).find(|member| member.id == id);
    culprits.filter_map(member).map(|member| member.organization.as_str()).collect()
}

/// The amount of evidence that a replica reports, and the organizations that it accuses.
fn evidence(rows: &[ReplicaStatus], status: &NodeStatus) -> String {
    let accused: Vec<&str> = accused(rows, status).into_iter().collect();
    match accused.as_slice() {
        [] => status.evidence.to_string(),
        names => format!("{} against {}", status.evidence, names.join(", ")),
    }
}

/// The last time that a replica wanted to leave a view, and why, if it reports that.
fn suspicion(row: &ReplicaStatus) -> Option<&LastSuspicion> {
    row.details.as_ref()?.last_suspicion.as_ref()
}

/// The lowest height that a replica has not pruned, if it reports that.
fn floor(row: &ReplicaStatus) -> Option<u64> {
    Some(row.details.as_ref()?.floor?.0)
}

fn table(rows: &[ReplicaStatus], sizes: Quorums, view_or_term: &str) -> Table {
    let reached = reached(rows, sizes);
    let word = |text: &str| printable_start(text, WORD_CHARACTERS_MAX);
    let mut header = vec![
        "replica",
        "organization",
        "role",
        view_or_term,
        "height",
        "checkpoint",
        "lag",
        "peers up",
        "evidence",
        "version",
    ];
    // Lines are long already, so this column appears only if a replica has wanted to leave a view.
    let suspicions = rows.iter().any(|row| suspicion(row).is_some());
    let is_pruned = rows.iter().any(|row| floor(row) > Some(1));
    header.extend(is_pruned.then_some("floor"));
    header.extend(suspicions.then_some("last suspicion"));
    let mut table = Table::new(&header);
    for row in rows {
        let mut cells = vec![row.member.id.to_string(), row.member.organization.clone()];
        match &row.status {
            Ok(status) => cells.extend([
                word(&status.engine.role),
                status.engine.view.to_string(),
                status.height.to_string(),
                status.engine.stable.to_string(),
                reached.saturating_sub(status.height.0).to_string(),
                status.peers_up.to_string(),
                evidence(rows, status),
                word(&status.version),
            ]),
            Err(_) => {
                cells.push("unreachable".into());
                cells.resize(10, "-".into());
            }
        }
        if is_pruned {
            cells.push(floor(row).map_or_else(|| "-".into(), |floor| floor.to_string()));
        }
        if suspicions {
            let told = suspicion(row)
                .map(|last| format!("{} in {view_or_term} {}", word(&last.reason), last.view));
            cells.push(told.unwrap_or_else(|| "-".into()));
        }
        table.row(cells);
    }
    table
}

/// Cuts every text and escapes control characters: a replica that lies may send long texts, or some that move the cursor.
pub(crate) fn shorten(value: &mut Value, characters_max: usize) {
    match value {
        Value::String(text) => *text = printable_start(text, characters_max),
        Value::Array(items) => items.iter_mut().for_each(|item| shorten(item, characters_max)),
        Value::Object(fields) => {
            fields.values_mut().for_each(|field| shorten(field, characters_max));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// The rows as `status -w json` shows them.
pub(crate) fn json_rows(rows: &[ReplicaStatus], sizes: Quorums) -> Vec<Value> {
    let reached = reached(rows, sizes);
    rows.iter()
        .map(|row| match &row.status {
            Ok(status) => json!({
                "replica": row.member.id.0,
                "organization": row.member.organization,
                "role": status.engine.role,
                "view": status.engine.view,
                "round": status.engine.round(),
                "proposer": status.engine.proposer().map(|proposer| proposer.0),
                "epoch": status.engine.epoch.0,
                "normal": status.engine.normal,
                "view_changes": status.engine.view_changes,
                "last_suspicion": suspicion(row),
                "not_ready": row.details.as_ref().and_then(|details| details.not_ready.as_ref()),
                "clock_ahead_ms": row.details.as_ref().map(|details| &details.clock_ahead_ms),
                "height": status.height.0,
                "checkpoint": status.engine.stable.0,
                "lag": reached.saturating_sub(status.height.0),
                "peers_up": status.peers_up,
                "disconnected": row.details.as_ref().map(|details| &details.disconnected),
                "floor": floor(row),
                "first_block": row.details.as_ref().and_then(|details| details.first_block),
                "archive": row.details.as_ref().map(|details| &details.archive),
                "disk_low": row.details.as_ref().map(|details| details.disk_low),
                "version": status.version,
                "cpu_us": status.cpu_us,
                "rss_bytes": status.rss_bytes,
                "fsyncs": status.fsyncs,
                "bytes_sent": status.bytes_sent,
                "evidence": status.evidence,
                "accused": accused(rows, status),
            }),
            Err(reason) => json!({
                "replica": row.member.id.0,
                "organization": row.member.organization,
                "role": "unreachable",
                "view": null,
                "height": null,
                "checkpoint": null,
                "lag": null,
                "peers_up": null,
                "version": null,
                "reason": reason,
                "mismatched": row.mismatched,
            }),
        })
        .map(|mut row| {
            shorten(&mut row, REASON_CHARACTERS_MAX);
            row
        })
        .collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use conclave_crypto::keys::SecretKey;
    use conclave_protocol::engine_status::EngineStatus;
    use conclave_protocol::evidence::{Accusation, Subject};
    use conclave_protocol::frames::client_wire::StatusDetails;
    use conclave_protocol::membership::Member;
    use conclave_protocol::quorum::Faults;
    use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};

    fn four() -> Quorums {
        Faults::Byzantine.of(4)
    }

    /// The row of a backup that has reached `height`, or of a replica that does not answer if `height` is `None`.
    pub(in crate::cli) fn row(id: u16, height: Option<u64>) -> ReplicaStatus {
        let member = Member {
            id: ReplicaId(id),
            organization: "acme".into(),
            key: SecretKey::from_seed([1; 32]).public(),
            address: "host:1".into(),
            client_address: "host:2".into(),
        };
        let status = height.map(|height| {
            Box::new(NodeStatus {
                replica: ReplicaId(id),
                organization: "acme".into(),
                engine: EngineStatus {
                    epoch: Epoch(0),
                    view: 3,
                    role: "backup".into(),
                    primary: Some(ReplicaId(3)),
                    normal: true,
                    decided: Sequence(height),
                    stable: Sequence(128),
                    proven: Sequence(height),
                    pending: 0,
                    view_changes: 1,
                    suspicion: None,
                },
                height: Sequence(height),
                peers_up: 2,
                version: "0.1.0".into(),
                cpu_us: 1,
                rss_bytes: 2,
                fsyncs: 3,
                bytes_sent: 4,
                evidence: 0,
                accusations: Vec::new(),
            })
        });
        let status = status.ok_or_else(|| "no answer".into());
        ReplicaStatus {
            member,
            status,
            details: None,
            mismatched: false,
            unknown_key: false,
            is_full: false,
        }
    }

    #[test]
    fn a_row_shows_how_far_a_replica_is_behind_and_an_absent_one_is_unreachable() {
        let rows = [row(0, Some(200)), row(1, Some(150)), row(2, None), row(3, Some(200))];
        let json = json_rows(&rows, four());
        assert_eq!((&json[0]["lag"], &json[1]["lag"]), (&0.into(), &50.into()));
        assert_eq!(json[0]["role"], "backup");
        assert_eq!(json[2]["role"], "unreachable");
        for name in ["replica", "organization", "role", "view", "height", "checkpoint", "lag"] {
            assert!(json.iter().all(|row| row.get(name).is_some()), "{name}");
        }
        let text = table(&rows, four(), "view").render();
        let absent = text.lines().nth(4).unwrap();
        assert!(absent.starts_with("2        acme          unreachable"), "{text}");
    }

    #[test]
    fn a_lying_replica_makes_no_other_look_late_and_cannot_flood_the_output() {
        let mut rows: Vec<_> = (0..4).map(|id| row(id, Some(200))).collect();
        let Ok(liar) = &mut rows[3].status else { panic!("the replica has no status") };
        liar.height = Sequence(u64::MAX);
        liar.engine.role = "x".repeat(1 << 20);
        liar.version = "\x1b[2J".repeat(1 << 20);
        let json = json_rows(&rows, four());
        assert!(json.iter().all(|row| row["lag"] == 0), "{json:?}");
        assert!(Value::from(json).to_string().len() < 10_000);
        let text = table(&rows, four(), "view").render();
        assert!(text.len() < 4_000 && !text.contains('\x1b'), "{text}");
    }

    fn of_role(id: u16, role: &str) -> ReplicaStatus {
        let mut row = row(id, Some(7));
        let Ok(status) = &mut row.status else { panic!("the replica has no status") };
        (status.engine.role, status.engine.normal) = (role.into(), role == "backup");
        row
    }

    #[test]
    fn without_a_quorum_the_verdict_names_a_mismatch() {
        let mut rows = Vec::from_iter((0..4).map(|id| of_role(id, "backup")));
        for row in &mut rows[2..] {
            (row.status, row.mismatched) = (Err("upgrade it".to_owned()), true);
        }
        let message = verdict(&rows, Faults::Byzantine).unwrap_err().message;
        assert!(message.ends_with("3 make a quorum; upgrade it"), "{message}");
    }

    #[test]
    fn waiting_is_advised_only_where_it_helps() {
        let told = |roles: [&str; 4]| {
            let rows: Vec<_> = (0..).zip(roles).map(|(id, role)| of_role(id, role)).collect();
            verdict(&rows, Faults::Byzantine).map_err(|failure| (failure.code, failure.message))
        };
        assert_eq!(told(["backup", "backup", "rejoining", "backup"]), Ok(()));
        let (code, message) = told(["backup", "backup", "rejoining", "probing"]).unwrap_err();
        assert_eq!(code, ExitCode::Interrupted);
        assert!(message.contains("wait, and ask"), "{message}");
        for roles in [
            ["backup", "backup", "rejoining", "rejoining"],
            ["backup", "rejoining", "rolled back", "backup"],
            ["rejoining"; 4],
        ] {
            let (code, message) = told(roles).unwrap_err();
            assert_eq!(code, ExitCode::Interrupted);
            assert!(message.contains("waiting does not help"), "{message}");
        }
    }

    #[test]
    fn a_row_names_the_organizations_that_a_replica_holds_evidence_against() {
        let mut rows = [row(0, Some(1)), row(1, Some(1))];
        rows[1].member.organization = "initech".into();
        let subject = Subject { view: View(0), sequence: Sequence(7) };
        let accusation = Accusation {
            culprit: ReplicaId(1),
            epoch: Epoch(0),
            kind: 2,
            unfounded: false,
            subject,
        };
        let Ok(status) = &mut rows[0].status else { panic!("the replica has no status") };
        (status.evidence, status.accusations) = (1, vec![accusation]);
        assert_eq!(json_rows(&rows, four())[0]["accused"], json!(["initech"]));
        assert_eq!(json_rows(&rows, four())[1]["accused"], json!([]));
        assert!(table(&rows, four(), "view").render().contains("1 against initech"));
    }

    #[test]
    fn the_last_suspicion_of_each_replica_is_shown_if_any_replica_reports_one() {
        let mut rows = [row(0, Some(1)), row(1, Some(1)), row(2, None)];
        assert!(!table(&rows, four(), "view").render().contains("last suspicion"));
        assert_eq!(
            json_rows(&rows, four())[0]["last_suspicion"],
            Value::Null,
            "it has reported none"
        );
        let told = br#"{"last_suspicion":{"reason":"silent","epoch":0,"view":2,"time_ms":9}}"#;
        rows[1].details = Some(StatusDetails::decode(told).unwrap());
        assert_eq!(json_rows(&rows, four())[1]["last_suspicion"]["reason"], "silent");
        assert_eq!(json_rows(&rows, four())[0]["last_suspicion"], Value::Null);
        let text = table(&rows, four(), "view").render();
        let ends: Vec<&str> = text.lines().map(|line| line.rsplit("  ").next().unwrap()).collect();
        assert_eq!(ends[0], "last suspicion");
        assert_eq!(ends[2..], ["-", "silent in view 2", "-"], "{text}");
    }
}
