//! Serves the page of `conclave view` with made-up data of many replicas, none of which has to run.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

/// The directory of the page's files.
pub const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../client/src/cli/console/page");

/// Time between two pictures of the cluster that the page is sent; `conclave view` waits longer.
const PAUSE: Duration = Duration::from_millis(100);

/// The replica that does not reply.
const SILENT: u16 = 9;

/// Serves the page until the process ends, and returns its address.
///
/// # Panics
/// If this machine has no port left.
#[must_use]
pub fn serve(replicas: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // An error only says that the browser closed the connection.
            thread::spawn(move || drop(answer(stream, replicas)));
        }
    });
    format!("http://{address}/")
}

fn answer(mut stream: TcpStream, replicas: u16) -> std::io::Result<()> {
    let head: Vec<String> = BufReader::new(stream.try_clone()?)
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
        .collect();
    let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
    let file = |name: &str| std::fs::read_to_string(format!("{PAGE}/{name}"));
    let (kind, body) = match path {
        "/events" => return send_pictures(stream, replicas),
        "/" => ("text/html", file("index.html")?),
        "/replay/block" => ("application/json", replay(replicas).to_string()),
        _ if path.starts_with("/chain/") => ("application/json", chain(replicas).to_string()),
        _ => match path.strip_prefix("/page/").filter(|name| !name.contains('/')) {
            Some(name) if name.ends_with(".css") => ("text/css", file(name)?),
            Some(name) => ("text/javascript", file(name)?),
            None => ("application/json", json!({ "error": "this cluster is made up" }).to_string()),
        },
    };
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )
}

fn send_pictures(mut stream: TcpStream, replicas: u16) -> std::io::Result<()> {
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n"
    )?;
    for number in 0.. {
        write!(stream, "event: picture\ndata: {}\n\n", picture(replicas, number))?;
        thread::sleep(PAUSE);
    }
    Ok(())
}

/// Makes up a picture of a cluster under load, in which replica 9 is silent and the link between 1 and 4 is broken.
/// Its height is the picture's number.
fn picture(replicas: u16, number: u64) -> Value {
    let rows = (0..replicas).map(|id| {
        json!({
            "id": id,
            "organization": format!("Cooperative Bank {id} of the Southern Provinces"),
            "state": if id == SILENT { "silent" } else { "voting" },
            "role": if id == 0 { "primary" } else { "backup" },
            "unlinked": if [1, 4].contains(&id) { vec![5 - id] } else { Vec::new() },
            "accusers": 0,
            "writes": 40 * number + number % 3,
        })
    });
    json!({
        "name": "trade-ledger",
        "protocol": "pbft",
        "proves": true,
        "quorum": 2 * replicas / 3 + 1,
        "enough": (replicas - 1) / 3 + 1,
        "voting": replicas - u16::from(replicas > SILENT),
        "takes_writes": true,
        "primary": 0,
        "view": 3,
        "height": number,
        "time_ms": 1_700_000_000_000 + 100 * number,
        "latency_us": 9_000 + 100 * (number % 7),
        "findings": [],
        "followers": [
            { "id": replicas, "organization": "<i>Auditors</i>", "observes": true },
            { "id": replicas + 1, "organization": "Baltic Port Authority", "observes": false },
        ],
        "replicas": rows.collect::<Vec<_>>(),
    })
}

/// Makes up the messages of a block that the primary sent or received.
fn replay(replicas: u16) -> Value {
    let arrow = |message, from: u16, to: u16, sent_us: u16| {
        let arrived_us = sent_us + 900 + 30 * (from + to);
        json!({ "message": message, "from": from, "to": to, "sent_us": sent_us, "arrived_us": arrived_us })
    };
    let voting = || (0..replicas).filter(|id| *id != SILENT);
    let arrows = voting().skip(1).flat_map(|id| {
        let (prepared, committed) = (2_000 + 20 * id, 6_000 + 20 * id);
        [
            arrow("proposed", 0, id, 0),
            arrow("prepared", id, 0, prepared),
            arrow("committed", id, 0, committed),
        ]
    });
    let voted_us: BTreeMap<u16, u16> = voting().map(|id| (id, 6_000 + 20 * id)).collect();
    json!({ "kind": "block", "height": 7, "primary": 0, "arrows": arrows.collect::<Vec<_>>(), "voted_us": voted_us, "cluster": picture(replicas, 7) })
}

/// Makes up five blocks, each signed by a quorum.
fn chain(replicas: u16) -> Value {
    let hex = |number: u64| format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let signers = (0..replicas).filter(|id| *id != SILENT).take(usize::from(2 * replicas / 3 + 1));
    let signers: Vec<Value> = signers
        .map(|id| json!({ "id": id, "signature": hex(id.into()), "in_genesis": true }))
        .collect();
    let block = |height: u64| {
        json!({
            "height": height, "hash": hex(height), "parent": hex(height - 1), "requests": 17, "mark": "proven",
            "members": replicas, "signers": signers,
        })
    };
    (3..=7).map(block).collect()
}
