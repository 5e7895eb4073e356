//! Checks the auditor's files as `conclave receipt verify` and `conclave token verify` do.

use conclave_config::Attribution;
use conclave_config::date;
use conclave_config::genesis::{self, fingerprint};
use conclave_protocol::kv::call::Revision;
use conclave_protocol::lock::{Fence, VerifiedToken, claimed_in};
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::extract::ExtractError;
use conclave_protocol::receipt::{
    AnyReceipt, Demand, DemandError, Facts, RECEIPT_BYTES_MAX, ReceiptError, SignerCount,
};
use conclave_protocol::types::Timestamp;
use conclave_verdict::{
    ExtractRows, Place, Verdict, Verified, demand, fault_of_age, require_proofs, text_of,
};
use data_encoding::HEXLOWER;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use std::path::Path;
use std::time::Duration;

use crate::records::{self, Records};
use crate::report::{Line, PageReport, ReportState, Section, Span, quoted, spans, visible};
use crate::signers;
use crate::{document, extract};

/// The contents of the chosen files.
#[derive(Default)]
pub(crate) struct Files {
    pub(crate) receipt: Vec<u8>,
    pub(crate) genesis: Vec<u8>,
    pub(crate) pin: Vec<u8>,
    pub(crate) document: Sha256,
}

/// The fields of the page's form as they were typed, with the names of the chosen files. An empty one is not set.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Form {
    receipt: String,
    genesis: String,
    pin: String,
    document: String,
    fingerprint: String,
    signers: String,
    signed_by: String,
    max_age_s: String,
    lock: String,
    at_least: String,
    /// The field of an extract's rows to add up.
    sum: String,
    /// Whether the auditor has asked for the sheet of an extract.
    saves: bool,
    accept_incomplete: String,
    now_ms: u64,
}

/// A reason why nothing is proven, and what to do about it.
#[derive(Clone, Copy)]
struct NotProvenCause(&'static str, &'static str);

const ASK_AGAIN: &str = "Ask the sender for the original file, as an attachment. This result does not show that the request never happened.";
const TOO_LARGE: NotProvenCause = NotProvenCause(
    "the file has more than 64 MiB, which no receipt has",
    "Choose the receipt, a small file whose name usually ends in .json.",
);
const LARGE_EXTRACT: NotProvenCause = NotProvenCause(
    "the extract has more than 256 MiB, which is too much for a browser",
    "Check it with the command conclave receipt verify, or ask for several shorter ones.",
);
const ALTERED_EXTRACT: NotProvenCause = NotProvenCause(
    "the extract was damaged, cut off or altered",
    "Ask the sender for the original file, as an attachment.",
);
const SUPERSEDED: NotProvenCause = NotProvenCause(
    "the members have changed since they signed the extract",
    "Ask the sender for a new extract of the same date.",
);
const NO_RECEIPT: NotProvenCause =
    NotProvenCause("the file is not a receipt, or is damaged or cut off", ASK_AGAIN);
const ALTERED: NotProvenCause = NotProvenCause("the receipt was damaged or altered", ASK_AGAIN);
const OTHER_LEDGER: NotProvenCause = NotProvenCause(
    "the receipt and the genesis file are of different ledgers",
    "Ask a member for the genesis file of the receipt’s ledger.",
);
const NO_GENESIS: NotProvenCause = NotProvenCause(
    "the genesis file cannot be used",
    "Check that each file is in its place. Any member can give you genesis.toml.",
);
const FINGERPRINT: NotProvenCause = NotProvenCause(
    "the genesis file has another fingerprint than the one you typed",
    "Check what you typed. If it is right, get the genesis file from the member who told you the fingerprint.",
);
const NO_PIN: NotProvenCause = NotProvenCause(
    "the receipt that you trust does not verify",
    "Remove it, or choose another one.",
);
const CONTRADICTS: NotProvenCause = NotProvenCause(
    "the receipt contradicts the one that you trust",
    "Keep both files and tell the members, since one of the two is forged.",
);
const DEMAND: NotProvenCause = NotProvenCause(
    "the receipt does not meet your demands",
    "Check your demands, or ask the sender for a newer receipt or one with more signers.",
);
const NO_TOKEN: NotProvenCause = NotProvenCause(
    "the file is not a token of this lock, or is a stale one",
    "Ask the holder of the lock for its token file.",
);

/// A cause with the verifier's exact message.
struct Failure(NotProvenCause, String);

impl NotProvenCause {
    fn with(self, message: impl ToString) -> Failure {
        Failure(self, message.to_string())
    }
}

pub(crate) fn check(files: &Files, form: &Form) -> PageReport {
    if form.genesis.is_empty() {
        return PageReport::default();
    }
    let genesis = match read_genesis(&files.genesis, &form.genesis) {
        Ok(genesis) => genesis,
        Err(why) => return NO_GENESIS.with(why).into(),
    };
    let report = prove(files, form, &genesis).unwrap_or_else(PageReport::from);
    PageReport { fingerprint: Some(fingerprint(&genesis.cluster())), ..report }
}

