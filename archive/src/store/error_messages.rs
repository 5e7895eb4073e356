//! Says in one sentence why a call has failed, and what to do. A server's own text is left out, since S3 quotes keys and tokens in it.

use super::connection::TooLong;
use crate::error::{ArchiveError, Cause};
use object_store::client::HttpError;
use std::error::Error;
use std::io::{self, ErrorKind};

/// The storage classes and tiers of S3 whose objects have to be restored before they are read.
const COLD_CLASSES: [&str; 4] =
    ["GLACIER", "DEEP_ARCHIVE", "ARCHIVE_ACCESS", "DEEP_ARCHIVE_ACCESS"];

const NOT_S3: &str = "check that the endpoint has the scheme, host and port of the store's S3 API";

/// A response that reports a failure. `object_store` gives it only as a text.
pub(super) struct Refusal {
    status: Option<String>,
    code: Option<String>,
    text: String,
}

pub(super) fn explain(action: &str, error: &object_store::Error) -> ArchiveError {
    let (cause, why) = match Refusal::of(error) {
        Some(refusal) => refusal.explain(),
        None => without_refusal(error),
    };
    cause.because(format!("cannot {action}: {why}"))
}

/// As [`explain`], for a write that must not replace an object.
pub(super) fn explain_creation(action: &str, error: &object_store::Error) -> ArchiveError {
    let is_condition = |it: Refusal| {
        it.has_status("501") || (it.has_status("400") && it.mentions("if-none-match"))
    };
    let is_link = |it: &io::Error| {
        error.to_string().contains("Unable to rename")
            && matches!(it.kind(), ErrorKind::Unsupported | ErrorKind::PermissionDenied)
    };
    let why = if Refusal::of(error).is_some_and(is_condition) {
        "the store refuses conditional writes, without which two writers could overlap; use one that supports If-None-Match"
    } else if matches!(error, object_store::Error::NotImplemented { .. }) {
        "an archive needs conditional writes; remove the setting aws_conditional_put"
    } else if chain(error).filter_map(|it| it.downcast_ref()).any(is_link) {
        "the folder allows no hard links, without which two writers could overlap; use another file system, or a bucket"
    } else {
        return explain(action, error);
    };
    Cause::Settings.because(format!("cannot {action}: {why}"))
}

impl Refusal {
    pub(super) fn of(error: &object_store::Error) -> Option<Self> {
        Self::within(&error.to_string())
    }

    pub(super) fn has_status(&self, status: &str) -> bool {
        self.status.as_deref() == Some(status)
    }

    pub(super) fn has_code(&self, code: &str) -> bool {
        self.code.as_deref() == Some(code)
    }

    /// Whether the store takes only uploads with a checksum, as a bucket with Object Lock and a default retention does.
    pub(super) fn demands_checksum(&self) -> bool {
        let names = ["content-md5", "contentmd5", "x-amz-checksum"];
        self.has_status("400") && names.into_iter().any(|it| self.mentions(it))
    }

    fn within(text: &str) -> Option<Self> {
        let word_after = |start: &str| {
            let word = text.split_once(start)?.1.chars().take_while(char::is_ascii_alphanumeric);
            Some(String::from_iter(word.take(64)))
        };
        let (status, code) = (word_after("status code: "), word_after("<Code>"));
        (status.is_some() || code.is_some()).then(|| Self {
            status,
            code,
            text: text.to_lowercase(),
        })
    }

    fn mentions(&self, lower_case: &str) -> bool {
        self.text.contains(lower_case)
    }

    fn explain(&self) -> (Cause, String) {
        if self.has_code("InvalidObjectState") {
            let is_named = |it: &&str| self.mentions(&format!(">{}<", it.to_lowercase()));
            let class = COLD_CLASSES.into_iter().find(is_named).map(|it| format!(" ({it})"));
            let why = format!(
                "it is in a cold storage class{}; restore it with the store's tools, and let the bucket's lifecycle rule use a class \
                 that can be read at once",
                class.unwrap_or_default()
            );
            return (Cause::Cold, why);
        }
        let (cause, advice) = self.advice();
        let reply = Vec::from_iter(self.status.iter().chain(&self.code).map(String::as_str));
        (cause, format!("the store replies {}; {advice}", reply.join(" ")))
    }

