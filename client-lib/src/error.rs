//! The errors that callers of the client get.

use conclave_config::{ConfigError, ExitCode};
use conclave_crypto::SigningError;
use conclave_protocol::authorize::LIMITED_CALLER;
use conclave_protocol::outcome::Refusal;
use conclave_protocol::sealing::{SealError, Withheld};
use conclave_protocol::types::Sequence;
use std::io;
use std::path::PathBuf;

/// The end of the text for a write that had been sent.
const IN_FLIGHT: &str = "; the request was in flight, and may have taken effect";

/// The kind of a [`ClientError`], which tells a program what to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Too few replicas replied in time, and it is safe to try again. A write was not sent, and never will be. A read or the
    /// renewal of a lease may still be executed.
    Unreachable,
    /// The request may have taken effect, or may still. See [the guide](crate#handle-an-unknown-outcome) before you send
    /// it again.
    OutcomeUnknown,
    /// The cluster refused this request, which has changed nothing. There is one exception: if the client lost its authorization
    /// while the request was in flight, an earlier copy of the request may have been executed.
    Refused,
    /// The replicas do not admit this client: its key is unknown or revoked, or they belong to another cluster.
    Rejected,
    /// The client itself found the request or the genesis invalid, and nothing has changed. Another attempt fails in the same
    /// way. Where only the replicas notice, as with most limits, the kind is [`Self::Refused`].
    Invalid,
    /// The ledger has lost blocks that this client has seen, as after a restore from backups. All further calls fail.
    /// Discard what was read, [accept the loss](LedgerWentBack::file), and connect again.
    LedgerWentBack,
    /// A file of the client's home cannot be used, or its key did not sign.
    Home,
    /// Too many processes use the client's home at once. Nothing was sent, so it is safe to try again.
    Busy,
    /// This process cannot open a network socket.
    Network,
    /// The client was closed, and the request has changed nothing. If instead the client's runtime has ended, a write
    /// that was in flight may still take effect.
    Stopped,
    /// The call was not sent, and never will be: the replicas are connected, but this client's earlier requests take so
    /// long that it would have timed out. It may fail well before its timeout. Pause before you try again.
    NotSent,
    /// The client cannot encrypt or decrypt a value under a [sealed prefix](crate::sealing), or the request would publish one.
    /// Nothing was sent.
    Sealed,
}

/// The reason why a call has no result. Programs decide by its [kind](Self::kind); its text is for people, and may change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// Too few replicas gave the same reply in time.
    #[error(
        "{}{}{why}",
        no_answer(*answered, *of, *needed),
        if *unknown { "; the outcome is unknown: the request may have taken effect or may still" } else { "" }
    )]
    Unreachable {
        /// Replicas from which the client heard since the request was made.
        answered: usize,
        /// Replicas of the cluster.
        of: usize,
        /// Equal answers that make a proof: f+1.
        needed: usize,
        /// Whether the request may have taken effect or may still do so.
        unknown: bool,
        /// More lines for the message: what to do, and why replicas are not connected. Empty, or
        /// begins with a line break.
        why: String,
    },
    /// The replicas are connected, but the call waited behind so many others that it would have timed out.
    #[error(
        "not sent, because its turn did not come in time\n  wait longer with --timeout, or send less if the cluster or the \
         link to it is overloaded; if it stays so, run `conclave doctor`"
    )]
    NotSent,
    /// The session was closed before the answer was known: too many processes used this client's
    /// key, or its home was copied.
    #[error(
        "the session of this process was closed by another one with the same key, and the outcome is \
         unknown: the request may have taken effect; if it has not, it never will"
    )]
    SessionClosed,
    /// The cluster refused the request, and f+1 replicas prove it.
    #[error("the cluster refused: {}{}", refusal_words(.0), refusal_advice(.0))]
    Refused(Refusal),
    /// So many replicas reject this client that the others cannot prove a result. Another attempt is unlikely to help.
    #[error("the replicas refuse this client: {reason}{}", if *unknown { IN_FLIGHT } else { "" })]
    Rejected {
        /// The reason for one of the rejections.
        reason: String,
        /// Whether the cause is another cluster, key or version rather than a missing permission.
        foreign: bool,
        /// Whether a write had been sent, and may have taken effect.
        unknown: bool,
    },
    /// The request or the genesis is invalid, whatever state the cluster is in.
    #[error("{0}")]
    Invalid(String),
    /// A value under a sealed prefix cannot be encrypted or decrypted, or the request breaks a rule of that prefix.
    #[error("sealed prefix \"{}\": {}", .0.prefix, .0.cause)]
    Sealed(SealError),
    /// The client has not sent the request, because it could have published a secret.
    #[error("nothing was sent, because {0}")]
    Withheld(String),
    /// The ledger has lost blocks that this client has seen.
    #[error(transparent)]
    WentBack(#[from] LedgerWentBack),
    /// The proven answer cannot be used, and the text says why. The request may have been executed: look before you
    /// send it again as a new one.
    #[error("{0}")]
    Answer(String),
    /// A file of the client's home cannot be read or is wrong, or its key did not sign.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The session file of the home cannot be used.
    #[error("cannot use the session file {}: {source}; check that this user may write there", path.display())]
    Home {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The home is already in use by the maximum number of processes.
    #[error(
        "other processes use this home, which serves {0} at most and admits them in turn; nothing was sent: give this \
         one a longer --timeout, or a key of its own"
    )]
    HomeBusy(usize),
    /// A network socket could not be opened.
    #[error("cannot open a network socket: {0}; check the limits of the process")]
    Socket(io::Error),
    /// The task that serves this client is gone.
    #[error("the client was closed")]
    Stopped,
}

