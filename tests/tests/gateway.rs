//! The gateway through curl: Conclave's own routes, locks by JSON, the Unix socket and the port for probes.

use conclave_config::home::client_config::ClientHome;
use conclave_protocol::version::ClusterVersion;
use conclave_tests::shell::Shell;
use conclave_tests::{Cluster, Running, Setup, binaries, command, http, wait};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

const CALL: &str = "/conclave/v1/applications/bank/call";
const PAY: &str = r#"{"transfer":{"from":"acme","to":"globex","amount":30}}"#;

#[test]
fn a_repeated_call_pays_once_and_writes_have_receipts() {
    let cluster = with_bank();
    let [one, other] =
        ["one", "other"].map(|name| Gateway::start(&cluster, name, &["--allow-calls"]));
    let pay = |gateway: &Gateway, body, status| {
        gateway.ask(
            &format!("{CALL}?receipt=true"),
            &["-H", "Idempotency-Key: order 7", "-d", body],
            status,
        )
    };
    let (first, second) = (pay(&one, PAY, 200), pay(&other, PAY, 200));
    assert_eq!([&first["repeated"], &second["repeated"]], [false, true]);
    assert_eq!((&first["position"], &first["reply"]), (&second["position"], &second["reply"]));
    other.logs(r#""outcome":"repeated""#);
    assert_eq!(pay(&one, "{}", 409)["error"], "key_reused");
    assert_eq!(
        one.post("/conclave/v1/applications/bank/query", r#"{"balance":"globex"}"#, 200)["reply"],
        80
    );
    let receipt = second["receipt"].to_string();
    assert_eq!(one.post("/conclave/v1/verify", &receipt, 200)["application"]["version"], 1);
    assert_eq!(
        one.post("/conclave/v1/verify", &receipt.replace("globex", "hooli"), 422)["error"],
        "not_proven"
    );
    let whole = one.post("/conclave/v1/verify", &second.to_string(), 422);
    assert!(whole["message"].to_string().contains("use its field `receipt`"), "{whole}");
    let history = cluster.conclave(0, &["history", "bank/accounts/globex"]).succeeds().stdout;
    assert!(history.contains(&format!(r#"call "bank" with {PAY}"#)), "{history}");
    let refused = one.post(&format!("{CALL}?receipt=quick"), &PAY.replace("30", "3000"), 422);
    let facts = one.post("/conclave/v1/verify", &refused["receipt"].to_string(), 200);
    assert_eq!([&refused["error"], &facts["account"]["outcome"]], ["refused"; 2]);
    assert_eq!((&facts["organization"], &facts["application"]), (&json!("acme"), &Value::Null));
    for route in [CALL, &format!("{CALL}?dry_run=true")] {
        let refused = one.ask(route, &["-H", "Idempotency-Key: café", "-d", PAY], 400);
        assert!(refused["message"].to_string().contains("printable ASCII"), "{refused}");
    }
    let misnamed = ["-H", "X-Idempotency-Key: order 7", "-d", PAY];
    assert!(one.ask(CALL, &misnamed, 400).to_string().contains("it is called"));
    let keyed = ["-H", "Idempotency-Key: order 8", "-d", r#"{"key":"YSBi"}"#];
    assert!(one.ask("/v3/kv/put", &keyed, 400)["message"].to_string().contains("Idempotency-Key"));
    assert!(one.ask("/v3/lock/unlock", &keyed, 400).to_string().contains("Idempotency-Key"));
    one.ask("/v3/kv/range", &keyed, 200);

    let head = one.curl("/v3/kv/put", &["-i", "-d", r#"{"key":"YSBi","value":"dg=="}"#]);
    let position =
        head.lines().find_map(|it| it.strip_prefix("conclave-position: ")).expect("a header");
    let change = &one.get("history?key=a+b", 200)["versions"][0];
    assert_eq!(format!("{}/{}", change["height"], change["index"]), position);
    assert_eq!(one.get(&format!("blocks/{}", change["height"]), 200)["count"], 1);
    let verified =
        |route: &str| one.post("/conclave/v1/verify", &one.get(route, 200).to_string(), 200);
    assert_eq!(verified(&format!("receipts/{position}"))["height"], change["height"]);
    assert_eq!(verified("proof?key=a%20b")["value"], "v");
    let log = fs::read_to_string(&one.log).expect("our own file");
    assert!(log.lines().any(|it| it.contains(position) && it.contains("\"uid\"")), "{log}");

    let large = cluster.scratch("large");
    fs::write(&large, vec![b'1'; 8 << 20]).expect("our own directory");
    assert_eq!(one.post(CALL, &format!("@{}", large.display()), 413)["error"], "too_large");
    assert_eq!(one.post(CALL, "{", 400)["error"], "malformed");
    assert_eq!(
        one.post(&CALL.replace("bank", "casino"), "{}", 404)["error"],
        "unknown_application"
    );
    assert_eq!(one.ask(CALL, &["-H", "Origin: null", "-d", PAY], 403)["error"], "forbidden");
    assert_eq!(one.get("blocks/1?limt=1", 400)["error"], "malformed");
    assert_eq!(one.get("receipts/1/999", 404)["error"], "not_found");
}

#[test]
fn a_lookup_runs_nothing_and_calls_no_outcome_final_that_is_not() {
    let cluster = with_bank();
    let gateway = Gateway::start(&cluster, "gateway", &[]);
    let look_up = |client, key| {
        cluster.conclave(client, &["lookup", "bank", "--idempotency-key", key, "-w", "json"])
    };
    let call = |key, input| {
        cluster.conclave(0, &["call", "bank", input, "--idempotency-key", key, "-w", "json"])
    };
    let route = |key| format!("applications/bank/lookup?idempotency_key={key}");
    look_up(0, "a b").exits(2).says(&["may yet run", r#""error":"outcome_unknown""#]);
    assert_eq!(gateway.get(&route("a+b"), 504)["error"], "outcome_unknown");
    let first = call("a b", PAY).succeeds().json();
    assert_eq!(first["repeated"], false, "the lookup has not used the key up");
    for found in [look_up(0, "a b").succeeds().json(), gateway.get(&route("a+b"), 200)] {
        assert_eq!((&found["position"], &found["reply"]), (&first["position"], &first["reply"]));
    }
    let receipt = gateway.get(&(route("a+b") + "&receipt=quick"), 200)["receipt"].to_string();
    assert_eq!(gateway.post("/conclave/v1/verify", &receipt, 200)["height"], first["height"]);
    look_up(1, "a b").exits(2);
    let too_much = PAY.replace("30", "3000");
    call("much", &too_much).exits(4);
    look_up(0, "much").exits(4).says(&["the application refused"]);
    assert_eq!(gateway.get(&route("much"), 422)["error"], "refused");
    cluster.conclave(0, &["lookup", "bnak", "--idempotency-key", "a b"]).exits(3);
    assert_eq!(
        gateway.get(&route("a+b").replace("bank", "bnak"), 404)["error"],
        "unknown_application"
    );
    cluster.owner(0, &["lookup", "bank", "--idempotency-key", "a b"]).exits(3).says(&["owner"]);

    // Two replicas answer an ordered request, but a lookup and a dry run need three.
    let _silent = hide_two_replicas(&cluster);
    let arguments = ["lookup", "bank", "--idempotency-key", "a b", "--timeout", "10s"];
    cluster.conclave(0, &arguments).exits(2).says(&["2 of 4 replied", "no quorum agrees"]);
    let arguments = ["call", "bank", PAY, "--dry-run", "--timeout", "10s"];
    cluster.conclave(0, &arguments).exits(2).says(&["2 of 4 replied", "a dry run needs more"]);
}

/// Lets the first client dial a silent socket in place of two replicas.
fn hide_two_replicas(cluster: &Cluster) -> UdpSocket {
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let nowhere = silent.local_addr().expect("a bound socket");
    let file = cluster.client_home(0).join("client.toml");
    let text = fs::read_to_string(&file).expect("our own file");
    fs::write(file, format!("{text}\n[addresses]\n2 = \"{nowhere}\"\n3 = \"{nowhere}\"\n"))
        .expect("our own file");
    silent
}

#[test]
fn a_lookup_without_a_quorum_has_an_unknown_outcome_in_an_early_cluster_version() {
    let cluster =
        Cluster::start_with(&Setup { version: ClusterVersion::THIRD, ..Setup::default() });
    cluster.conclave(0, &["put", "a", "1"]).succeeds();
    let _silent = hide_two_replicas(&cluster);
    let arguments =
        ["lookup", "bank", "--idempotency-key", "a b", "--timeout", "10s", "-w", "json"];
    cluster
        .conclave(0, &arguments)
        .exits(2)
        .says(&["2 of 4 replied", r#""error":"outcome_unknown""#]);
}

#[test]
fn a_revoked_caller_is_refused_and_loses_its_open_watch() {
    let cluster = Cluster::start_with(&Setup::raft());
    let shell = Shell::new(cluster.scratch(""), "");
    let authority = "openssl ca -config ca.conf -cert ca.pem -keyfile ca.pem";
    shell.run(&format!(
        r"new() {{ name=$1; shift; openssl req -x509 -newkey ed25519 -nodes -subj /CN=$name -keyout $name.pem -out $name.pem $@; }}
        new ca; for name in server kept lost; do new $name -CA ca.pem -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1; done
        printf '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=default\ndefault_crl_days=9\n' >ca.conf; : >index
        {authority} -gencrl -out list"
    ));
    let [server, trusted, list] =
        ["server.pem", "ca.pem", "list"].map(|it| cluster.scratch(it).display().to_string());
    let options = [
        "--listen=127.0.0.1:0",
        "--cert-file",
        &server,
        "--key-file",
        &server,
        "--trusted-ca-file",
        &trusted,
        "--client-crl-file",
        &list,
    ];
    let gateway = Gateway::start(&cluster, "gateway", &options);
    let url = gateway.process.output().split_whitespace().last().expect("a URL").to_owned();
    let curl = |name, route, body| {
        format!("curl -sfN --cacert ca.pem --cert {name}.pem {url}/v3/{route} -d '{body}'")
    };
    let [kept, mut lost] = ["kept", "lost"].map(|name| {
        let watch = shell.spawn(
            &curl(name, "watch", r#"{"create_request":{"key":"YQ=="}}"#),
            cluster.scratch(name),
        );
        watch.prints("created");
        watch
    });
    shell.run(&format!("{authority} -revoke lost.pem; {authority} -gencrl | openssl crl -outform DER -out next; mv next list"));
    assert_ne!(lost.ends(), Some(0));
    gateway.logs("certificate is revoked");
    let put = |name| shell.attempt(&curl(name, "kv/put", r#"{"key":"YQ=="}"#)).code == 0;
    assert_eq!(["lost", "kept"].map(put), [false, true]);
    kept.prints("events");
    shell.run("cp ca.pem list");
    gateway.logs("not a certificate revocation list");
    assert!(!put("lost"), "the earlier list stays in use");

    // The next authority has the same name, and another key.
    shell.run(&format!(
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout next.pem -out next.pem
        {} -gencrl -out next; mv next list; cat ca.pem list >both.pem",
        authority.replace("ca.pem", "next.pem")
    ));
    gateway.logs("no trusted authority has signed the revocation list");
    assert_eq!(["lost", "kept"].map(put), [false, true]);
    let both = cluster.scratch("both.pem").display().to_string();
    for (options, file) in [(options.to_vec(), &list), ([&options[..6], &[&both]].concat(), &both)]
    {
        let refused = cluster.conclave(0, &[&["gateway", "--stop-on-eof"], &options[..]].concat());
        refused.exits(3).says(&[file, "would revoke nobody"]);
    }
    // An authority loses its trust although its list is still there.
    shell.run(&format!(
        "{authority} -gencrl -out next; mv next list; cp ca.pem old.pem; cp next.pem ca.pem"
    ));
    let old = curl("kept", "kv/put", r#"{"key":"YQ=="}"#).replace("ca.pem", "old.pem");
    wait::until("the refusal", || {
        (shell.attempt(&old).code != 0).then_some(()).ok_or_else(String::new)
    });
}

#[test]
fn a_port_without_tls_serves_another_user_only_if_it_is_allowed() {
    if !rustix::process::geteuid().is_root() {
        return conclave_tests::skipped("a caller of another user", "only root can become one");
    }
    let cluster = Cluster::start_with(&Setup::raft());
    let gateway =
        Gateway::start(&cluster, "gateway", &["--listen=127.0.0.1:0", "--allow-user=54321"]);
    let url = gateway.process.output().split_whitespace().last().expect("a URL").to_owned();
    let put_as = |uid: u32| {
        let curl = format!(r#"curl -qs --noproxy '*' {url}/v3/kv/put -d '{{"key":"YQ=="}}'"#);
        let script = format!("setpriv --reuid {uid} --regid {uid} --clear-groups {curl}");
        Shell::new(cluster.scratch(""), "").run(&script).stdout
    };
    assert!(put_as(54_322).contains("--allow-user 54322"));
    cluster.conclave(0, &["get", "a", "--require"]).exits(1);
    assert_eq!([0, 54_321].map(|uid| put_as(uid).contains("revision")), [true; 2]);
    gateway.logs(r#""uid":54321"#);
}

#[test]
fn a_history_ends_early_at_16_mib_of_values() {
    let cluster = Cluster::start_with(&Setup::raft());
    let gateway = Gateway::start(&cluster, "gateway", &[]);
    let put = cluster.scratch("put");
    // Each value has 768 KiB.
    fs::write(&put, json!({"key": "YQ==", "value": "dnZ2".repeat(256 << 10)}).to_string())
        .expect("our own directory");
    for _ in 0..24 {
        gateway.post("/v3/kv/put", &format!("@{}", put.display()), 200);
    }
    assert_eq!(
        gateway.get("history?key=a&limit=100", 200)["versions"].as_array().map(Vec::len),
        Some(22)
    );
}

#[test]
fn the_pages_of_a_history_have_each_change_once_whatever_their_size_is() {
    let cluster = Cluster::start_with(&Setup::raft());
    let gateway = Gateway::start(&cluster, "gateway", &[]);
    let scripts = [
        "put a 1",
        "put a 2\nput a 3\ndel a\nput a 4",
        "del a",
        "put a 5\ndel a\nput a 6\nput a 7",
        "put a 8\nput a 9",
    ];
    for script in scripts {
        let home = cluster.client_home(0);
        let arguments = ["txn", "--home", home.to_str().expect("a plain path")];
        command::run_with_input(
            &binaries::conclave(),
            arguments,
            &format!("\n{script}\n"),
            wait::DEADLINE,
        )
        .succeeds();
    }
    for (deleted, expected) in [(false, "9876"), (true, "9876-5-4-321")] {
        for limit in 1..=5 {
            let (mut listed, mut after) = (String::new(), Some(String::new()));
            while let Some(parameter) = after {
                let page = gateway
                    .get(&format!("history?key=a&limit={limit}&deleted={deleted}{parameter}"), 200);
                let lists = [
                    &page["versions"],
                    if deleted { &page["earlier"]["changes"] } else { &Value::Null },
                ];
                let changes = lists.into_iter().filter_map(Value::as_array).flatten();
                listed.extend(changes.map(|it| it["value"].as_str().unwrap_or("-")));
                assert!(listed.len() <= expected.len(), "{listed}");
                after = page["next"].as_str().map(|next| format!("&after={next}"));
            }
            assert_eq!(listed, expected, "pages of {limit}");
        }
    }
    assert_eq!(gateway.get("history?key=a&after=1-9", 404)["error"], "not_found");
    assert_eq!(gateway.get("history?key=a&after=1", 400)["error"], "malformed");
    let first = gateway.get("history?key=a&limit=1", 200);
    let second = format!("history?key=a&after={}", first["next"].as_str().expect("three more"));
    cluster.conclave(0, &["del", "a"]).succeeds();
    assert!(gateway.get(&second, 404)["message"].to_string().contains("deleted=true"));
}

#[test]
fn an_election_by_json_has_one_leader_at_a_time() {
    let cluster = Cluster::start_with(&Setup::raft());
    let gateway = Gateway::start(&cluster, "gateway", &[]);
    let campaign = |lease: u8, value: &str| {
        gateway.post("/v3/lease/grant", &json!({"TTL": 600, "ID": lease}).to_string(), 200);
        let request = json!({"name": "ZQ==", "lease": lease, "value": value}).to_string();
        gateway.stream("/v3/election/campaign", &request, cluster.scratch(value))
    };
    let until_keys = |count: &str| {
        wait::until("the contenders' keys", || {
            let found = gateway.post("/v3/kv/range", r#"{"key":"ZQ==","range_end":"Zg=="}"#, 200);
            if found["count"] == count { Ok(()) } else { Err(found.to_string()) }
        });
    };
    let leader = campaign(1, "b25l").prints("\n");
    let observer =
        gateway.stream("/v3/election/observe", r#"{"name":"ZQ=="}"#, cluster.scratch("observer"));
    observer.prints("b25l");
    let impatient = campaign(2, "dHdv");
    until_keys("2");
    let superseded = campaign(3, "b2xk");
    until_keys("3");
    let again = r#"{"name":"ZQ==","lease":3,"value":"c2l4"}"#;
    let patient = gateway.stream("/v3/election/campaign", again, cluster.scratch("again"));
    superseded.prints("session is expired");
    drop(impatient);
    until_keys("2");
    assert_eq!(patient.output(), "");
    gateway.post("/v3/election/resign", &leader, 200);
    patient.prints("leader");
    assert!(!observer.prints("c2l4").contains("dHdv"));
    assert_eq!(
        gateway.post("/v3/election/proclaim", &leader, 500)["message"],
        "election: not leader"
    );
    let lock = gateway.post("/v3/lock/lock", r#"{"name":"ZWw=","lease":1}"#, 200);
    until_keys("2");
    gateway.post("/v3/lock/unlock", &lock.to_string(), 200);
    until_keys("1");
}

#[test]
fn without_a_quorum_the_gateway_says_so_and_serves_stale_reads() {
    let mut cluster = Cluster::start_with(&Setup::raft());
    let gateway =
        Gateway::start(&cluster, "gateway", &["--stale-reads", "--listen-metrics=127.0.0.1:0"]);
    let probes = gateway.probes();
    let put = r#"{"key":"YQ==","value":"dg=="}"#;
    assert_eq!(http::post(probes, "/v3/kv/put", put).expect("a response").0, 404);
    assert_eq!(gateway.post(CALL, PAY, 403)["error"], "forbidden");
    assert_eq!(gateway.get("proof?key=a", 409)["error"], "unsupported");
    gateway.post("/v3/kv/put", put, 200);
    cluster.wait_settled(1);
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    assert_eq!(
        gateway.post("/v3/maintenance/status", "{}", 200)["errors"][0],
        "etcdserver: no leader"
    );
    gateway.post("/v3/cluster/member/list", "{}", 200);
    assert_eq!(
        gateway.post("/v3/kv/range", r#"{"key":"YQ==","serializable":true}"#, 200)["count"],
        "1"
    );
    let status = |path| http::post(probes, path, "").expect("a response").0;
    assert_eq!(["/livez", "/readyz"].map(status), [200, 503]);
    gateway.logs("the gateway is not ready");
}

#[test]
fn the_log_names_what_was_written_and_a_lock_that_was_given_up_is_withdrawn() {
    let cluster = Cluster::start_with(&Setup::raft());
    let gateway = Gateway::start(&cluster, "gateway", &[]);
    gateway.process.signal(Signal::HUP);
    gateway.logs("SIGHUP changes nothing");
    let txn = json!({
        "compare": [{"key": "eA==", "target": "VERSION", "version": 7}],
        "success": [{"request_put": {"key": "eA=="}}],
        "failure": [{"request_put": {"key": "eQ=="}}],
    });
    gateway.post("/v3/kv/txn", &txn.to_string(), 200);
    gateway.logs(r#""subject":"y""#);
    gateway.post("/v3/lease/grant", r#"{"TTL":600,"ID":9}"#, 200);
    gateway.logs(r#""subject":"0000000000000009""#);

    let until_streams = |count: u8| {
        wait::until("the request and its put", || {
            let metrics = gateway.curl("/metrics", &[]);
            metrics
                .contains(&format!("conclave_gateway_streams {count}\n"))
                .then_some(())
                .ok_or(metrics)
        })
    };
    cluster.nodes.iter().for_each(|node| node.pause());
    let lock =
        gateway.stream("/v3/lock/lock", r#"{"name":"bA==","lease":9}"#, cluster.scratch("lock"));
    until_streams(2);
    drop(lock);
    until_streams(1);
    cluster.nodes.iter().for_each(|node| node.resume());
    gateway.logs("Resign");
    assert_eq!(gateway.post("/v3/kv/range", r#"{"key":"bC85"}"#, 200)["kvs"], Value::Null);
}

#[test]
fn only_allowed_names_of_the_present_authority_are_served() {
    let cluster = Cluster::start_with(&Setup::raft());
    let file = |name: &str| cluster.scratch(name).to_string_lossy().into_owned();
    let run = |program: &str, arguments: &[&str]| {
        command::run_with_input(Path::new(program), arguments, "", wait::DEADLINE)
    };
    // Each file has a key and its certificate.
    let certify = |name: &str, common_name: &str, authority: Option<&str>| {
        let (out, subject, authority) =
            (file(name), format!("/CN={common_name}"), authority.map(file));
        let mut arguments = vec![
            "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", &subject, "-keyout", &out,
            "-out", &out,
        ];
        if let Some(authority) = &authority {
            arguments.extend([
                "-CA",
                authority,
                "-addext",
                "basicConstraints=CA:FALSE",
                "-addext",
                "subjectAltName=IP:127.0.0.1",
            ]);
        }
        run("openssl", &arguments).succeeds();
    };
    certify("old", "old", None);
    certify("new", "new", None);
    for (name, common_name, authority) in [
        ("server", "gateway", "old"),
        ("shop", "shop", "old"),
        ("till", "till", "old"),
        ("renewed", "shop", "new"),
    ] {
        certify(name, common_name, Some(authority));
    }
    let (server, trusted) = (file("server"), file("trusted"));
    fs::copy(file("old"), &trusted).expect("our own files");
    let options = [
        "--listen=127.0.0.1:0",
        "--allowed-name=shop",
        "--cert-file",
        &server,
        "--key-file",
        &server,
        "--trusted-ca-file",
        &trusted,
    ];
    let gateway = Gateway::start(&cluster, "gateway", &options);
    let url =
        format!("{}/v3/kv/put", gateway.process.output().split_whitespace().last().expect("a URL"));
    let put_as = |name: &str| {
        let arguments = [
            "-so/dev/null",
            "-w%{http_code}",
            "--cacert",
            &file("old"),
            "--cert",
            &file(name),
            "-d",
            r#"{"key":"YQ=="}"#,
            &url,
        ];
        run("curl", &arguments).stdout
    };
    assert_eq!(["shop", "till", "renewed"].map(put_as), ["200", "403", "000"]);
    gateway.logs("no trusted authority has signed");

    fs::write(&trusted, "half a file").expect("our own file");
    gateway.process.signal(Signal::HUP);
    gateway.logs("the earlier certificates stay in use");
    assert_eq!(put_as("shop"), "200");
    // A change of the file is enough.
    let new = fs::read_to_string(file("new")).expect("our own file");
    let (_, certificate) = new.split_once("END PRIVATE KEY-----\n").expect("the key comes first");
    fs::write(&trusted, format!("\u{feff}{}", certificate.replace('\n', " \r\n")))
        .expect("our own file");
    gateway.logs("the certificates were read again");
    assert_eq!(["shop", "renewed"].map(put_as), ["000", "200"]);

    assert!(gateway.curl("/metrics", &[]).contains("conclave_gateway_certificate_expiry_seconds{"));
    let expired = file("expired");
    run("openssl", &["x509", "-in", &server, "-signkey", &server, "-days", "-1", "-out", &expired])
        .succeeds();
    let [certificate, key] =
        [&expired, &server].map(|it| fs::read_to_string(it).expect("our own file"));
    fs::write(&server, certificate + &key).expect("our own file");
    gateway.logs("an intermediate one, expired at");
    assert!(gateway.curl("/readyz", &[]).contains("an intermediate one, expired at"));
}

#[test]
fn a_refused_prefix_is_logged_and_a_namespace_keeps_a_program_under_it() {
    let setup = Setup { roles: vec![(0, "writer", "acme/")], ..Setup::raft() };
    let cluster = Cluster::start_with(&setup);
    // The key is "a", and "AA==" stands for all keys.
    let (put, all) = (r#"{"key":"YQ==","value":"dg=="}"#, r#"{"key":"AA==","range_end":"AA=="}"#);
    let plain = Gateway::start(&cluster, "plain", &[]);
    assert_eq!(plain.post("/v3/kv/put", put, 403)["message"], "etcdserver: permission denied");
    plain.logs(r#"a write of "a" was refused, because the gateway's key may write only under the prefix "acme/""#);

    Gateway::start(&cluster, "mistyped", &["--namespace=Acme/"]).logs(r#"is not under "acme/""#);

    cluster.conclave(1, &["put", "globex/a", "hidden"]).succeeds();
    let gateway = Gateway::start(&cluster, "gateway", &["--namespace=acme/etcd/"]);
    let watch = format!(r#"{{"create_request":{all}}}"#);
    let watch = gateway.stream("/v3/watch", &watch, cluster.scratch("watch"));
    watch.prints("created");
    gateway.post("/v3/lease/grant", r#"{"ID":7,"TTL":600}"#, 200);
    gateway.post("/v3/kv/put", r#"{"key":"YQ==","value":"dg==","lease":7}"#, 200);
    watch.prints(r#""key":"YQ==""#);
    assert_eq!(cluster.conclave(0, &["get", "acme/etcd/a"]).succeeds().stdout, "acme/etcd/a\nv\n");
    let listed = gateway.post("/v3/kv/range", all, 200);
    assert_eq!([&listed["count"], &listed["kvs"][0]["key"]], ["1", "YQ=="]);
    let lease = gateway.post("/v3/lease/timetolive", r#"{"ID":7,"keys":true}"#, 200);
    assert_eq!(lease["keys"], json!(["YQ=="]));
    let txn = json!({
        "compare": [{"key": "YQ==", "target": "VALUE", "value": "dg=="}],
        "success": [{"request_delete_range": {"key": "AA==", "range_end": "AA==", "prev_kv": true}}],
    });
    let done = gateway.post("/v3/kv/txn", &txn.to_string(), 200);
    assert_eq!(done["responses"][0]["response_delete_range"]["prev_kvs"][0]["key"], "YQ==");
}

#[test]
fn a_gateway_that_stops_finishes_its_writes_and_ends_its_streams() {
    let cluster = Cluster::start_with(&Setup { replicas: 1, ..Setup::raft() });
    let gateway = Gateway::start(&cluster, "gateway", &["--listen-metrics=127.0.0.1:0"]);
    let watch = r#"{"create_request":{"key":"YQ=="}}"#;
    let watch = gateway.stream("/v3/watch", watch, cluster.scratch("watch"));
    watch.prints("created");
    cluster.nodes[0].pause();
    // The gateway asks for the body once it serves the request.
    let mut put = UnixStream::connect(&gateway.socket).expect("the gateway listens");
    let head = "POST /v3/kv/put HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 14\r\n\r\n";
    put.write_all(head.as_bytes()).expect("the gateway reads");
    let mut lines = BufReader::new(&put).lines().map_while(Result::ok);
    assert_eq!(lines.next().as_deref(), Some("HTTP/1.1 100 Continue"));
    (&put).write_all(br#"{"key":"Yg=="}"#).expect("the gateway reads");
    gateway.process.signal(Signal::TERM);
    watch.prints("server stopped");
    let (code, reason) = http::get(gateway.probes(), "/readyz").expect("a response");
    assert_eq!((code, reason.trim()), (503, "the gateway is stopping"));
    cluster.nodes[0].resume();
    assert_eq!(lines.nth(1).as_deref(), Some("HTTP/1.1 200 OK"));
    wait::until("the gateway to end", || {
        http::get(gateway.probes(), "/livez").err().ok_or_else(String::new)
    });
}

#[test]
fn a_gateway_whose_socket_is_deleted_is_not_ready() {
    let cluster = Cluster::start_with(&Setup { replicas: 1, ..Setup::raft() });
    let gateway = Gateway::start(&cluster, "gateway", &["--listen-metrics=127.0.0.1:0"]);
    fs::remove_file(&gateway.socket).expect("our own socket");
    let (code, reason) = http::get(gateway.probes(), "/readyz").expect("a response");
    assert!(code == 503 && reason.contains("was deleted"), "{code}: {reason}");
    gateway.logs("was deleted");
}

#[test]
fn a_gateway_whose_key_is_revoked_is_not_healthy() {
    let cluster = Cluster::start();
    cluster.wait_owned();
    let gateway = Gateway::start(&cluster, "gateway", &[]);
    assert!(gateway.curl("/health", &[]).contains("true"));
    let key = ClientHome::load(cluster.client_home(0)).expect("our own home").key.public();
    cluster.owner(0, &["clients", "remove", &key.to_string()]).succeeds();
    wait::until("the gateway to notice", || {
        let health = gateway.curl("/health", &[]);
        health.contains("false").then_some(()).ok_or(health)
    });
}

fn with_bank() -> Cluster {
    let mut cluster = Cluster::start();
    for node in &mut cluster.nodes {
        node.stop();
        node.start_program(Command::new(binaries::conclave_bank_node()));
    }
    cluster.wait_ready();
    cluster.wait_owned();
    let deploy = ["propose", "deploy", "bank", "1", "--setup", r#"{"acme":100,"globex":50}"#];
    let id = cluster.owner(0, &deploy).succeeds().stdout;
    for owner in 1..4 {
        cluster.owner(owner, &["approve", id.trim()]).succeeds();
    }
    cluster
}

struct Gateway {
    process: Running,
    socket: String,
    log: PathBuf,
}

impl Gateway {
    fn start(cluster: &Cluster, name: &str, options: &[&str]) -> Self {
        let [socket, log, output] =
            ["sock", "log", "out"].map(|it| cluster.scratch(&format!("{name}.{it}")));
        let mut command = Command::new(binaries::conclave());
        command.arg("--home").arg(cluster.client_home(0));
        command
            .args(["--timeout=60s", "gateway", "--stop-on-eof", "--log-writes", "--socket"])
            .arg(&socket);
        command.args(options).stderr(File::create(&log).expect("our own directory"));
        let process = Running::start(&mut command, output);
        process.prints("\n");
        Self { process, socket: socket.to_string_lossy().into_owned(), log }
    }

    /// The address of `--listen-metrics`.
    fn probes(&self) -> SocketAddr {
        let serving = self.process.prints("metrics");
        serving.trim().rsplit("//").next().and_then(|it| it.parse().ok()).expect("an address")
    }

    fn logs(&self, text: &str) {
        wait::until(text, || {
            let log = fs::read_to_string(&self.log).expect("our own file");
            log.contains(text).then_some(()).ok_or(log)
        });
    }

    #[track_caller]
    fn get(&self, route: &str, status: u16) -> Value {
        self.ask(&format!("/conclave/v1/{route}"), &[], status)
    }

    #[track_caller]
    fn post(&self, path: &str, body: &str, status: u16) -> Value {
        self.ask(path, &["-d", body], status)
    }

    #[track_caller]
    fn ask(&self, path: &str, options: &[&str], status: u16) -> Value {
        let output = self.curl(path, &[options, &["-w", "%{http_code}"]].concat());
        let (body, code) = output.rsplit_once('\n').expect("a body and a status");
        assert_eq!(code, status.to_string(), "{path}: {body}");
        serde_json::from_str(body).expect("JSON")
    }

    #[track_caller]
    fn curl(&self, path: &str, options: &[&str]) -> String {
        command::run_with_input(
            Path::new("curl"),
            self.arguments(path, options),
            "",
            wait::DEADLINE,
        )
        .succeeds()
        .stdout
    }

    fn stream(&self, path: &str, body: &str, output: PathBuf) -> Running {
        Running::start(Command::new("curl").args(self.arguments(path, &["-N", "-d", body])), output)
    }

    fn arguments(&self, path: &str, options: &[&str]) -> Vec<String> {
        let url = format!("http://localhost{path}");
        ["-sS", "--unix-socket", &self.socket, &url]
            .iter()
            .chain(options)
            .map(ToString::to_string)
            .collect()
    }
}
