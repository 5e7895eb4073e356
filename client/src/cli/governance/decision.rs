//! The steps that every deciding command shares: open the receipt's file, send, write the receipt, print the result.

use conclave_client_lib::Client;
use conclave_client_lib::applications::reason;
use conclave_config::{Attribution, ExitCode};
use conclave_protocol::applications::Answer;
use conclave_protocol::evidence::ProvenEvidence;
use conclave_protocol::governance::{Motion, Operation, Overview, Reply, extended};
use conclave_protocol::membership::Genesis;
use serde_json::{Value, json};

use super::vote::Vote;
use super::{ask, consequences, proposal_report};
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, note, print, print_json, printable, warn};

/// An operation to send, with what it does in words.
pub(super) struct Decision {
    request: Request,
    subject: String,
    /// The words for the application's part in a last vote, and for what that puts into force.
    runs: [&'static str; 2],
    /// The options that the other owners' votes need.
    options: String,
}

/// An operation of any kind.
pub(super) enum Request {
    Original(Operation),
    /// A change of clients, for whose rights the user has made a choice.
    Unchecked(Operation),
    ProposeExtended(extended::Motion),
    AddLimited(extended::LimitedClient),
}

const DEPLOYMENT: [&str; 2] = ["deployment", "version"];

/// A decision to send, or in words one that needs no sending.
pub(super) enum PlannedDecision {
    Send(Box<Decision>),
    AlreadyDone(String),
}

impl Decision {
    /// An operation that says itself what it does.
    pub(super) fn of(operation: Operation) -> Self {
        let (subject, request) = (operation.to_string(), Request::Original(operation));
        Self { request, subject, runs: DEPLOYMENT, options: String::new() }
    }

    /// As [`Self::of`], without the library's precautions for the rights of clients.
    pub(super) fn unchecked(operation: Operation) -> Self {
        let (subject, request) = (operation.to_string(), Request::Unchecked(operation));
        Self { request, subject, runs: DEPLOYMENT, options: String::new() }
    }

    /// The addition of a limited client.
    pub(super) fn of_limited(client: extended::LimitedClient) -> Self {
        let (subject, request) = (client.to_string(), Request::AddLimited(client));
        Self { request, subject, runs: DEPLOYMENT, options: String::new() }
    }

    /// A vote to configure an application. This prints the warnings.
    pub(super) fn of_configuration(
        request: Request,
        motion: &extended::ListedMotion,
        overview: &Overview,
    ) -> Self {
        consequences::of_configuration(overview, motion).iter().for_each(|warning| warn(warning));
        let (subject, runs) = (motion.to_string(), ["configuration", "setup"]);
        Self { request, subject, runs, options: String::new() }
    }