/// The ledger has lost blocks that were proven to this process, or to an earlier one of its home.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the ledger went back, as after a restore from backups: at block {} it lacked what was proven to this client up to block {}, \
     so writes may be lost and fencing tokens may repeat; ask the operators, and to accept the loss remove {} and \
     restart this program and all that rely on it",
    .found, .proven, .file.display()
)]
#[non_exhaustive]
pub struct LedgerWentBack {
    /// The highest block that was proven to this home.
    pub proven: Sequence,
    /// The height of the ledger that an answer now shows. It may have grown again since the loss.
    pub found: Sequence,
    /// The file that records the loss. Removing it accepts the loss for all later clients of the home.
    pub file: PathBuf,
}

impl From<SigningError> for ClientError {
    fn from(error: SigningError) -> Self {
        Self::Config(error.into())
    }
}

impl From<Withheld> for ClientError {
    fn from(withheld: Withheld) -> Self {
        if let Withheld::Sealed(error) = withheld {
            return error.into();
        }
        let why = withheld.to_string();
        if withheld == Withheld::Opened { Self::Invalid(why) } else { Self::Withheld(why) }
    }
}

impl From<SealError> for ClientError {
    fn from(error: SealError) -> Self {
        Self::Sealed(error)
    }
}

impl ClientError {
    /// Whether the cause lies with this client: not with the request, the cluster's health or the load.
    pub(crate) fn is_own(&self) -> bool {
        use ErrorKind::{Invalid, NotSent, OutcomeUnknown, Refused, Sealed, Unreachable};
        !matches!(self.kind(), Invalid | Refused | Sealed | Unreachable | OutcomeUnknown | NotSent)
    }

    /// The answer cannot be decoded, or does not fit the question.
    #[doc(hidden)]
    pub fn unreadable(reason: impl std::fmt::Display) -> Self {
        Self::Answer(format!(
            "the cluster's reply cannot be read: {reason}; run the same release on both sides"
        ))
    }

    /// The result belongs to another kind of request.
    pub(crate) fn wrong_result() -> Self {
        Self::unreadable("a result that does not match the request")
    }

    /// Nothing was sent, because that could have published a secret.
    pub(crate) fn withheld(reason: impl std::fmt::Display) -> Self {
        Self::Withheld(reason.to_string())
    }

    /// The request was executed, but its answer is lost: replicas keep answers only for a limited time.
    pub(crate) fn answer_gone(height: Sequence) -> Self {
        Self::Answer(format!(
            "the request was executed at height {height}, but no replica has its reply any more"
        ))
    }

    /// This failure for a write that had been sent, and whose outcome is therefore unknown.
    pub(crate) fn in_flight(self) -> Self {
        if let Self::Rejected { reason, foreign, .. } = self {
            return Self::Rejected { reason, foreign, unknown: true };
        }
        Self::Answer(format!("{self}{IN_FLIGHT}"))
    }

