//! Runs a store against a server on loopback that replies as each test says.

use super::*;
use large::PART_BYTES;
use parking_lot::Mutex;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread::JoinHandle;

/// The head of a request, in lower case, and the length of its body.
type Request = (String, u64);

/// The status, which further headers may follow, and the body.
type Response = (&'static str, String);

struct Server {
    address: SocketAddr,
    requests: Arc<Mutex<Vec<Request>>>,
    thread: Option<JoinHandle<()>>,
    is_done: Arc<AtomicBool>,
}

impl Server {
    fn start(reply: impl FnMut(&str) -> Response + Send + 'static) -> Self {
        Self::with_tls(None, reply)
    }

    fn with_tls(
        tls: Option<Arc<rustls::ServerConfig>>,
        mut reply: impl FnMut(&str) -> Response + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (requests, is_done) = (Arc::new(Mutex::new(Vec::new())), Arc::<AtomicBool>::default());
        let (seen, done) = (Arc::clone(&requests), Arc::clone(&is_done));
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !done.load(Relaxed)) {
                // A client that refuses the certificate or the response hangs up.
                let _ = match tls.clone().map(|it| rustls::ServerConnection::new(it).unwrap()) {
                    Some(tls) => serve(rustls::StreamOwned::new(tls, stream), &seen, &mut reply),
                    None => serve(stream, &seen, &mut reply),
                };
            }
        });
        Self { address, requests, thread: Some(thread), is_done }
    }

    fn store(&self) -> Store {
        open(&format!("http://{}", self.address), &[]).unwrap()
    }

    /// Those that contain this text.
    fn requests(&self, text: &str) -> Vec<Request> {
        self.requests.lock().iter().filter(|(head, _)| head.contains(text)).cloned().collect()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.is_done.store(true, Relaxed);
        drop(TcpStream::connect(self.address));
        drop(self.thread.take().map(JoinHandle::join));
    }
}

fn serve(
    stream: impl Read + Write,
    seen: &Mutex<Vec<Request>>,
    reply: &mut impl FnMut(&str) -> Response,
) -> io::Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut head)? > 2 {}
    let head = head.to_lowercase();
    let length = head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
    let bytes = io::copy(&mut stream.by_ref().take(length.unwrap_or(0)), &mut io::sink())?;
    let (status, body) = reply(&head);
    seen.lock().push((head, bytes));
    let response = format!(
        "HTTP/1.1 {status}\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.get_mut().write_all(response.as_bytes())?;
    stream.get_mut().flush()
}

fn open(endpoint: &str, more: &[(&str, &str)]) -> Result<Store, ArchiveError> {
    let usual = [
        ("AWS_ENDPOINT_URL", endpoint),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "key"),
    ];
    let variables = usual.iter().chain(more).map(|(name, it)| (name.to_string(), it.to_string()));
    Store::open_with(
        &"s3://harbor/ledger".parse().unwrap(),
        &Access::default(),
        &variables.collect(),
    )
}

fn refusal(status: &'static str, code: &str, rest: &str) -> Response {
    (status, format!("<Error><Code>{code}</Code>{rest}<Key>hush</Key></Error>"))
}

/// Accepts a write, or any step of an upload.
fn accept(_: &str) -> Response {
    ("200 OK", "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>".to_owned())
}

fn upload(store: &Store, bytes: usize) -> Result<(), ArchiveError> {
    let mut upload = store.upload("large".to_owned())?;
    upload.write(&vec![0; bytes])?;
    upload.finish()
}

#[track_caller]
fn assert_says<T>(result: Result<T, ArchiveError>, cause: Cause, words: &str) {
    let error = result.map(drop).unwrap_err();
    let said = error.to_string();
    assert!(error.cause() == cause && said.contains(words) && !said.contains("hush"), "{error:?}");
}

#[test]
fn a_locked_bucket_gets_checksums() {
    let server = Server::start(|head| {
        if head.starts_with("put") && !head.contains("x-amz-checksum-sha256") {
            return refusal(
                "400 No",
                "InvalidRequest",
                "Content-MD5 OR x-amz-checksum- is required",
            );
        }
        accept(head)
    });
    let store = server.store();
    assert_eq!([store.create("a", vec![1]), store.create("b", vec![1])], [Ok(true), Ok(true)]);
    assert_eq!(server.requests("put ").len(), 3, "it remembers the demand");
    upload(&server.store(), 9).unwrap();
    assert_eq!(server.requests("x-amz-checksum-algorithm: sha256").len(), 1);
    assert_eq!(server.requests("delete ").len(), 1, "the first upload is aborted");
}

/// Cloudflare R2 refuses anything else.
#[test]
fn parts_have_one_size_and_no_checksum_unless_it_is_demanded() {
    let server = Server::start(accept);
    upload(&server.store(), 2 * PART_BYTES + 9).unwrap();
    let sizes = Vec::from_iter(server.requests("put ").into_iter().map(|(_, it)| it as usize));
    assert_eq!(sizes, [PART_BYTES, PART_BYTES, 9]);
    assert_eq!(server.requests("x-amz-checksum"), []);
}

