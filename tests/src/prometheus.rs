//! Debian's Prometheus, which scrapes replicas and evaluates alerts each second.

use serde_json::Value;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::{fs, io};

use crate::http;

/// A Prometheus process that runs until this is dropped.
pub struct Prometheus {
    process: Child,
    address: SocketAddr,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Prometheus {
    /// Starts Prometheus with these rules and a directory of its own. Where it is not installed, reports that the test
    /// is skipped and returns `None`.
    ///
    /// # Panics
    /// If it does not take the rules.
    #[must_use]
    pub fn start(directory: &Path, rules: &str, replicas: &[SocketAddr]) -> Option<Self> {
        fs::create_dir_all(directory).expect("a directory of our own");
        let write = |name, text: &str| {
            let path = directory.join(name);
            fs::write(&path, text).expect("a file of our own");
            path
        };
        write("rules.yml", rules);
        let targets: Vec<String> = replicas.iter().map(|it| format!("'{it}'")).collect();
        let settings = format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\n\
             rule_files: [rules.yml]\n\
             scrape_configs:\n\
             - job_name: conclave\n  static_configs: [{{ targets: [{}] }}]\n",
            targets.join(", ")
        );
        let started = Command::new("prometheus")
            .arg("--config.file")
            .arg(write("prometheus.yml", &settings))
            .arg("--storage.tsdb.path")
            .arg(directory.join("data"))
            .arg("--web.listen-address=127.0.0.1:0")
            .stderr(Stdio::piped())
            .spawn();
        let mut process = match started {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                crate::skipped("alerts", "there is no prometheus");
                return None;
            }
            started => started.expect("it runs"),
        };
        let mut said = String::new();
        let mut log = BufReader::new(process.stderr.take().expect("it is piped"));
        let address = loop {
            let before = said.len();
            assert!(log.read_line(&mut said).expect("text") > 0, "it ended: {said}");
            let line = &said[before..];
            if let Some((_, address)) = line.split_once("\"Listening on\" address=") {
                break address.trim().parse().expect("an address");
            }
        };
        // The log is read to its end, so that the process never waits for room in the pipe.
        std::thread::spawn(move || io::copy(&mut log, &mut io::sink()));
        Some(Self { process, address })
    }

    /// The alerts that fire, by name.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn firing(&self) -> Result<Vec<String>, String> {
        let query = "count%20by%20(alertname)%20(ALERTS%7Balertstate%3D%22firing%22%7D)";
        let (code, answer) = http::get(self.address, &format!("/api/v1/query?query={query}"))?;
        let answer: Value =
            serde_json::from_str(&answer).map_err(|error| format!("{code} {error}: {answer}"))?;
        let found = answer["data"]["result"].as_array().ok_or_else(|| answer.to_string())?;
        let name = |row: &Value| row["metric"]["alertname"].as_str().map(str::to_owned);
        Ok(found.iter().filter_map(name).collect())
    }
}