    /// The kind of this error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Unreachable { unknown: true, .. }
            | Self::Rejected { unknown: true, .. }
            | Self::SessionClosed
            | Self::Answer(_) => ErrorKind::OutcomeUnknown,
            Self::Unreachable { unknown: false, .. } => ErrorKind::Unreachable,
            Self::NotSent => ErrorKind::NotSent,
            Self::Refused(_) => ErrorKind::Refused,
            Self::Rejected { unknown: false, .. } => ErrorKind::Rejected,
            Self::WentBack(_) => ErrorKind::LedgerWentBack,
            Self::Sealed(_) | Self::Withheld(_) => ErrorKind::Sealed,
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Config(_) | Self::Home { .. } => ErrorKind::Home,
            Self::HomeBusy(_) => ErrorKind::Busy,
            Self::Socket(_) => ErrorKind::Network,
            Self::Stopped => ErrorKind::Stopped,
        }
    }

    /// The exit code of a process that ends with this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Unreachable { .. } | Self::NotSent => ExitCode::Unreachable,
            Self::Refused(_) | Self::Rejected { foreign: false, .. } => ExitCode::Refused,
            Self::Invalid(_)
            | Self::Sealed(_)
            | Self::Withheld(_)
            | Self::WentBack(_)
            | Self::Rejected { foreign: true, .. } => ExitCode::InvalidInput,
            Self::SessionClosed | Self::Answer(_) | Self::HomeBusy(_) | Self::Stopped => {
                ExitCode::Error
            }
            Self::Config(error) => error.exit_code(),
            Self::Home { .. } | Self::Socket(_) => ExitCode::Io,
        }
    }

    /// Whether the request may have taken effect in spite of the error: its kind is [`ErrorKind::OutcomeUnknown`].
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        self.kind() == ErrorKind::OutcomeUnknown
    }
}

/// The line of [`ClientError::Unreachable`] that says what to do.
pub(crate) fn unreachable_advice(answered: usize, quorum: usize) -> String {
    let advice = if answered == 0 {
        "start the replicas; if they run, let UDP packets reach their client addresses (`conclave doctor` lists them)"
            .to_owned()
    } else if answered < quorum {
        format!("a quorum is {quorum} replicas; `conclave doctor` names those that are missing")
    } else {
        "fewer than a quorum work together (see `conclave doctor`), or the cluster or a link is busy (wait longer with --timeout)"
            .to_owned()
    };
    format!("\n  {advice}")
}

/// A refusal for people. Receipts quote the refusal's original text, so that text cannot be updated, although it dates from when
/// limits were fixed.
pub(crate) fn refusal_words(refusal: &impl ToString) -> String {
    refusal.to_string().replace("the genesis allows", "the cluster allows")
}

/// Says where the rule is that a request broke, if the refusal does not.
fn refusal_advice(refusal: &Refusal) -> &'static str {
    if matches!(refusal, Refusal::Prefix) {
        "; a key must not belong to an application, and has to begin with exactly the prefix of this client in `conclave clients list`"
    } else if matches!(refusal, Refusal::Role { role } if role == LIMITED_CALLER) {
        "; this client may call only the applications that `conclave clients list` shows for it"
    } else if matches!(refusal, Refusal::Role { .. }) {
        "; use the home of a client with another role in `conclave clients list`"
    } else {
        ""
    }
}