fn read_genesis(bytes: &[u8], name: &str) -> Result<Genesis, String> {
    if bytes.len() as u64 > genesis::FILE_BYTES_MAX {
        return Err("it is too large for a genesis".to_owned());
    }
    let genesis =
        genesis::parse(Path::new(name), &text_of(bytes)?).map_err(|error| error.to_string())?;
    require_proofs(&genesis, "receipts").map(|()| genesis)
}

fn prove(files: &Files, form: &Form, genesis: &Genesis) -> Result<PageReport, Failure> {
    let is_compared = compare(&form.fingerprint, genesis)?;
    if form.receipt.is_empty() {
        return Ok(PageReport::default());
    }
    let read_pin = || (!form.pin.is_empty()).then(|| read_pin(&files.pin, genesis)).transpose();
    if extract::is_in(&files.receipt) {
        return prove_extract(files, form, genesis, read_pin()?.as_slice(), is_compared);
    }
    if files.receipt.len() > RECEIPT_BYTES_MAX {
        return Err(TOO_LARGE.with(""));
    }
    let text = text_of(&files.receipt).map_err(|why| NO_RECEIPT.with(why))?;
    let pin = read_pin()?;
    let verified = verify(&text, form, genesis, pin.as_slice())?;
    let token = token(&verified, form, genesis, pin.as_ref())?;
    let verdict = if token.is_some() { Verdict::Held } else { verified.verdict() };
    let Records { mut sections, account } = records::of(&verified, verdict, token);
    let hash = files.document.clone().finalize().into();
    let mentions = (!form.document.is_empty()).then(|| verified.mentions(hash));
    sections.extend(mentions.iter().map(|it| document::section(&form.document, &hash, it)));

    let ([subject, outcome], signers) = (verdict.words(), Vec::from_iter(verified.signers()));
    let fact = spans![subject, Span::Strong(outcome)];
    let mut weighed = signers::weighed(
        &signers,
        verified.file.voters(genesis).expect("the file was verified").len(),
    );
    let replaced = verified.replaced_signers(pin.as_slice());
    weighed.extend(replaced.map(|warning| spans![Span::Alarm("Warning: "), warning, "."]));
    Ok(PageReport {
        state: if verdict.is_in_vain() { ReportState::Refusal } else { ReportState::Proven },
        headline: headline(is_compared, fact, &signers, mentions.is_some_and(|it| it.is_empty())),
        is_compared,
        sections,
        account: account + &checked(files, form),
        signers: weighed,
        limits: records::limits(verdict),
        ..PageReport::default()
    })
}

fn prove_extract(
    files: &Files,
    form: &Form,
    genesis: &Genesis,
    pins: &[AnyReceipt],
    is_compared: bool,
) -> Result<PageReport, Failure> {
    if files.receipt.len() > extract::BYTES_MAX {
        return Err(LARGE_EXTRACT.with(""));
    }
    if !form.lock.is_empty() || !form.at_least.trim().is_empty() {
        return Err(NO_TOKEN.with("it is an extract"));
    }
    let rows = ExtractRows::open(&files.receipt[..], genesis, pins, &demanded(form, genesis)?)?;
    let (verified, report) =
        extract::read(rows, form.sum.trim(), (form.saves, !form.accept_incomplete.is_empty()))?;
    check_age(verified.time(), form, genesis)?;
    let ([before, after], signers) = (verified.claim(), Vec::from_iter(verified.signers()));
    let fact = spans![before, quoted(&verified.scope.key), after];
    Ok(PageReport {
        state: ReportState::Proven,
        headline: headline(is_compared, fact, &signers, !form.document.is_empty()),
        is_compared,
        account: report.account + &checked(files, form),
        signers: signers::weighed(&signers, verified.voters),
        ..report
    })
}

