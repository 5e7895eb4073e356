//! Says in one sentence why a call has failed. A server's own text is left out, since S3 quotes keys and tokens in it.

use crate::error::{ArchiveError, Cause};
use std::error::Error;
use std::io::{self, ErrorKind};

pub(super) fn explain(action: &str, error: &object_store::Error) -> ArchiveError {
    let chain =
        Vec::from_iter(std::iter::successors(Some(error as &dyn Error), |it| Error::source(*it)));
    let (cause, why) = match of_response(&error.to_string()) {
        Some(found) => found,
        None => match chain.iter().rev().find_map(|it| it.downcast_ref::<io::Error>()) {
            Some(error) if error.to_string().contains("InvalidContentType") => (
                Cause::Settings,
                "the store does not speak TLS, so its endpoint needs http://".to_owned(),
            ),
            Some(error) => (of_kind(error.kind()), error.to_string()),
            None => (Cause::Unreachable, chain[chain.len() - 1].to_string()),
        },
    };
    cause.because(format!("cannot {action}: {why}"))
}

#[expect(clippy::wildcard_enum_match_arm, reason = "there are dozens")]
fn of_kind(kind: ErrorKind) -> Cause {
    match kind {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => Cause::Full,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Cause::Denied,
        _ => Cause::Unreachable,
    }
}

/// Takes only the status and the error's code from a text that quotes a response.
fn of_response(text: &str) -> Option<(Cause, String)> {
    let word_after = |start: &str| {
        let word = text.split_once(start)?.1.chars().take_while(char::is_ascii_alphanumeric);
        Some(String::from_iter(word.take(64)))
    };
    let (status, code) = (word_after("status code: "), word_after("<Code>"));
    if status.is_none() && code.is_none() {
        let is_redirected = text.contains("incorrectly configured region");
        return is_redirected.then(|| {
            (Cause::Settings, "the bucket is in another region; set AWS_REGION".to_owned())
        });
    }
    let (cause, advice) =
        match (status.as_deref().unwrap_or_default(), code.as_deref().unwrap_or_default()) {
            (_, "NoSuchBucket") => (Cause::Settings, "; create the bucket first"),
            (_, "NoSuchKey") => (Cause::Settings, "; the endpoint must not include the bucket"),
            (_, "PermanentRedirect" | "AuthorizationHeaderMalformed") => {
                (Cause::Settings, "; check AWS_REGION")
            }
            (_, "RequestTimeTooSkewed") => (Cause::Denied, "; check this machine's clock"),
            (
                _,
                "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "ExpiredToken" | "InvalidToken",
            ) => (Cause::Denied, "; check the credentials"),
            ("401" | "403", _) => (Cause::Denied, "; check what the credentials may do"),
            (status, code)
                if status == "507" || code.contains("Quota") || code.contains("StorageFull") =>
            {
                (Cause::Full, ", so it is full")
            }
            _ => (Cause::Unreachable, ""),
        };
    let reply = Vec::from_iter(status.into_iter().chain(code)).join(" ");
    Some((cause, format!("the store replies {reply}{advice}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_that_quotes_the_key_is_not_repeated() {
        let text = "Server returned non-2xx status code: 403 Forbidden: <Error><Code>InvalidAccessKeyId</Code><AWSAccessKeyId>AKIA7";
        let expected = "the store replies 403 InvalidAccessKeyId; check the credentials";
        assert_eq!(of_response(text), Some((Cause::Denied, expected.to_owned())));
    }
}
