//! The messages between a demonstration and its page, which also tells the story and has buttons with which the
//! audience breaks the cluster.

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};

/// The state of a demonstration, as the page shows it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Board {
    /// The step that is being shown.
    pub title: String,
    /// The findings of this step so far, the newest at the end.
    pub lines: Vec<String>,
    /// The step that waits for the audience.
    pub next: Option<String>,
    /// The harm done to each replica; `None` until the story has been told.
    pub replicas: Option<Vec<Harm>>,
    /// Whether a button was pressed whose work is not done yet.
    pub busy: bool,
}

/// Harm that the audience did to a replica, and that lasts until it is repaired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    /// The replica runs as it should.
    #[default]
    None,
    /// Its process is dead.
    Killed,
    /// It cannot reach the other replicas.
    Cut,
    /// It runs the program that lies.
    Lies,
}

/// A button beside a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Act {
    /// Kills its process.
    Kill,
    /// Removes its data.
    Wipe,
    /// Damages a byte of its ledger.
    Flip,
    /// Cuts it off from the other replicas.
    Cut,
    /// Makes it lie.
    Lie,
    /// Undoes any of the others.
    Repair,
}

/// A button that was pressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ask {
    /// Begins the next step.
    Next,
    /// Skips the rest of the story.
    Skip,
    /// Does something to a replica.
    Replica {
        /// The replica's number.
        id: usize,
        /// The button beside it.
        act: Act,
    },
}

/// The page's end of the channels to a demonstration.
pub struct Demonstration {
    /// The contents of the page.
    pub board: watch::Receiver<Board>,
    /// Takes the buttons that the audience presses.
    pub asked: mpsc::Sender<Ask>,
}
