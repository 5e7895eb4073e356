//! Key files with a passphrase.

use super::{INIT, User};
use conclave_config::client_key::{self, KeyAccess, KeySource, Passphrase};
use conclave_tests::{Cluster, Setup};

const RIGHT: &str = "env CONCLAVE_PASSPHRASE_FILE=right";
const OTHER: &str = "env CONCLAVE_PASSPHRASE_FILE=other";

#[test]
fn homes_with_a_passphrase_serve_every_use_and_ask_once() {
    let user = User::new(Cluster::start());
    user.run("conclave passphrase --new-from right").succeeds();
    user.run("conclave passphrase --new-from right --home $OWNER").succeeds();
    user.uses_both_homes(&format!("{RIGHT} conclave"));
    // This command reads its home twice.
    let shown =
        user.types("conclave proposals --home $OWNER", "correct horse ü\n").succeeds().stdout;
    assert_eq!(shown.matches("Passphrase for").count(), 1, "{shown}");
}

#[test]
fn a_passphrase_is_added_changed_and_removed_and_mistakes_change_nothing() {
    let user = User::new(Cluster::generate(&Setup::default()));
    let (plain, show) = (user.key(), "conclave-node show-key $CONCLAVE_HOME/key");
    let public = user.run(show).succeeds().stdout;
    user.run("mv $CONCLAVE_HOME/key linked; ln -s $PWD/linked $CONCLAVE_HOME/key").succeeds();
    user.is_refused("conclave passphrase", 3, "--new-from");
    user.is_refused("conclave passphrase --new-from /dev/null", 3, "is empty");
    user.is_refused("conclave passphrase --new-from /dev/zero", 3, "longer than");
    user.is_refused("conclave passphrase --new-from absent", 6, "cannot read absent");
    assert!(user.types("conclave passphrase", "one\ntwo\n").exits(3).stdout.contains("differ"));
    assert_eq!(user.key(), plain);

    user.types("conclave passphrase", "battery\nbattery\n").succeeds();
    user.run(&format!("{OTHER} conclave passphrase --new-from right; grep OPENSSH linked"))
        .succeeds();
    let encrypted = user.key();
    assert_eq!(user.run(show).stdout, public);
    user.is_refused("conclave put k v", 3, "no terminal");
    user.is_refused(&format!("{OTHER} conclave put k v"), 3, "passphrase is wrong");
    user.is_refused(&format!("{OTHER} conclave passphrase --remove"), 3, "passphrase is wrong");
    assert_eq!(user.key(), encrypted);
    user.run(&format!("{RIGHT} conclave passphrase --remove")).succeeds();
    assert_eq!(user.key(), plain);
}

#[test]
fn init_never_writes_an_encrypted_key_in_the_plain() {
    let user = User::new(Cluster::generate(&Setup::default()));
    user.run("ssh-keygen -t ed25519 -N battery -f id").succeeds();
    user.is_refused(&format!("{INIT} --home new --passphrase"), 3, "no terminal");
    user.is_refused(&format!("{RIGHT} {INIT} --home new --key id"), 3, "passphrase is wrong");
    user.is_refused(&format!("head -3 id > cut; {INIT} --home new --key cut"), 3, "not a valid");
    user.is_refused(&format!("install -m 644 id open; {INIT} --home new --key open"), 3, "chmod");
    assert!(!user.cluster.scratch("new").exists());
    user.run(&format!("{OTHER} {INIT} --home copy --key id; cmp id copy/key")).succeeds();
    user.run(&format!("{OTHER} {INIT} --home new --passphrase --owner")).succeeds();
    user.is_refused("conclave get k --home new", 3, "no terminal");
    user.run("ssh-keygen -y -P battery -f new/key").succeeds();
}

#[test]
fn a_replicas_key_stays_a_plain_file() {
    let user = User::new(Cluster::generate(&Setup::default()));
    let cause = "a replica's key has to be a plain file";
    user.is_refused("conclave passphrase --home $NODE --new-from right", 3, cause);
    user.run("ssh-keygen -t ed25519 -N battery -f id").succeeds();
    for file in ["id", "id.pub"] {
        user.is_refused(
            &format!("cp {file} $NODE/key; conclave-node start --home $NODE"),
            3,
            cause,
        );
    }
}

#[test]
fn a_program_makes_a_key_without_a_genesis_and_never_overwrites_it() {
    let scratch = tempfile::tempdir().unwrap();
    let directory = scratch.path().join("owner");
    let key = client_key::create(&directory, KeySource::New).unwrap();
    let other = client_key::create(scratch.path(), KeySource::New).unwrap();
    let file = directory.join("key");
    assert!(client_key::create(&directory, KeySource::New).is_err());
    assert!(client_key::set_passphrase(&file, &other, None).is_err());
    assert_eq!(client_key::open(&directory).unwrap().public(), key.public());
    let access = KeyAccess { passphrase: Passphrase::new("battery"), agent: None };
    client_key::set_passphrase(&file, &key, access.passphrase.as_ref()).unwrap();
    assert_eq!(client_key::read(&file, &access).unwrap().public(), key.public());
}