#[test]
fn a_conflict_of_two_writes_does_not_mean_that_the_object_exists() {
    let conflict = || refusal("409 Conflict", "ConditionalRequestConflict", "");
    let mut responses =
        [conflict(), accept(""), refusal("412 No", "PreconditionFailed", "")].into_iter();
    let server = Server::start(move |_| responses.next().unwrap_or_else(conflict));
    let create = || server.store().create("a", vec![1]);
    assert_eq!([create(), create()], [Ok(true), Ok(false)]);
    assert_says(create(), Cause::Unreachable, "try again");
}

#[test]
fn each_refusal_names_its_cause_and_the_way_on() {
    let read: fn(&Store) -> _ = |it| it.get("a", 9).map(drop);
    let start: fn(&Store) -> _ = |it| it.get_start("a", 9).map(drop);
    let write: fn(&Store) -> _ = |it| it.create("a", vec![1]).map(drop);
    let list: fn(&Store) -> _ = |it| it.list("a", "0").map(drop);
    let cold = refusal("403 No", "InvalidObjectState", "<StorageClass>DEEP_ARCHIVE</StorageClass>");
    for (call, response, cause, words) in [
        (read, cold.clone(), Cause::Cold, "cold storage class (DEEP_ARCHIVE); restore"),
        (start, cold, Cause::Cold, "cold storage class (DEEP_ARCHIVE); restore"),
        (write, refusal("501 No", "NotImplemented", ""), Cause::Settings, "If-None-Match"),
        (write, refusal("400 No", "MissingContentMD5", ""), Cause::Settings, "checksum"),
        (write, ("413 No", "hush".to_owned()), Cause::Settings, "proxy"),
        (write, refusal("403 No", "QuotaExceeded", ""), Cause::Full, "space"),
        (read, refusal("404 No", "NoSuchBucket", ""), Cause::Settings, "bucket's name"),
        (read, refusal("400 No", "InvalidArgument", ""), Cause::Settings, "port"),
        (read, refusal("400 No", "ExpiredToken", ""), Cause::Denied, "renew"),
        (read, refusal("503 No", "SlowDown", ""), Cause::Unreachable, "try again"),
        (read, ("301 No", String::new()), Cause::Settings, "AWS_REGION"),
        (read, ("307 No\r\nlocation: /hush", String::new()), Cause::Settings, "not followed"),
        (list, ("200 OK", "<html><hush>".to_owned()), Cause::Settings, "not that of an S3 store"),
        (list, ("200 OK", " ".repeat(9 << 20)), Cause::Settings, "longer than any valid one"),
        (read, ("403 No", " ".repeat(9 << 20)), Cause::Settings, "longer than any valid one"),
    ] {
        let server = Server::start(move |_| response.clone());
        assert_says(call(&server.store()), cause, words);
    }
}

#[test]
fn a_value_that_the_library_refuses_is_named() {
    let server = Server::start(accept);
    let opened = open(&format!("http://{}", server.address), &[("AWS_CHECKSUM_ALGORITHM", "hush")]);
    assert_says(opened, Cause::Settings, "aws_checksum_algorithm in the environment");
}

#[test]
fn a_certificate_that_is_its_own_authority_counts_only_if_it_is_named_valid_and_for_the_host() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let openssl = |line: &str| {
        let run = Command::new("openssl").args(line.split(' ')).current_dir(&directory).output();
        assert!(run.expect("this test needs openssl").status.success(), "{line}");
    };
    openssl("ecparam -genkey -name prime256v1 -noout -out key");
    for (name, address) in [("own", "127.0.0.1"), ("other", "127.0.0.2")] {
        openssl(&format!(
            "req -x509 -key key -subj /CN={name} -addext subjectAltName=IP:{address} -out {name}"
        ));
    }
    let write = |served: &str, variable, trusted: &str| {
        let certificate = CertificateDer::from_pem_file(path(served)).unwrap();
        let key = PrivateKeyDer::from_pem_file(path("key")).unwrap();
        let tls =
            rustls::ServerConfig::builder_with_provider(conclave_crypto::tls_provider::provider());
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = tls.with_single_cert(vec![certificate], key).unwrap();
        let server = Server::with_tls(Some(Arc::new(tls)), accept);
        open(&format!("https://{}", server.address), &[(variable, &path(trusted))])?
            .create("a", vec![1])
    };
    assert_eq!(write("own", "SSL_CERT_FILE", "own"), Ok(true));
    assert_eq!(write("own", "AWS_CA_BUNDLE", "own"), Ok(true));
    for (served, trusted, words) in [
        ("own", "other", "is not trusted; name a file with it or its authority in SSL_CERT_FILE"),
        ("other", "other", "is for another host"),
        ("own", "key", "has no certificate"),
        ("own", "absent", "cannot be used"),
    ] {
        assert_says(write(served, "SSL_CERT_FILE", trusted), Cause::Settings, words);
    }
    let (own, host) = (CertificateDer::from_pem_file(path("own")).unwrap(), "127.0.0.1".try_into());
    let in_2200 = UnixTime::since_unix_epoch(Duration::from_secs(7_258_118_400));
    let verifier = certificates::Verifier::read(path("own").as_ref()).unwrap();
    let verdict = verifier.verify_server_cert(&own, &[], &host.unwrap(), &[], in_2200);
    assert!(verdict.unwrap_err().to_string().contains("expired"));
}
