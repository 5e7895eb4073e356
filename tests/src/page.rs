//! A page that `conclave` serves to this machine's browser.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::binaries;

/// A page that is served until this is dropped.
pub struct Page {
    process: Child,
    /// `127.0.0.1:PORT`
    pub host: String,
    /// The path that begins with the token, with slashes around it.
    pub path: String,
}

impl Drop for Page {
    fn drop(&mut self) {
        // On SIGTERM `conclave` ends in order, and with it the replicas of a demonstration.
        self.signal(Signal::TERM);
        let _ = self.process.wait();
    }
}

/// A page whose server is frozen until this is dropped.
pub struct Frozen<'a>(&'a Page);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        self.0.signal(Signal::CONT);
    }
}

impl Page {
    /// Runs a command of `conclave` that prints its page's address.
    ///
    /// # Panics
    /// If it ends without one.
    #[must_use]
    pub fn of(arguments: &[&str], home: Option<&std::path::Path>) -> Self {
        let mut command = Command::new(binaries::conclave());
        if let Some(home) = home {
            command.env("CONCLAVE_HOME", home);
        }
        Self::run(command.args(arguments))
    }

    /// Runs any command that prints its page's address.
    ///
    /// # Panics
    /// If it ends without one.
    #[must_use]
    pub fn run(command: &mut Command) -> Self {
        let mut process = command.stdout(Stdio::piped()).spawn().expect("our own program");
        let mut output = BufReader::new(process.stdout.take().expect("it is piped"));
        let mut said = String::new();
        let address = loop {
            let before = said.len();
            assert!(output.read_line(&mut said).expect("text") > 0, "no address: {said}");
            if let Some((_, address)) = said[before..].split_once("http://") {
                break address.split_whitespace().next().unwrap_or_default().to_owned();
            }
        };
        // The output is read to its end, so that the process never waits for room in the pipe.
        std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
        let (host, path) = address.split_once('/').expect("a path");
        Self { process, host: host.to_owned(), path: format!("/{path}") }
    }

    /// Freezes the server. Its connections stay open.
    #[must_use]
    pub fn freeze(&self) -> Frozen<'_> {
        self.signal(Signal::STOP);
        Frozen(self)
    }

    fn signal(&self, signal: Signal) {
        // This fails only if the process has ended.
        let _ = kill_process(Pid::from_child(&self.process), signal);
    }

    /// The address that a user opens.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}{}", self.host, self.path)
    }

    /// Sends a request, and reads the answer until it contains `end` or the connection closes.
    ///
    /// # Panics
    /// If no answer comes.
    #[must_use]
    pub fn ask(&self, method: &str, path: &str, headers: &str, body: &str, end: &str) -> String {
        let mut stream = TcpStream::connect(&self.host).expect("it listens");
        stream.set_read_timeout(Some(Duration::from_secs(30))).expect("a socket of our own");
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).expect("it reads");
        let (mut answer, mut part) = (Vec::new(), [0; 4096]);
        while !String::from_utf8_lossy(&answer).contains(end) {
            match stream.read(&mut part).expect("an answer in time") {
                0 => break,
                read => answer.extend_from_slice(&part[..read]),
            }
        }
        String::from_utf8_lossy(&answer).into_owned()
    }

    /// Opens a path as a browser does.
    #[must_use]
    pub fn get(&self, path: &str) -> String {
        self.ask("GET", path, &format!("Host: {}\r\n", self.host), "", "</html>")
    }

    /// Sends JSON as the page's own script does.
    pub fn post(&self, path: &str, body: &str) -> String {
        let host = &self.host;
        let headers =
            format!("Host: {host}\r\nOrigin: http://{host}\r\nContent-Type: application/json\r\n");
        self.ask("POST", &format!("{}{path}", self.path), &headers, body, "}\n")
    }

    /// Returns the next picture of the cluster that the page is sent.
    ///
    /// # Panics
    /// If none comes.
    #[must_use]
    pub fn picture(&self) -> Value {
        let headers = format!("Host: {}\r\n", self.host);
        let events = self.ask("GET", &format!("{}events", self.path), &headers, "", "}\n\n");
        let data = events.lines().find_map(|line| line.strip_prefix("data: ")).expect("a picture");
        serde_json::from_str(data).expect("it is JSON")
    }
}
