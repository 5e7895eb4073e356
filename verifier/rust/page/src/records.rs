//! Describes what a verified file records.

use conclave_config::date;
use conclave_crypto::envelope::Envelope;
use conclave_protocol::applications::{Answer, Request, RequestKind};
use conclave_protocol::json_fields::{self, Lists};
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::lock::VerifiedToken;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::description::{self, Account, Effect};
use conclave_protocol::receipt::{Facts, Receipt, RequestFacts, ValueFacts};
use conclave_verdict::{Place, Verdict, Verified};
use serde_json::value::RawValue;

use crate::report::{Line, Section, Span, cut, literal, name, quoted, spans, visible};

/// The most fields of one value, and the most changes, that are shown outside of the whole account.
const SHOWN_MAX: usize = 40;

/// The description of a file.
#[derive(Default)]
pub(crate) struct Records {
    pub(crate) sections: Vec<Section>,
    pub(crate) account: String,
}

/// A description that is being written.
struct RecordDraft {
    records: Records,
    verdict: Verdict,
}

pub(crate) fn of(
    verified: &Verified<'_>,
    verdict: Verdict,
    token: Option<(Vec<u8>, VerifiedToken)>,
) -> Records {
    let mut draft = RecordDraft { records: Records::default(), verdict };
    let place = Place::of(&verified.facts);
    let time = date(place.timestamp).replace('T', " at ").replace('Z', " UTC");
    draft.add("When", [spans![format!("{time} by the ledger’s clock, in block {}", place.height)]]);
    match &verified.facts {
        Facts::Value(facts) => draft.value(facts),
        Facts::Request(facts) => {
            let account = Account::new(&facts.receipt.request.body, &facts.receipt.outcome);
            draft.records.account = account.outline(usize::MAX);
            match token {
                Some((lock, token)) => draft.token(&lock, &token),
                None => draft.request(
                    facts,
                    verified.file.receipt().request().expect("it proves one"),
                    &account,
                ),
            }
        }
    }
    draft.disclosure(verified);
    let mut records = draft.records;
    records.account += &format!("block: {}\n", place.hash);
    for signer in verified.signers() {
        records.account += &format!("attested by: {}\n", description::quoted(&signer.to_string()));
    }
    records
}

/// What a file with this verdict does not prove.
pub(crate) fn limits(verdict: Verdict) -> Vec<&'static str> {
    let (person, afterwards) =
        ("Which person used the key, or in what role.", "What happened afterwards.");
    let [first, second] = match verdict {
        Verdict::Executed | Verdict::Queried => [person, afterwards],
        Verdict::Recorded => ["That a proposal has passed, unless the result says so.", afterwards],
        Verdict::Refused | Verdict::Otherwise => [person, "That another attempt failed too."],
        Verdict::Repeated => {
            [person, "That the earlier request was carried out. It may have been refused."]
        }
        Verdict::Value => ["Who wrote the value.", "That the key still has this value."],
        Verdict::Absent => ["That the key never existed.", afterwards],
        Verdict::Held => [person, "That the lock is still held."],
    };
    vec!["That a quoted text or a document is true.", first, second]
}

impl RecordDraft {
    fn request(&mut self, facts: &RequestFacts, receipt: &Receipt, account: &Account) {
        match account.effect() {
            Effect::Refused(why) => self.add("Refused because", [spans![quoted(why)]]),
            Effect::Repeated(height) => self.add("Result", [spans![format!("It changed nothing. Ask for the receipt of the first attempt, in block {height}.")]]),
            _ => {}
        }
        let client = facts.receipt.request.client;
        self.records.account += &format!("client: {client}\n");
        self.add(
            "Sent by",
            [match &facts.organization {
                Some(organization) => spans!["A key registered to ", name(organization)],
                None => spans![
                    format!("The key {client}, whose "),
                    Span::Strong("organization is not proven")
                ],
            }],
        );
        let changes = changes(&receipt.request, &receipt.result);
        match receipt.request.operations().and_then(Request::decode) {
            Some(call) => self.call(&call, facts),
            None if self.verdict == Verdict::Executed && !changes.is_empty() => {
                self.changes(&changes)
            }
            None => {
                let outline = account.outline(100);
                let shown =
                    Vec::from_iter(outline.lines().take(SHOWN_MAX).map(|it| cut(it.to_owned())));
                self.add(
                    "Request",
                    [
                        spans![Span::Quoted(shown.join("\n"))],
                        left_out(outline.lines().count(), "lines"),
                    ],
                );
            }
        }
    }

    fn call(&mut self, call: &Request<'_>, facts: &RequestFacts) {
        let application =
            call.application.split_once('#').map_or(call.application, |(name, _)| name);
        let version =
            facts.application.as_ref().map_or(", whose version is not proven".to_owned(), |it| {
                format!(", version {}", it.version)
            });
        let kind = if call.kind == RequestKind::Call { "A call" } else { "A query" };
        self.add(
            "Request",
            [
                spans![kind, " of the application ", quoted(application), version],
                shown(call.json.as_bytes()),
            ],
        );
        if let Outcome::Executed(result) = &facts.receipt.outcome
            && let Some(Answer { reply: Ok(reply), .. }) = Answer::decode(result)
        {
            self.add("Reply", [shown(reply.as_bytes())]);
        }
    }

