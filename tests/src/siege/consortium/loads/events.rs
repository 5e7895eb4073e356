//! Followers of the invoices' events. Three stream them from their gateways, and Insurer polls with the command.
//! Each resumes after its last event, and never filters what it gets.

use super::invoices::{events, same_events};
use super::{Load, Workers};
use crate::siege::consortium::organization::Organization;
use crate::siege::consortium::verdict::Verdict;
use crate::siege::consortium::world::{FOUNDERS, HARBOR, INSURER, World};
use crate::wait;
use parking_lot::Mutex;
use serde_json::Value;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

#[derive(Default)]
pub(crate) struct Followers(pub(crate) [Mutex<Follower>; FOUNDERS.len()]);

#[derive(Default)]
pub(crate) struct Follower {
    pub(crate) seen: Vec<Value>,
    /// The connection to the gateway, and the part of a line that has arrived on it.
    stream: Option<(BufReader<TcpStream>, String)>,
}

impl Load for Followers {
    fn start(self: Arc<Self>, world: &World, workers: &mut Workers) {
        for index in 0..FOUNDERS.len() {
            let (this, organization) = (Arc::clone(&self), world.organization(index));
            let pause_ms = if index == INSURER { 5_000 } else { 100 };
            workers.repeat(pause_ms, move |_| {
                let mut follower = this.0[index].lock();
                let known = follower.seen.len();
                follower.poll(&organization);
                // The first event is older than the followers.
                if let Some(oldest) =
                    follower.seen.get(known).filter(|_| index != INSURER && known > 0)
                {
                    record_lag(&organization, oldest);
                }
            });
        }
    }

    fn check(&self, world: &World) -> Vec<(&'static str, Verdict)> {
        let all = events(&world.organization(HARBOR), "0");
        let verdict = self.0.iter().zip(&world.members).try_for_each(|(follower, member)| {
            let (mut follower, name) = (follower.lock(), &member.organization.name);
            wait::within(wait::DEADLINE, || {
                follower.poll(&member.organization);
                if follower.seen.last() == all.last() {
                    Ok(())
                } else {
                    Err(format!("{name} lacks the last event"))
                }
            })?;
            same_events(name, &follower.seen, &all)
        });
        vec![(
            "events",
            verdict.map(|()| format!("each follower saw all {} once, in order", all.len())),
        )]
    }
}

impl Follower {
    fn poll(&mut self, organization: &Organization) {
        let last = self.seen.last().and_then(|it| it["id"].as_str()).unwrap_or("0").to_owned();
        if organization.name == FOUNDERS[INSURER] {
            return self.seen.extend(events(organization, &last));
        }
        // The gateway may be down. If that lasts, the lag of the next event shows it.
        self.stream = self
            .stream
            .take()
            .or_else(|| Some((subscribe(organization, &last).ok()?, String::new())));
        while let Some((stream, line)) = &mut self.stream {
            match stream.read_line(line) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Ok(_) if line.ends_with('\n') => self.seen.extend(event(&std::mem::take(line))),
                _ => self.stream = None,
            }
        }
    }
}

fn subscribe(organization: &Organization, after: &str) -> io::Result<BufReader<TcpStream>> {
    let address = organization.gateway.lock().ok_or(ErrorKind::NotConnected)?;
    let mut stream = TcpStream::connect(address)?;
    // With HTTP/1.0 the response is not cut into chunks.
    write!(
        stream,
        "GET /conclave/v1/applications/invoices/events?last=0 HTTP/1.0\r\nHost: {address}\r\nAccept: text/event-stream\r\n\
         Last-Event-ID: {after}\r\n\r\n"
    )?;
    stream.set_nonblocking(true)?;
    Ok(BufReader::new(stream))
}

/// The event in a line of the response, if it has one. An error has no id, and ends the stream.
fn event(line: &str) -> Option<Value> {
    assert!(
        !["410", "429", "503"].iter().any(|status| line.starts_with(&format!("HTTP/1.0 {status}"))),
        "an EventSource would give up at {line}"
    );
    let data: Value = line.strip_prefix("data: ")?.parse().expect("JSON");
    data["id"].is_string().then_some(data)
}

/// Records the time since an event's block as a wait.
fn record_lag(organization: &Organization, event: &Value) {
    let emitted = UNIX_EPOCH + Duration::from_millis(event["time_ms"].as_u64().expect("a time"));
    let now = organization.timeline.now();
    let span = now.saturating_sub(emitted.elapsed().unwrap_or_default())..now;
    organization.timeline.waited(&organization.name, "an event", span);
}