    /// A vote for a motion. This prints what the evidence proves, and the warnings.
    pub(super) fn of_vote(vote: Vote, subject: String, genesis: &Genesis) -> Self {
        if let Some(ProvenEvidence { culprit, accusation }) = &vote.proven {
            let (signer, verdict) =
                (printable(&Attribution::of(culprit, genesis).to_string()), accusation.verdict());
            note(&format!(
                "verified the evidence: {signer} signed {accusation}; the verdict: {verdict}"
            ));
        }
        vote.warnings.iter().for_each(|warning| warn(warning));
        let is_recovery =
            matches!(vote.operation, Operation::Propose { motion: Motion::Recover { .. }, .. });
        let options = [
            vote.is_for_module.then_some(" --module FILE"),
            vote.taken_over.map(|_| " --reader DIR"),
            is_recovery.then_some(" --state FILE"),
        ];
        Self {
            request: Request::Original(vote.operation),
            subject,
            runs: DEPLOYMENT,
            options: options.into_iter().flatten().collect(),
        }
    }
}

/// Sends the decision that `prepare` makes of the cluster's overview, and prints its result.
pub(super) async fn decide(
    common: &Common,
    receipt: &ReceiptTo,
    prepare: impl AsyncFnOnce(&Client, &Overview) -> Result<Decision, Failure>,
) -> Result<ExitCode, Failure> {
    decide_if_needed(common, receipt, async |client, overview| {
        Ok(PlannedDecision::Send(Box::new(prepare(client, overview).await?)))
    })
    .await
}

/// As [`decide`], for a command that succeeds if nothing is left to do.
pub(super) async fn decide_if_needed(
    common: &Common,
    receipt: &ReceiptTo,
    prepare: impl AsyncFnOnce(&Client, &Overview) -> Result<PlannedDecision, Failure>,
) -> Result<ExitCode, Failure> {
    let client = common.connect_for(receipt)?;
    let receipt = receipt.open(client.genesis()).await?;
    let sent = async {
        let decision = match prepare(&client, &ask::overview(&client).await?).await? {
            PlannedDecision::Send(decision) => decision,
            PlannedDecision::AlreadyDone(subject) => {
                return print_already_done(&subject, common).map(|()| None);
            }
        };
        common.writes();
        let governed = match &decision.request {
            Request::Original(operation) => ask::send(&client, operation).await?,
            Request::Unchecked(operation) => {
                client.govern_unchecked(operation).await.map_err(ask::explain)?
            }
            Request::AddLimited(added) => {
                client.add_limited_client(added.clone()).await.map_err(ask::explain)?
            }
            Request::ProposeExtended(motion) => {
                client.propose_extended(motion).await.map_err(ask::explain)?
            }
        };
        common.written(governed.height.0);
        Ok(Some((decision, governed)))
    };
    let Some((decision, governed)) = closing(&client, sent).await? else { return Ok(ExitCode::Ok) };
    let printed = !receipt.takes_stdout();
    receipt.write_text(governed.receipt()).await?;
    if let Reply::Deployed { answer: Answer { reply: Err(failure), .. }, .. } = &governed.reply {
        let message = format!(
            "the {} failed, which closed the proposal: {}",
            decision.runs[0],
            reason(failure)
        );
        return Err(Failure::new(ExitCode::Refused, message));
    }
    if printed {
        match common.format(Format::Simple) {
            Format::Json => print_json(&as_json(&decision, &governed.reply, governed.height.0))?,
            Format::Simple | Format::Table => print_words(&decision, &governed.reply)?,
        }
    }
    Ok(ExitCode::Ok)
}

fn print_already_done(subject: &str, common: &Common) -> Result<(), Failure> {
    match common.format(Format::Simple) {
        Format::Json => print_json(&json!({"decision": subject, "already_done": true})),
        Format::Simple | Format::Table => print(format!("already done: {subject}\n").as_bytes()),
    }
}

fn as_json(decision: &Decision, reply: &Reply, height: u64) -> Value {
    let mut object = json!({"decision": decision.subject, "height": height});
    if let Reply::Voted { proposal, votes, quorum } = reply {
        object["id"] = json!(proposal);
        object["votes"] = json!(votes);
        object["quorum"] = json!(quorum);
        object["passed"] = json!(votes >= quorum);
    }
    if let Reply::Deployed { proposal, .. } = reply {
        object["id"] = json!(proposal);
        object["passed"] = json!(true);
    }
    if let Reply::Removed(keys) = reply {
        object["revoked"] = json!(keys);
    }
    object
}

fn print_words(
    Decision { request, subject, runs, options }: &Decision,
    reply: &Reply,
) -> Result<(), Failure> {
    if let Reply::Removed(keys) = reply {
        keys.iter().try_for_each(|key| print(format!("revoked {key}\n").as_bytes()))?;
        note(
            "a revoked client keeps an encryption key that it had; replace that with `conclave sealed recipient --next`",
        );
        return Ok(());
    }
    let (Reply::Voted { proposal, .. } | Reply::Deployed { proposal, .. }) = reply else {
        return print(format!("OK: {subject}\n").as_bytes());
    };
    let id = proposal_report::short(proposal);
    let state = if let Reply::Voted { votes, quorum, .. } = reply {
        if votes >= quorum {
            format!("passed with {votes} of {quorum} required votes")
        } else {
            format!(
                "{votes} of {quorum} required votes; other owners vote with: conclave approve {id}{options}"
            )
        }
    } else {
        format!("passed, and the {} is in force", runs[1])
    };
    let words = format!("proposal {id}: {subject}\n{state}");
    if matches!(request, Request::Original(Operation::Propose { .. }) | Request::ProposeExtended(_))
    {
        // Standard output has only the id, so that a script can take it.
        note(&words);
        return print(format!("{id}\n").as_bytes());
    }
    print(format!("{words}\n").as_bytes())
}
