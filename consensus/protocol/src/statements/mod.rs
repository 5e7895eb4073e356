//! The statements that replicas sign where replicas may lie, and the checks of them that need no engine.
//!
//! The engines make these statements, and [`evidence`](super::evidence) judges them.
//!
//! | file            | what                                                           |
//! |-----------------|----------------------------------------------------------------|
//! | [`certificate`] | votes, and the certificates of decisions and checkpoints       |
//! | `checked_votes` | the signatures that need no second check                       |
//! | [`prepared`]    | OSDI'99 §4.2 prepared certificates, and the primary of a view  |
//! | [`view_change`] | OSDI'99 §4.4 VIEW-CHANGE and NEW-VIEW                          |
//! | `proposals`     | OSDI'99 §4.4 the O of a NEW-VIEW, which follows from its V     |

pub mod certificate;
mod checked_votes;
pub mod prepared;
pub mod proposals;
pub mod view_change;

pub use self::checked_votes::CheckedVotes;
