//! Calls and queries of applications, and their results, in words. A verifier derives the words of a receipt again and
//! compares them, so they must not change.

use super::quoting::shown;
use crate::applications::{Answer, Request, RequestKind, Write};

/// Characters shown of a request's or a reply's JSON.
const JSON_SHOWN_MAX: usize = 1024;

/// The call or the query in these operations; `None` if they do not have the tag of applications.
#[must_use]
pub fn asked(operations: &[u8]) -> Option<String> {
    let Some(Request { kind, application, json }) = Request::decode(operations) else {
        let malformed =
            || format!("{} bytes that are not a call of an application", operations.len());
        return Request::is_in(operations).then(malformed);
    };
    let verb = match kind {
        RequestKind::Call => "call",
        RequestKind::Query => "query",
    };
    Some(format!("{verb} {} with {}", shown(application.as_bytes()), shown_json(json)))
}

/// As [`asked`], without the idempotency key: the caller chooses that freely, and could make it read like the input.
#[must_use]
pub fn asked_without_key(operations: &[u8]) -> Option<String> {
    let unkeyed = Request::decode(operations).and_then(|it| it.without_key()).map(|it| it.encode());
    asked(unkeyed.as_deref().unwrap_or(operations))
}

pub(super) fn answered(Answer { writes, reply }: &Answer) -> Vec<String> {
    let head = match reply {
        Ok(json) => format!("executed, with the reply {}", shown_json(json)),
        Err(failure) => format!("nothing changed: {failure}"),
    };
    let line = |Write { key, put }: &Write| match put {
        Some((_, value)) => format!("put {} = {}", shown(key), shown(value)),
        None => format!("delete {}", shown(key)),
    };
    std::iter::once(head).chain(writes.iter().map(line)).collect()
}

/// JSON as printable ASCII. It ends its line, and so needs no quotation marks around its own.
fn shown_json(json: &str) -> String {
    let (mut characters, mut text) = (json.chars(), String::new());
    for character in characters.by_ref().take(JSON_SHOWN_MAX) {
        match character {
            ' '..='~' => text.push(character),
            _ => text.extend(character.escape_default()),
        }
    }
    match characters.next() {
        Some(_) => format!("{text}… ({} bytes)", json.len()),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::applications::Failure;

    fn request(kind: RequestKind, json: &str) -> String {
        asked(&Request { kind, application: "bank", json }.encode()).unwrap()
    }

    #[test]
    fn the_words_of_calls_and_their_results_never_change() {
        assert_eq!(
            request(RequestKind::Call, "{\"to\":\n\"zoë\u{202e}\u{1b}\"}"),
            r#"call "bank" with {"to":\n"zo\u{eb}\u{202e}\u{1b}"}"#
        );
        let long = format!("query \"bank\" with {}… (2000 bytes)", "1".repeat(1024));
        assert_eq!(request(RequestKind::Query, &"1".repeat(2000)), long);
        let cut_off =
            &Request { kind: RequestKind::Call, application: "bank", json: "1" }.encode()[..12];
        assert_eq!(asked(cut_off).unwrap(), "12 bytes that are not a call of an application");
        let writes = vec![
            Write { key: b"bank/a".to_vec(), put: Some((2, b"70".to_vec().into())) },
            Write { key: b"bank/b".to_vec(), put: None },
        ];
        assert_eq!(
            answered(&Answer { writes, reply: Ok("70".to_owned()) }),
            ["executed, with the reply 70", r#"put "bank/a" = "70""#, r#"delete "bank/b""#]
        );
        assert_eq!(
            answered(&Failure::Refused("no funds".to_owned()).into()),
            [r#"nothing changed: the application refused: "no funds""#]
        );
    }
}
