//! Keeps the replay of each step of a demonstration. Replicas remember only their latest blocks and their last change of
//! primary, and the presenter may go back to a step long afterwards.

use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};
use conclave_client_lib::Client;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

use super::demonstration::{Board, Scene};
use super::replay::{ReplayKind, latest};

/// For so many questions, a block is passed over if a slow replica has no notes of it yet.
const PICKY_QUESTIONS: u32 = 10;

/// The pause between two questions for one step.
const PAUSE: Duration = Duration::from_millis(200);

/// The replays by the numbers of their steps, each with the time at which it was recorded.
#[derive(Default)]
pub(super) struct Recordings(Mutex<BTreeMap<usize, (Instant, Value)>>);

pub(super) fn routes<S>(recordings: Arc<Recordings>) -> Router<S> {
    Router::new().route("/replay/step/{number}", get(recorded)).with_state(recordings)
}

/// Replies with the replay of a step, or with `null`.
async fn recorded(
    State(recordings): State<Arc<Recordings>>,
    Path(number): Path<usize>,
) -> Json<Value> {
    let recording = recordings.0.lock().get(&number).cloned();
    let Some((recorded_at, mut replay)) = recording else { return Json(Value::Null) };
    if let Some(age_ms) = replay["age_ms"].as_f64() {
        replay["age_ms"] = json!(age_ms + 1000.0 * recorded_at.elapsed().as_secs_f64());
    }
    Json(replay)
}

impl Recordings {
    /// Records each step that has a replay, as soon as it has its outcome. Returns when the demonstration has ended.
    pub(super) async fn record(&self, client: &Client, mut board: watch::Receiver<Board>) {
        let mut questions = 0;
        loop {
            let due = self.due(&board.borrow_and_update());
            if let Some((number, kind)) = due {
                questions += 1;
                let replay = latest(client, kind).await.ok().flatten();
                match replay.filter(|it| questions > PICKY_QUESTIONS || has_every_vote(it)) {
                    Some(replay) => {
                        self.0.lock().insert(number, (Instant::now(), replay));
                        questions = 0;
                    }
                    None => tokio::time::sleep(PAUSE).await,
                }
            } else if board.changed().await.is_err() {
                return;
            }
        }
    }

    /// The step that has ended last, if it still lacks its replay. For an earlier one, the replicas' notes would be of
    /// later events.
    fn due(&self, board: &Board) -> Option<(usize, ReplayKind)> {
        let step = board.steps.iter().rfind(|it| it.outcome.is_some())?;
        let kind = match step.slide.scene {
            Scene::Block => ReplayKind::Block,
            Scene::Change => ReplayKind::Change,
            Scene::Charts
            | Scene::Exhibits
            | Scene::Proof
            | Scene::Vote
            | Scene::Comparison
            | Scene::Faults => return None,
        };
        (!self.0.lock().contains_key(&step.number)).then_some((step.number, kind))
    }
}

/// Whether each replica that votes has reported its vote, if the replay is of a block.
fn has_every_vote(replay: &Value) -> bool {
    let reported = replay["voted_us"].as_object().map(|it| it.len() as u64);
    reported.is_none() || reported >= replay["cluster"]["voting"].as_u64()
}
