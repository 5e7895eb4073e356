//! The messages between a demonstration and its page, which also tells the story and has buttons with which the
//! audience breaks the cluster.

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};

/// The state of a demonstration, as the page shows it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Board {
    /// The steps that have begun. The page can go back to any of them.
    pub steps: Vec<DemonstrationStep>,
    /// The number of the last step.
    pub total: usize,
    /// The title of the step that waits for the audience.
    pub next: Option<&'static str>,
    /// The replica that lies in the story, from that step on.
    pub liar: Option<usize>,
    /// The replicas whose owners wait for the audience to let them approve the open proposal.
    pub undecided: Vec<usize>,
    /// The harm done to each replica; `None` until the story has been told.
    pub replicas: Option<Vec<Harm>>,
    /// Whether a button was pressed whose work is not done yet.
    pub busy: bool,
    /// The results of the audience's latest buttons, the newest at the end.
    pub news: Vec<String>,
}

/// A step of the story that has begun.
#[derive(Clone, Debug, Serialize)]
pub struct DemonstrationStep {
    /// Its number, from 1. Steps that were skipped leave a gap.
    pub number: usize,
    /// The part that is known before it runs.
    pub slide: Slide,
    /// The lines that the terminal shows about it, for operators.
    pub lines: Vec<String>,
    /// The contents of [`Scene::Comparison`], as far as they are measured.
    pub contenders: Vec<Contender>,
    /// Its result; `None` while it runs.
    pub outcome: Option<StepOutcome>,
}

/// The screen of a step while it runs.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Slide {
    /// The picture beside the ring.
    pub scene: Scene,
    /// A few words, which also announce the step beside the buttons Back and Next.
    pub title: &'static str,
    /// One sentence about what is happening.
    pub intro: &'static str,
}

/// The picture of a step. `page/story.js` draws each.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Scene {
    /// A block in slow motion.
    Block,
    /// A change of primary in slow motion.
    Change,
    /// The charts of writes and latency.
    Charts,
    /// The outcome's exhibits.
    Exhibits,
    /// The proof of a lie.
    Proof,
    /// The proof of a lie, and the proposal to replace the liar.
    Vote,
    /// The step's contenders, in place of the ring.
    Comparison,
    /// The audience's buttons.
    Faults,
}

/// The result of a step.
#[derive(Clone, Debug, Default, Serialize)]
pub struct StepOutcome {
    /// The result in one sentence, with its emphasis between asterisks.
    pub headline: String,
    /// Whether the emphasis is on something bad.
    pub is_alarming: bool,
    /// The sentences below the headline.
    pub text: String,
    /// The step's main numbers.
    pub figures: Vec<Figure>,
    /// The contents of [`Scene::Exhibits`].
    pub exhibits: Vec<Exhibit>,
}

/// A number that is shown large.
#[derive(Clone, Debug, Serialize)]
pub struct Figure {
    /// The number with its unit.
    pub value: String,
    /// The words that follow it.
    pub label: &'static str,
    /// Whether it rests on signatures that the demonstration checked.
    pub is_proven: bool,
}

/// A statement that the demonstration checked.
#[derive(Clone, Debug, Serialize)]
pub struct Exhibit {
    /// Its heading.
    pub title: String,
    /// The statement.
    pub text: String,
    /// A sentence about the check.
    pub note: String,
    /// Whether the check passed.
    pub holds: bool,
}

/// The measurements of one protocol.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Contender {
    /// The protocol's name in a sentence.
    pub protocol: &'static str,
    /// Whether it tolerates a replica that lies.
    pub tolerates_lies: bool,
    /// Whether its replicas propose in turn.
    pub rotates: bool,
    /// The replicas that it needs to tolerate one fault.
    pub replicas: usize,
    /// The present or next stage of its measurement; `None` once the step has its result.
    pub pending: Option<&'static str>,
    /// Confirmed writes per second. This and the next two are 0 until they are measured.
    pub writes_per_second: u64,
    /// The median time of a write.
    pub latency_us: u64,
    /// The CPU time of all replicas for one write.
    pub cpu_us: u64,
    /// The result of its leader's lie, once that was told.
    pub deceit: Option<Deceit>,
}

/// The result of a leader that confirms writes alone.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Deceit {
    /// Writes that clients took as confirmed.
    pub confirmed: usize,
    /// Those of them that the ledger does not have.
    pub lost: usize,
    /// The time until the writers had another leader, if they got one.
    pub replaced_ms: Option<u64>,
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
    /// Lets the owner of a replica approve the open proposal.
    Approve {
        /// The replica's number.
        id: usize,
    },
    /// Does something to a replica.
    Replica {
        /// The replica's number.
        id: usize,
        /// The button beside it.
        act: Act,
    },
}

/// The page's end of the channels to a demonstration.
#[derive(Clone)]
pub struct Demonstration {
    /// The contents of the page.
    pub board: watch::Receiver<Board>,
    /// Takes the buttons that the audience presses.
    pub asked: mpsc::Sender<Ask>,
}
