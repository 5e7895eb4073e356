//! Keys in an `ssh-agent` that each test starts for itself.

use super::{INIT, User};
use conclave_client::Client;
use conclave_config::client_key::{self, KeyAccess};
use conclave_config::genesis::join_file;
use conclave_config::home::client_config::ClientHome;
use conclave_tests::{Cluster, Running, Setup, http, wait};
use rustix::process::Signal;
use std::time::Duration;
use tokio::runtime::Runtime;

#[test]
fn homes_with_keys_in_the_agent_serve_every_use() {
    let (user, _agent) = with_agent(Cluster::start());
    move_to_agent(&user, "$OWNER", "owner.key");
    user.uses_both_homes("conclave");
    // This value is larger than any message that the agent signs.
    user.run("head -c 500000 /dev/zero | conclave put large --receipt receipt").succeeds();
    user.run("conclave receipt verify receipt --genesis $GENESIS").succeeds();
    user.is_refused("conclave passphrase", 3, "is in ssh-agent");
}

#[test]
fn init_names_the_fault_of_an_agent_or_key_and_makes_nothing() {
    let user = User::new(Cluster::generate(&Setup::default()));
    user.run("for type in ed25519 ecdsa rsa; do ssh-keygen -t $type -N '' -f $type; done")
        .succeeds();
    for file in ["ecdsa", "ecdsa.pub", "rsa", "rsa.pub"] {
        user.is_refused(&format!("{INIT} --home new --key {file}"), 3, "not ssh-ed25519");
    }
    user.is_refused(&format!("cat *.pub > all; {INIT} --home new --key all"), 3, "several lines");
    let init = &format!("{INIT} --home new --key ed25519.pub");
    user.is_refused(&format!("unset SSH_AUTH_SOCK; {init}"), 6, "SSH_AUTH_SOCK is not set");
    user.is_refused(init, 6, "cannot be reached");
    let agent = start_agent(&user);
    user.is_refused(&format!("ssh-add -q rsa; {init}"), 6, "does not have this key");
    // The agent asks `askpass` for a confirmation, which does not say yes.
    user.is_refused(&format!("ssh-add -qc ed25519; {init}"), 6, "refuses to sign");
    agent.signal(Signal::STOP);
    user.is_refused(init, 6, "did not reply");
    drop(agent);
    let agent = start_agent(&user);
    // Now the agent dies while it has the request.
    user.run("echo 'kill -9 $PPID' >> askpass; ssh-add -c ed25519").succeeds();
    user.is_refused(init, 6, "closed the connection");
    drop(agent);
    assert!(!user.cluster.scratch("new").exists());

    let _agent = start_agent(&user);
    user.run(&format!("ssh-add ed25519; {init} --owner; cmp ed25519.pub new/key")).succeeds();
    join_file::load_owner(user.cluster.scratch("new/client.join")).unwrap();
}

#[test]
fn a_join_file_takes_an_owner_with_a_passphrase_and_a_client_in_the_agent() {
    let user = User::new(Cluster::generate(&Setup::default()));
    user.run(
        "ssh-keygen -t ed25519 -N '' -f shop
        conclave-node join-file --make-key --key eve/key --organization eve --id 4 --host eve.example > eve.join",
    )
    .succeeds();
    let complete = "CONCLAVE_PASSPHRASE_FILE=right conclave join-file eve.join --prefix eve/";
    let protected = &format!("{complete} --passphrase --client-key shop.pub");
    user.is_refused(protected, 6, "cannot be reached");
    assert!(!user.cluster.scratch("owner").exists());

    let _agent = start_agent(&user);
    let keys = user.run(&format!("ssh-add shop; {protected}")).succeeds().stdout;
    user.run("cmp shop.pub client/key; grep OPENSSH owner/key").succeeds();
    assert_eq!(user.run(protected).succeeds().stdout, keys);
    user.is_refused(&complete.replace("right", "hunter2"), 3, "names no file");
    user.is_refused(&complete.replace("right", "other"), 3, "passphrase");
    user.is_refused(&format!("{complete} --owner-key shop.pub"), 3, "never overwritten");
    user.is_refused(&format!("{protected} --owner-home eve"), 3, "made without a passphrase");
}