    fn advice(&self) -> (Cause, &'static str) {
        let [status, code] = [&self.status, &self.code].map(|it| it.as_deref().unwrap_or_default());
        match (status, code) {
            (_, "NoSuchBucket") => {
                (Cause::Settings, "check the bucket's name, or create the bucket")
            }
            (_, "InvalidBucketName") => (Cause::Settings, "check the bucket's name"),
            (_, "NoSuchKey") => (Cause::Settings, "the endpoint must not include the bucket"),
            (_, "NoSuchUpload") => {
                (Cause::Settings, "give uploads more time in the lifecycle rule that aborts them")
            }
            (_, "AuthorizationHeaderMalformed" | "InvalidRegion" | "InvalidRegionName") => {
                (Cause::Settings, "check AWS_REGION")
            }
            (_, "RequestTimeTooSkewed") => (Cause::Denied, "check this machine's clock"),
            (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken") => {
                (Cause::Denied, "check the credentials, and that they are for this store")
            }
            (_, "ExpiredToken" | "TokenRefreshRequired") => {
                (Cause::Denied, "renew the credentials")
            }
            (_, "KMS") => (Cause::Denied, "check the key with which the bucket is encrypted"),
            _ if status == "507" || code.contains("Quota") || code.contains("StorageFull") => {
                (Cause::Full, "it is full, so give it more space")
            }
            ("401" | "403", _) => (
                Cause::Denied,
                "the credentials have to allow listing and reading, and for a replica also writing",
            ),
            ("413", _) | (_, "EntityTooLarge") => {
                (Cause::Settings, "let the store and any proxy before it take requests of 128 MiB")
            }
            _ if self.demands_checksum() => (
                Cause::Settings,
                "it demands a checksum other than SHA-256, so use a bucket without a default retention",
            ),
            ("501", _) => (Cause::Settings, "it lacks this part of S3's API, so use another store"),
            ("408" | "409" | "429", _) | (_, "RequestTimeout" | "BadDigest" | "IncompleteBody") => {
                (Cause::Unreachable, "try again later")
            }
            _ if status.starts_with('3') => (
                Cause::Settings,
                "redirects are not followed, so check the endpoint and AWS_REGION",
            ),
            _ if status.starts_with('4') => (Cause::Settings, NOT_S3),
            _ => (Cause::Unreachable, "try again later, or see the store's log"),
        }
    }
}

/// The failure of a connection, of a folder, or of reading a response.
fn without_refusal(error: &object_store::Error) -> (Cause, String) {
    let of_system = chain(error).filter_map(|it| it.downcast_ref::<io::Error>()).last();
    let last = chain(error).last().map(ToString::to_string).unwrap_or_default();
    let why = of_system.map_or(last, ToString::to_string);
    let unfit = |why: &str| (Cause::Settings, why.to_owned());
    if why.contains("incorrectly configured region") {
        unfit("the bucket is in another region; set AWS_REGION")
    } else if why.contains("InvalidContentType") {
        unfit("the store does not speak TLS, so its endpoint needs http://")
    } else if why.contains("invalid peer certificate") {
        unfit(&format!("the store's certificate {}", of_certificate(&why)))
    } else if chain(error).any(<dyn Error>::is::<TooLong>) {
        unfit(&format!("{why}; {NOT_S3}"))
    } else if chain(error).any(<dyn Error>::is::<HttpError>) {
        (Cause::Unreachable, format!("{why}; check the endpoint, and that the store is running"))
    } else if let Some(error) = of_system {
        let (cause, advice) = of_kind(error.kind());
        (cause, format!("{why}; {advice}"))
    } else if matches!(error, object_store::Error::Generic { store: "S3", .. }) {
        unfit(&format!("the response is not that of an S3 store; {NOT_S3}"))
    } else {
        (Cause::Unreachable, why)
    }
}

fn chain(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(Some(error as &dyn Error), |it| Error::source(*it))
}

/// The TLS library's error reaches us only as a text.
fn of_certificate(error: &str) -> &'static str {
    let has = |words: &[&str]| words.iter().any(|it| error.contains(it));
    if has(&["not valid for name", "NotValidForName"]) {
        "is for another host; use a name of its subjectAltName in the endpoint"
    } else if has(&["expired", "Expired", "not valid yet", "NotValidYet"]) {
        "is not valid now; renew it, or check this machine's clock"
    } else if has(&["UnknownIssuer", "CaUsedAsEndEntity", "BadSignature"]) {
        "is not trusted; name a file with it or its authority in SSL_CERT_FILE"
    } else {
        "is unfit; it needs version 3, a subjectAltName, a usage that includes servers, and an authority in SSL_CERT_FILE"
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "there are dozens")]
fn of_kind(kind: ErrorKind) -> (Cause, &'static str) {
    match kind {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => {
            (Cause::Full, "give the folder more space")
        }
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            (Cause::Denied, "check the folder's owner, and how its disk is mounted")
        }
        _ => (Cause::Unreachable, "check the folder's disk"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_that_quotes_the_key_is_not_repeated() {
        let text = "Server returned non-2xx status code: 403 Forbidden: <Error><Code>InvalidAccessKeyId</Code><AWSAccessKeyId>AKIA7";
        let expected = "the store replies 403 InvalidAccessKeyId; check the credentials, and that they are for this store";
        assert_eq!(Refusal::within(text).unwrap().explain(), (Cause::Denied, expected.to_owned()));
    }
}