fn headline(
    is_compared: bool,
    fact: Line,
    signers: &[Attribution<'_>],
    lacks_document: bool,
) -> [Line; 3] {
    let condition = if is_compared {
        "For the ledger whose fingerprint you have compared,"
    } else {
        "If a member you trust confirms this ledger’s fingerprint,"
    };
    let mut end = spans!["on the word of "];
    end.extend(signers::listed(signers));
    if lacks_document {
        end.extend(spans![", ", Span::Alarm("but it proves nothing about your document")]);
    }
    end.push(".".into());
    [
        spans![condition],
        spans!["it is proven that "].into_iter().chain(fact).chain(spans![","]).collect(),
        end,
    ]
}

/// The last lines of the whole record.
fn checked(files: &Files, form: &Form) -> String {
    let (now, hash) =
        (date(Timestamp(form.now_ms)), HEXLOWER.encode(&Sha256::digest(&files.receipt)));
    format!("checked at: {now}\nSHA-256 of the file: {hash}\n")
}

/// Whether the whole fingerprint was typed. Its right beginning is no failure, since the auditor may still be typing.
fn compare(typed: &str, genesis: &Genesis) -> Result<bool, Failure> {
    let digits = |text: &str| text.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
    let (typed, cluster) = (digits(typed), genesis.cluster());
    if !cluster.to_string().starts_with(&typed) {
        return Err(FINGERPRINT.with(""));
    }
    Ok(typed.starts_with(&digits(&fingerprint(&cluster))))
}

fn read_pin(bytes: &[u8], genesis: &Genesis) -> Result<AnyReceipt, Failure> {
    let text = text_of(bytes).map_err(|why| NO_PIN.with(why))?;
    let pin =
        Verified::of(&text, genesis, &[], &Demand::default()).map_err(|why| NO_PIN.with(why))?;
    Ok(pin.file.receipt().clone())
}

fn verify<'a>(
    text: &str,
    form: &Form,
    genesis: &'a Genesis,
    pins: &[AnyReceipt],
) -> Result<Verified<'a>, Failure> {
    let verified = Verified::of(text, genesis, pins, &demanded(form, genesis)?)?;
    check_age(Place::of(&verified.facts).timestamp, form, genesis).map(|()| verified)
}

fn demanded(form: &Form, genesis: &Genesis) -> Result<Demand, DemandError> {
    let count = (!form.signers.is_empty()).then_some(SignerCount::Quorum);
    let signer = Some(form.signed_by.trim().to_owned()).filter(|it| !it.is_empty());
    demand(count, signer.as_slice(), genesis)
}

fn check_age(time: Timestamp, form: &Form, genesis: &Genesis) -> Result<(), Failure> {
    let [now, window] = [form.now_ms, genesis.limits.clock_window_ms].map(Duration::from_millis);
    let fault = number(&form.max_age_s)?
        .and_then(|it| fault_of_age(time, now, Duration::from_secs(it), window));
    fault.map_or(Ok(()), |why| Err(DEMAND.with(format!("it {why}"))))
}

/// The lock and its token, if the file is a token file or the auditor demands a token.
fn token(
    verified: &Verified<'_>,
    form: &Form,
    genesis: &Genesis,
    pin: Option<&AnyReceipt>,
) -> Result<Option<(Vec<u8>, VerifiedToken)>, Failure> {
    let (file, at_least) = (verified.file.receipt(), number(&form.at_least)?);
    if !matches!(file, AnyReceipt::Token(_)) && form.lock.is_empty() && at_least.is_none() {
        return Ok(None);
    }
    let lock = match &verified.facts {
        Facts::Request(facts) if form.lock.is_empty() => {
            claimed_in(&facts.receipt).unwrap_or_default()
        }
        _ => form.lock.clone().into_bytes(),
    };
    let mut fence = Fence::new(genesis.clone(), &lock, Revision(at_least.unwrap_or(0)));
    if let Some(pin) = pin {
        fence.pin(pin.to_json().as_bytes()).map_err(|why| NO_PIN.with(why))?;
    }
    Ok(Some((lock, fence.verify(file.to_json().as_bytes()).map_err(|why| NO_TOKEN.with(why))?)))
}

fn number(typed: &str) -> Result<Option<u64>, Failure> {
    let parsed = Some(typed.trim()).filter(|it| !it.is_empty()).map(str::parse);
    parsed.transpose().map_err(|_| DEMAND.with(format!("{typed} is not a whole number")))
}

impl From<DemandError> for Failure {
    fn from(error: DemandError) -> Self {
        let cause = match &error {
            DemandError::Receipt(ReceiptError::Text(_)) => NO_RECEIPT,
            DemandError::Receipt(ReceiptError::Cluster { .. }) => OTHER_LEDGER,
            DemandError::Receipt(ReceiptError::Pin { .. }) => CONTRADICTS,
            DemandError::Receipt(_) => ALTERED,
            _ => DEMAND,
        };
        cause.with(error)
    }
}

impl From<ExtractError> for Failure {
    fn from(error: ExtractError) -> Self {
        let cause = match &error {
            ExtractError::Cluster { .. } => OTHER_LEDGER,
            ExtractError::Superseded => SUPERSEDED,
            ExtractError::Pin => CONTRADICTS,
            ExtractError::Demand(_) => DEMAND,
            _ => ALTERED_EXTRACT,
        };
        cause.with(error)
    }
}

impl From<Failure> for PageReport {
    fn from(Failure(NotProvenCause(reason, advice), message): Failure) -> Self {
        let mut sections = vec![Section { title: "What to do", lines: vec![spans![advice]] }];
        if !message.is_empty() {
            sections.push(Section {
                title: "Exact message",
                lines: vec![spans![Span::Quoted(visible(&message))]],
            });
        }
        let headline = [
            spans![],
            spans![Span::Alarm("Nothing is proven"), ","],
            spans!["because ", reason, "."],
        ];
        Self { state: ReportState::NotProven, headline, sections, ..Self::default() }
    }
}