#[test]
fn a_client_sends_nothing_while_its_agent_fails_and_continues_afterwards() {
    let (user, agent) = with_agent(Cluster::start());
    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();
    let client = Client::connect(home(&user)).unwrap().with_timeout(wait::DEADLINE);
    let put = || runtime.block_on(client.put(b"k", b"v")).map(|(version, _)| version);
    let fails = |cause: &str| {
        let both = async { tokio::join!(client.put(b"k", b"a"), client.put(b"k", b"b")) };
        for result in <[_; 2]>::from(runtime.block_on(both)) {
            let error = result.unwrap_err();
            assert!(error.to_string().contains(cause) && !error.is_unknown(), "{error}");
        }
    };
    // A quorum read connects and opens no session, so the first failure is that of the opening.
    runtime.block_on(client.clone().with_quorum_reads(true).get(b"k")).unwrap();
    user.run("ssh-add -D").succeeds();
    fails("does not have this key");
    user.run("ssh-add client.key").succeeds();
    assert_eq!(put().unwrap(), 1);

    drop(agent);
    fails("cannot be reached");
    let agent = start_agent(&user);
    user.run("ssh-add client.key").succeeds();
    assert_eq!(put().unwrap(), 2);

    // Four requests that were never signed must not count as overdue, or the next would wait for their answers.
    user.run("ssh-add -D").succeeds();
    let impatient = client.clone().with_timeout(std::time::Duration::from_millis(1));
    for _ in 0..4 {
        runtime.block_on(impatient.put(b"k", b"v")).unwrap_err();
    }
    user.run("ssh-add client.key").succeeds();
    agent.signal(Signal::STOP);
    fails("did not reply");
    agent.signal(Signal::CONT);
    assert_eq!(wait::until("a signature", || put().map_err(|error| error.to_string())), 3);
}

#[test]
fn a_handshake_that_the_agent_does_not_sign_is_explained_and_repeated() {
    let (user, _agent) = with_agent(Cluster::start_with(&Setup::raft()));
    let (runtime, home) = (Runtime::new().unwrap(), home(&user));
    let _entered = runtime.enter();
    user.run("ssh-add -D").succeeds();
    let client = Client::connect(home).unwrap().with_timeout(Duration::from_millis(500));
    wait::until("the cause", || {
        let error = runtime.block_on(client.get(b"k")).unwrap_err().to_string();
        if error.contains("does not have this key") { Ok(()) } else { Err(error) }
    });
    user.run("ssh-add client.key").succeeds();
    runtime.block_on(client.with_timeout(wait::DEADLINE).put(b"k", b"v")).unwrap();
}

#[test]
fn the_holder_of_a_lock_ends_its_job_when_the_agent_dies() {
    let (user, agent) = with_agent(Cluster::start());
    let line = "conclave lock crane --ttl 15s -- sh -c 'echo $$; exec sleep 600' 2> said";
    let mut holder = user.start("holder", line);
    drop(agent);
    assert_ne!(holder.ends(), Some(0));
    user.run("cat said >&2").says(&["ssh-agent", "cannot be reached"]);
    user.run(&format!("test ! -e /proc/{}", holder.output())).succeeds();
}

#[test]
fn a_gateway_is_not_ready_while_its_own_keys_fail_and_recovers_without_requests() {
    let (user, _agent) = with_agent(Cluster::start());
    let gateway =
        user.start("gateway", "conclave gateway --listen 127.0.0.1:0 --timeout 60s 2>log");
    let address = gateway.output().trim().rsplit_once("http://").unwrap().1.parse().unwrap();
    let put = |body: &str| {
        user.run(&format!("curl -sf --noproxy '*' -d '{body}' {address}/v3/kv/put")).code == 0
    };
    let says = |words: &str| {
        wait::until(words, || {
            let (_, reason) = http::get(address, "/readyz")?;
            if reason.contains(words) { Ok(()) } else { Err(reason) }
        })
    };
    assert!(put(r#"{"key":"YQ=="}"#) && !put(r#"{"key":"YQ==","lease":7}"#));
    says("ok\n");
    user.run("ssh-add -D").succeeds();
    assert!(!put(r#"{"key":"YQ=="}"#));
    says("does not have this key");
    user.run("grep 'is not ready' log; ssh-add client.key").succeeds();
    says("ok\n");
    user.run("echo damaged >$CONCLAVE_HOME/encryption-key.1").succeeds();
    says("encryption-key.1");
    user.run("rm $CONCLAVE_HOME/encryption-key.1").succeeds();
    says("ok\n");
}

/// Starts an agent that has the key of the cluster's first client.
fn with_agent(cluster: Cluster) -> (User, Running) {
    let user = User::new(cluster);
    let agent = start_agent(&user);
    move_to_agent(&user, "$CONCLAVE_HOME", "client.key");
    (user, agent)
}

fn start_agent(user: &User) -> Running {
    user.run("command -v ssh-agent; rm -f agent.sock").succeeds();
    user.start("agent", "ssh-agent -D -a $SSH_AUTH_SOCK")
}

/// Takes the steps of `docs/operate/keys.md`.
fn move_to_agent(user: &User, home: &str, file: &str) {
    user.run(&format!(
        "conclave passphrase --home {home} --new-from right
         mv {home}/key {file}
         ssh-keygen -y -f {file} > {home}/key
         ssh-add {file}"
    ))
    .succeeds();
}

fn home(user: &User) -> ClientHome {
    let access = KeyAccess { agent: Some(user.cluster.scratch("agent.sock")), passphrase: None };
    ClientHome::load_with(user.cluster.client_home(0), |key| client_key::read(key, &access))
        .expect("the agent has the key")
}
