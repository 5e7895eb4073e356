//! An S3 store of a test's own: MinIO on loopback, behind a proxy that can fail.

use crate::hosts::Network;
use crate::shell::Shell;
use crate::{Running, skipped, wait};
use parking_lot::Mutex;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;
use tempfile::TempDir;

/// The archive that the manual names.
pub const URL: &str = "s3://harbor/ledger";

/// The store's credentials, which no log or message may have.
pub const ACCESS_KEY: &str = "AKIAHARBOR4711";
/// Their secret half.
pub const SECRET_KEY: &str = "hush-0815-hush";

/// How the proxy treats requests.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// It takes them, and never replies.
    Hangs,
    /// It replies to each write with this status and this code, and quotes the key as S3 does.
    RefusesWrites(u16, &'static str),
}

/// A store with the bucket of [`URL`]. It ends when it is dropped, or with the thread that has started it.
pub struct Bucket {
    server: Option<Running>,
    directory: TempDir,
    address: SocketAddr,
    proxy: SocketAddr,
    fault: Arc<Mutex<Option<Fault>>>,
    _network: Network,
}

impl Bucket {
    /// Where MinIO is not installed, reports that the test is skipped.
    #[must_use]
    pub fn start() -> Option<Self> {
        let directory = TempDir::with_prefix("conclave-minio-").expect("a directory");
        if Shell::new(directory.path().into(), "").attempt("command -v minio").code != 0 {
            skipped("an archive in a bucket", "there is no minio (conda-forge: minio-server)");
            return None;
        }
        std::fs::create_dir_all(directory.path().join("data/harbor")).expect("our own directory");
        let network = Network::take();
        let free_port = || TcpListener::bind((network.host(1), 0)).expect("a port");
        let (listener, address) = (free_port(), free_port().local_addr().expect("an address"));
        let (proxy, fault) = (listener.local_addr().expect("an address"), Arc::default());
        let watched = Arc::downgrade(&fault);
        thread::spawn(move || forward_all(&listener, address, &watched));
        let mut bucket = Self { server: None, directory, address, proxy, fault, _network: network };
        bucket.restart();
        Some(bucket)
    }

    /// Kills the store if it runs, and starts it.
    pub fn restart(&mut self) {
        self.kill();
        let (shell, address) = (Shell::new(self.directory.path().into(), ""), self.address);
        // Without these settings it would look for updates, and serve a console on all addresses.
        let line = format!(
            "env HOME=. MINIO_ROOT_USER={ACCESS_KEY} MINIO_ROOT_PASSWORD={SECRET_KEY} MINIO_UPDATE=off MINIO_BROWSER=off \
             setpriv --pdeathsig KILL minio server --quiet --address {address} data"
        );
        self.server = Some(shell.spawn(&line, shell.path("out")));
        wait::until("MinIO to be ready", || {
            let asked = shell
                .attempt(&format!("curl --noproxy '*' -fsS http://{address}/minio/health/cluster"));
            if asked.code == 0 { Ok(()) } else { Err(asked.stderr) }
        });
    }

    /// Kills the store.
    pub fn kill(&mut self) {
        self.server = None;
    }

    /// Sets how the proxy treats the next requests.
    pub fn fail(&self, fault: Option<Fault>) {
        *self.fault.lock() = fault;
    }

    /// A shell's command that names this store and its credentials, in place of any that the environment has.
    #[must_use]
    pub fn exports(&self) -> String {
        format!(
            "unset $(env | grep -o '^AWS_[A-Z0-9_]*') CONCLAVE_ARCHIVE_MACHINE_ROLE; export NO_PROXY='*' AWS_SHARED_CREDENTIALS_FILE=/dev/null \
             AWS_CONFIG_FILE=/dev/null AWS_ENDPOINT_URL=http://{} AWS_ACCESS_KEY_ID={ACCESS_KEY} AWS_SECRET_ACCESS_KEY={SECRET_KEY}",
            self.proxy
        )
    }
}

impl Drop for Bucket {
    /// Wakes the proxy, which then finds that its store is gone.
    fn drop(&mut self) {
        self.fault = Arc::default();
        drop(TcpStream::connect(self.proxy));
    }
}

fn forward_all(listener: &TcpListener, to: SocketAddr, fault: &Weak<Mutex<Option<Fault>>>) {
    for client in listener.incoming().flatten().take_while(|_| fault.strong_count() > 0) {
        let fault = fault.clone();
        thread::spawn(move || forward(client, to, &fault));
    }
}

fn forward(
    mut client: TcpStream,
    to: SocketAddr,
    fault: &Weak<Mutex<Option<Fault>>>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(to)?;
    let (mut replies, mut back) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut replies, &mut back);
        back.shutdown(Shutdown::Both)
    });
    let (mut buffer, mut is_refused) = (vec![0; 1 << 16], false);
    while let length @ 1.. = client.read(&mut buffer).unwrap_or(0) {
        let bytes = &buffer[..length];
        let is_write = bytes.starts_with(b"PUT ") || bytes.starts_with(b"POST ");
        match fault.upgrade().and_then(|it| *it.lock()) {
            Some(Fault::Hangs) => {}
            _ if is_refused => {}
            Some(Fault::RefusesWrites(status, code)) if is_write => {
                let body = format!(
                    "<Error><Code>{code}</Code><AWSAccessKeyId>{ACCESS_KEY}</AWSAccessKeyId></Error>"
                );
                write!(
                    client,
                    "HTTP/1.1 {status} No\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                )?;
                is_refused = true;
            }
            Some(Fault::RefusesWrites(..)) | None => server.write_all(bytes)?,
        }
    }
    server.shutdown(Shutdown::Both)
}