/// Says whether too few replicas answered, or enough did and no result came.
fn no_answer(answered: usize, of: usize, needed: usize) -> String {
    if answered == 0 {
        return format!("cannot reach enough replicas: 0 of {of} replied");
    }
    if answered < needed {
        return format!(
            "cannot reach enough replicas: {answered} of {of} replied, {needed} matching replies are needed"
        );
    }
    let proven = if needed > 1 { "proven " } else { "" };
    format!("no {proven}reply in time; {answered} of {of} replicas are connected")
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::sealing::SealCause;

    fn unreachable(unknown: bool) -> ClientError {
        ClientError::Unreachable { answered: 1, of: 4, needed: 2, unknown, why: String::new() }
    }

    #[test]
    fn a_timeout_says_who_answered_and_whether_the_outcome_is_unknown() {
        let text = unreachable(false).to_string();
        assert_eq!(
            text,
            "cannot reach enough replicas: 1 of 4 replied, 2 matching replies are needed"
        );
        assert!(unreachable(true).to_string().contains("the outcome is unknown"));
        assert!(unreachable(true).is_unknown() && !unreachable(false).is_unknown());
        assert_eq!(no_answer(4, 4, 2), "no proven reply in time; 4 of 4 replicas are connected");
        assert_eq!(no_answer(2, 3, 1), "no reply in time; 2 of 3 replicas are connected");
    }

    #[test]
    fn a_longer_timeout_is_advised_only_where_a_quorum_answered() {
        assert!(unreachable_advice(0, 1).contains("start the replicas"));
        assert!(unreachable_advice(2, 3).contains("a quorum is 3"));
        for answered in 0..=4 {
            assert_eq!(unreachable_advice(answered, 3).contains("--timeout"), answered >= 3);
        }
    }

    #[test]
    fn a_refusal_for_the_prefix_says_where_the_prefix_is() {
        let text = ClientError::Refused(Refusal::Prefix).to_string();
        assert!(text.starts_with("the cluster refused: the key lies outside"), "{text}");
        assert!(text.ends_with("`conclave clients list`"), "{text}");
    }

    fn went_back() -> ClientError {
        let (proven, found) = (Sequence(9), Sequence(7));
        LedgerWentBack { proven, found, file: PathBuf::new() }.into()
    }

    #[test]
    fn each_failure_has_its_kind_and_its_exit_code() {
        use ErrorKind as Kind;
        let rejected =
            |foreign| ClientError::Rejected { reason: String::new(), foreign, unknown: false };
        let io = || io::Error::other("x");
        for (error, kind, code) in [
            (unreachable(false), Kind::Unreachable, ExitCode::Unreachable),
            (ClientError::NotSent, Kind::NotSent, ExitCode::Unreachable),
            (unreachable(true), Kind::OutcomeUnknown, ExitCode::Unreachable),
            (ClientError::Refused(Refusal::NotRegistered), Kind::Refused, ExitCode::Refused),
            (rejected(false), Kind::Rejected, ExitCode::Refused),
            (rejected(true), Kind::Rejected, ExitCode::InvalidInput),
            (rejected(false).in_flight(), Kind::OutcomeUnknown, ExitCode::Refused),
            (rejected(true).in_flight(), Kind::OutcomeUnknown, ExitCode::InvalidInput),
            (ClientError::Invalid(String::new()), Kind::Invalid, ExitCode::InvalidInput),
            (SealCause::Sorted.under("a/").into(), Kind::Sealed, ExitCode::InvalidInput),
            (ClientError::withheld("x"), Kind::Sealed, ExitCode::InvalidInput),
            (Withheld::Opened.into(), Kind::Invalid, ExitCode::InvalidInput),
            (went_back(), Kind::LedgerWentBack, ExitCode::InvalidInput),
            (went_back().in_flight(), Kind::OutcomeUnknown, ExitCode::Error),
            (ConfigError::Option(String::new()).into(), Kind::Home, ExitCode::InvalidInput),
            (ClientError::Home { path: PathBuf::new(), source: io() }, Kind::Home, ExitCode::Io),
            (ClientError::SessionClosed, Kind::OutcomeUnknown, ExitCode::Error),
            (ClientError::answer_gone(Sequence(7)), Kind::OutcomeUnknown, ExitCode::Error),
            (ClientError::HomeBusy(32), Kind::Busy, ExitCode::Error),
            (ClientError::Socket(io()), Kind::Network, ExitCode::Io),
            (ClientError::Stopped, Kind::Stopped, ExitCode::Error),
        ] {
            assert_eq!((error.kind(), error.exit_code()), (kind, code), "{error}");
        }
    }

    #[test]
    fn the_text_of_an_error_does_not_decide_its_kind() {
        assert_eq!(ClientError::Invalid(went_back().to_string()).kind(), ErrorKind::Invalid);
        let (reason, foreign) = (IN_FLIGHT.to_owned(), false);
        assert!(!ClientError::Rejected { reason, foreign, unknown: false }.is_unknown());
    }
}
