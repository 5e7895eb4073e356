//! Asks the replicas for their status while a browser shows the page, and sends it a picture of each round of replies.

use axum::response::sse::Event;
use conclave_client_lib::Client;
use futures_util::stream::{self, Stream};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

use super::demonstration::Board;
use super::liars::Liars;
use super::picture::picture;
use crate::cli::health::findings::Cluster;

/// The pause between two pictures.
const PAUSE: Duration = Duration::from_millis(500);
/// The longest wait for the replicas' status. A replica that works replies sooner, even under load.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1000);

/// The pictures of the cluster, as JSON.
#[derive(Default)]
pub(super) struct Feed {
    pictures: watch::Sender<Arc<str>>,
    /// Ends the pause, so that a page that was just opened need not wait for it.
    opened: Notify,
    pub liars: Liars,
}

impl Feed {
    /// Makes pictures while a browser receives them, and proves the accusations in them. Never returns.
    pub(super) async fn run(&self, client: &Client) {
        tokio::join!(self.make_pictures(client), self.liars.prove(client));
    }

    async fn make_pictures(&self, client: &Client) {
        let mut height = 0;
        loop {
            if self.pictures.receiver_count() > 0
                && let Ok(rows) = client.status_from_afar(STATUS_TIMEOUT).await
            {
                let cluster = Cluster::now(client.genesis(), &rows);
                let picture = picture(
                    &client.genesis().name,
                    &cluster,
                    &self.liars.hear(&rows, client.genesis()),
                    height,
                );
                if std::mem::replace(&mut height, cluster.height()) != height {
                    // A status proves nothing. If the client is closed, the next one fails too.
                    client.read_height().await;
                }
                self.pictures.send_replace(picture.to_string().into());
            }
            let _ = tokio::time::timeout(PAUSE, self.opened.notified()).await;
        }
    }

    /// The events for one browser: each new `picture`, and in a demonstration each state of its `board`.
    pub(super) fn events(
        &self,
        mut board: Option<watch::Receiver<Board>>,
    ) -> impl Stream<Item = Result<Event, Infallible>> + use<> {
        let pictures = self.pictures.subscribe();
        self.opened.notify_one();
        board.iter_mut().for_each(watch::Receiver::mark_changed);
        stream::unfold((pictures, board), |(mut pictures, mut board)| async move {
            let event = tokio::select! {
                changed = pictures.changed() => {
                    changed.ok()?;
                    Event::default().event("picture").data(&**pictures.borrow_and_update())
                }
                Some(event) = next_board(board.as_mut()) => event,
            };
            Some((Ok(event), (pictures, board)))
        })
    }
}

async fn next_board(board: Option<&mut watch::Receiver<Board>>) -> Option<Event> {
    let board = board?;
    board.changed().await.ok()?;
    Event::default().event("board").json_data(&*board.borrow_and_update()).ok()
}