    fn changes(&mut self, changes: &[(Vec<u8>, KeyChange)]) {
        let lines = changes.iter().take(SHOWN_MAX).flat_map(|(key, change)| match change {
            KeyChange::Put { value, .. } => {
                vec![spans!["It set ", quoted(key), " to"], shown(value)]
            }
            KeyChange::Delete => vec![spans!["It deleted ", quoted(key)]],
        });
        self.add("Changes", lines.chain([left_out(changes.len(), "changes")]));
    }

    fn value(&mut self, ValueFacts { key, entry, .. }: &ValueFacts) {
        self.add("Key", [spans![quoted(key)]]);
        self.in_full("key", key);
        let Some(entry) = entry else { return };
        self.add(
            "Value",
            [
                shown(&entry.value),
                spans![format!(
                    "This is version {}, written in block {}.",
                    entry.version, entry.mod_revision
                )],
            ],
        );
        self.in_full("value", &entry.value);
    }

    fn token(&mut self, lock: &[u8], verified: &VerifiedToken) {
        self.add(
            "Lock",
            [spans![quoted(lock), format!(", with the fencing token {}", verified.token.revision)]],
        );
        self.add(
            "Holder",
            [if verified.is_signed {
                spans![format!("The key {}", verified.token.client)]
            } else {
                spans![
                    Span::Alarm("Not proven."),
                    " This file lacks the holder’s signature, so any client could present it."
                ]
            }],
        );
    }

    fn disclosure(&mut self, verified: &Verified<'_>) {
        let (mut what, key, value) = match (verified.disclosed(), verified.file.input_disclosure())
        {
            (Some((key, value)), _) => (spans!["The sealed value of "], key, value),
            (_, Some(input)) => {
                self.in_full("disclosed input about", input.about.as_bytes());
                self.in_full("claims to be by", input.by.as_bytes());
                let mut what = spans![
                    "A sealed input about ",
                    quoted(&input.about),
                    ", which claims to be by ",
                    quoted(&input.by),
                    ", in "
                ];
                let paths = verified.disclosed_fields();
                paths.iter().for_each(|path| self.in_full("sealed in the field", path.as_bytes()));
                for (index, path) in
                    paths.iter().take(SHOWN_MAX).filter(|it| !it.is_empty()).enumerate()
                {
                    what.extend(spans![
                        if index == 0 { "the field " } else { "and the field " },
                        quoted(path),
                        " "
                    ]);
                }
                what.extend(paths.iter().any(|it| !it.is_empty()).then(|| "of ".into()));
                (what, &input.key[..], &input.opening.value[..])
            }
            (None, None) => return,
        };
        what.extend([
            if key.is_empty() { "the request".into() } else { quoted(key) },
            " contains".into(),
        ]);
        self.add(
            "Disclosed value",
            [
                what,
                shown(value),
                spans!["The ledger fixed this value, so no other can be disclosed for that place."],
            ],
        );
        self.in_full("disclosed key", key);
        self.in_full("disclosed value", value);
    }

    fn add(&mut self, title: &'static str, lines: impl IntoIterator<Item = Line>) {
        let lines = lines.into_iter().filter(|line| !line.is_empty()).collect();
        self.records.sections.push(Section { title, lines });
    }

    fn in_full(&mut self, label: &str, bytes: &[u8]) {
        self.records.account += &format!("{label}: {}\n", literal(bytes));
    }
}

/// A value, by its fields if it has some.
fn shown(value: &[u8]) -> Line {
    if Envelope::parse(value).is_some() {
        return spans!["a sealed value"];
    }
    let Ok(json) = serde_json::from_slice::<&RawValue>(value) else { return spans![quoted(value)] };
    let (mut fields, mut count) = (Vec::new(), 0);
    json_fields::visit(json, Lists::Split, &mut |path, field| {
        count += 1;
        if count <= SHOWN_MAX {
            let text = serde_json::from_str::<String>(field.get());
            fields.push([
                visible(path),
                text.map_or_else(|_| visible(field.get()), |it| cut(description::quoted(&it))),
            ]);
        }
    });
    match &fields[..] {
        [[path, only]] if path.is_empty() => spans![Span::Quoted(only.clone())],
        _ => [Span::Fields(fields)].into_iter().chain(left_out(count, "fields")).collect(),
    }
}

fn left_out(count: usize, things: &str) -> Line {
    if count <= SHOWN_MAX {
        return spans![];
    }
    spans![
        Span::Strong("Not all is shown."),
        format!(" There are {count} {things}; open the whole record below.")
    ]
}
