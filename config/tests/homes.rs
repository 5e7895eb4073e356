//! Files of nodes and clients, and homes whose parts do not belong together.
#![allow(clippy::unwrap_used, reason = "a test that cannot set its stage fails")]

use conclave_config::genesis::text::render;
use conclave_config::home::client_config::{ClientConfig, ClientHome};
use conclave_config::home::node_config::{LogFormat, NodeConfig, NodeHome};
use conclave_config::home::{FirstOwner, InitOptions, Owner, init};
use conclave_config::{Addresses, ConfigError, ExitCode};
use conclave_crypto::SecretKey;
use conclave_protocol::membership::{ClientEntry, Genesis, Limits, Member, Membership, Role};
use conclave_protocol::types::{Epoch, ReplicaId};
use conclave_protocol::version::ClusterVersion;
use std::path::{Path, PathBuf};
use std::time::Duration;

fn secret(seed: u8) -> SecretKey {
    SecretKey::from_seed([seed; 32])
}

fn genesis() -> Genesis {
    let member = |id: u8| Member {
        id: ReplicaId(id.into()),
        organization: "acme".to_owned(),
        key: secret(id).public(),
        address: match id {
            3 => "node3.example.org:27130".to_owned(),
            _ => format!("127.0.0.1:271{id}0"),
        },
        client_address: format!("127.0.0.1:271{id}1"),
    };
    Genesis {
        name: "trade".to_owned(),
        protocol: "pbft".to_owned(),
        limits: Limits::default(),
        organizations: vec!["acme".to_owned()],
        membership: Membership { epoch: Epoch(0), first: 0, members: (0..4).map(member).collect() },
        clients: vec![ClientEntry {
            key: secret(9).public(),
            organization: "acme".to_owned(),
            role: Role::Writer,
            prefix: Vec::new(),
        }],
    }
}

/// A directory with a genesis and one home, whose file has this text and whose key has this seed.
fn home(file: &str, text: &str, seed: u8) -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("genesis.toml"), render(&genesis())).unwrap();
    let home = directory.path().join("home");
    std::fs::create_dir(&home).unwrap();
    std::fs::write(home.join(file), text).unwrap();
    secret(seed).write_pem(home.join("key")).unwrap();
    (directory, home)
}

#[test]
fn a_short_node_file_has_defaults() {
    let config = NodeConfig::parse(Path::new("h/node.toml"), "replica = 2").unwrap();
    let expected = NodeConfig {
        replica: ReplicaId(2),
        genesis: "h/../genesis.toml".into(),
        cluster: None,
        key: "h/key".into(),
        data: "h/data".into(),
        listen_address: None,
        client_listen_address: None,
        http_address: None,
        addresses: Addresses::new(),
        log_format: LogFormat::Auto,
        log_filter: "info".to_owned(),
        block_cache_mb: 32,
        write_buffer_mb: 96,
        keep: None,
        snapshot_after_mb: 256,
        trie_cache_mb: 384,
        independent: false,
        archive: None,
        archive_interval: std::time::Duration::from_mins(10),
    };
    assert_eq!(config, expected);
}

#[test]
fn keep_hours_is_a_whole_or_decimal_number_that_is_not_negative() {
    let keep_ms = |value: &str| {
        let config =
            NodeConfig::parse(Path::new("h"), &format!("replica = 0\nkeep_hours = {value}"));
        config.map(|it| it.retention().unwrap().keep_ms).map_err(|error| error.to_string())
    };
    for (value, ms) in [("0.05", 180_000), ("1_000", 3_600_000_000), ("0", 0), ("-0.0", 0)] {
        assert_eq!(keep_ms(value), Ok(ms));
    }
    for value in ["-1", "-0.5", "nan", "inf", "1e9", "'24h'"] {
        assert!(keep_ms(value).unwrap_err().contains("a number from 0 to 1000000"), "{value}");
    }
}

#[test]
fn a_full_node_file_is_read_and_absolute_paths_stay() {
    let text = "replica = 0x1\ngenesis = \"/etc/g.toml\"\nkey = \"k\"\ndata = \"/var/d\"\n\
        listen_address = \"0.0.0.0:1\"\nclient_listen_address = \"[::]:2\"\nhttp_address = \"127.0.0.1:3\"\n\
        [log]\nformat = \"json\"\nfilter = \"debug\"\n[memory]\nblock_cache_mb = 8\nwrite_buffer_mb = 48\n";
    let config = NodeConfig::parse(Path::new("h/node.toml"), text).unwrap();
    assert_eq!(config.replica, ReplicaId(1));
    assert_eq!(config.genesis, Path::new("/etc/g.toml"));
    assert_eq!(config.key, Path::new("h/k"));
    assert_eq!(config.data, Path::new("/var/d"));
    assert_eq!(config.listen_address, Some("0.0.0.0:1".parse().unwrap()));
    assert_eq!(config.client_listen_address, Some("[::]:2".parse().unwrap()));
    assert_eq!(config.http_address, Some("127.0.0.1:3".parse().unwrap()));
    assert_eq!((config.log_format, config.log_filter.as_str()), (LogFormat::Json, "debug"));
    assert_eq!((config.block_cache_mb, config.write_buffer_mb), (8, 48));
}

#[test]
fn a_bad_node_file_is_one_error_with_file_line_and_advice() {
    let table = [
        ("", "node.toml: `replica` is missing in the file; expected a whole number from 0 to 999"),
        ("replica = 70000", "node.toml:1: `replica` is 70000; expected a whole number"),
        (
            "replica = 0\nhttp_adress = \"\"",
            "node.toml:2: unknown key \"http_adress\" in the file; did you mean `http_address`?",
        ),
        (
            "replica = 0\nhttp_address = \"localhost:80\"",
            "node.toml:2: `http_address` is \"localhost:80\"; expected an IP address and a port",
        ),
        (
            "replica = 0\nlisten_address = \"127.0.0.1:0\"",
            "node.toml:2: `listen_address` is \"127.0.0.1:0\"; expected",
        ),
        ("replica = 0\nkey = \"\"", "node.toml:2: `key` is \"\"; expected a path"),
        (
            "replica = 0\ncluster = \"12\"",
            "node.toml:2: `cluster` is \"12\": expected 64 hexadecimal digits, found 2",
        ),
        (
            "replica = 0\n[log]\nformat = \"jsn\"",
            "node.toml:3: \"jsn\" is not a valid log format; expected \"auto\", \"text\" or \"json\" (did you mean \"json\"?)",
        ),
        (
            "replica = 0\n[memory]\nblock_cache = 5",
            "node.toml:3: unknown key \"block_cache\" in [memory]; did you mean `block_cache_mb`?",
        ),
        (
            "replica = 0\n[memory]\nblock_cache_mb = 1",
            "node.toml:3: `block_cache_mb` is 1; expected a whole number from 8 to",
        ),
        ("replica = 0\nreplica = 1", "node.toml:2: duplicate key; expected TOML"),
        (
            "replica = 0\n[addresses]\nglobex = \"127.0.0.1:5\"",
            "node.toml:3: \"globex\" in [addresses] is not a valid replica id; expected an address, as 2 = ",
        ),
        (
            "replica = 0\n[addresses]\n1 = \"127.0.0.1\"",
            "node.toml:3: the address of replica 1 is \"127.0.0.1\": expected host:port",
        ),
        (
            "replica = 0\n[addresses]\n01 = \"a:5\"\n1 = \"b:5\"",
            "node.toml:4: replica 1 has two addresses; keep one",
        ),
        (
            "replica = 0\n[addresses]\n1 = 5",
            "node.toml:3: `1` is a whole number; expected an address",
        ),
    ];
    for (text, message) in table {
        assert_refused(NodeConfig::parse(Path::new("node.toml"), text).unwrap_err(), message);
    }
}

#[test]
fn a_client_file_is_read_and_its_mistakes_are_named() {
    let parse = |text: &str| ClientConfig::parse(Path::new("c/client.toml"), text);
    let config = parse("").unwrap();
    assert_eq!(config.genesis, Path::new("c/../genesis.toml"));
    assert_eq!(config.session, Path::new("c/session.json"));
    assert_eq!(config.timeout, Duration::from_secs(10));
    assert_eq!(parse("timeout_ms = 250").unwrap().timeout, Duration::from_millis(250));
    let table = [
        (
            "timeout = 5",
            "client.toml:1: unknown key \"timeout\" in the file; did you mean `timeout_ms`?",
        ),
        ("timeout_ms = 0", "client.toml:1: `timeout_ms` is 0; expected a whole number from 1 to"),
        ("key = 1", "client.toml:1: `key` is a whole number; expected a path"),
    ];
    for (text, message) in table {
        assert_refused(parse(text).unwrap_err(), message);
    }
}

#[test]
fn a_home_whose_parts_belong_together_loads() {
    let pinned = format!("replica = 1\ncluster = \"{}\"", genesis().cluster());
    let (_directory, path) = home("node.toml", &pinned, 1);
    let node = NodeHome::load(&path).unwrap();
    assert_eq!(node.cluster, genesis().cluster());
    assert_eq!(node.member.id, ReplicaId(1));
    assert_eq!(node.listen_address, "127.0.0.1:27110".parse().unwrap());
    assert_eq!(node.client_listen_address, "127.0.0.1:27111".parse().unwrap());

    let moved = "replica = 3\n[addresses]\n1 = \"Node1.example.org:5\"";
    let (_directory, path) = home("node.toml", moved, 3);
    let node = NodeHome::load(&path).unwrap();
    assert_eq!(node.listen_address, "[::]:27130".parse().unwrap(), "the genesis has a DNS name");
    assert_eq!(node.config.addresses[&ReplicaId(1)].as_str(), "node1.example.org:5");

    let (_directory, path) = home("client.toml", "[addresses]\n0 = \"[::1]:7\"", 9);
    let client = ClientHome::load(&path).unwrap();
    assert_eq!(client.config.addresses[&ReplicaId(0)].as_str(), "[::1]:7");
    assert_eq!(client.entry.unwrap().role, Role::Writer);
    let (_directory, path) = home("client.toml", "", 10);
    assert_eq!(ClientHome::load(&path).unwrap().entry, None);
}

#[test]
fn a_home_whose_parts_do_not_belong_together_is_refused() {
    let other = format!("replica = 1\ncluster = \"{}\"", "00".repeat(32));
    let table = [
        (other.as_str(), 1, "get the same genesis as the other members have"),
        ("replica = 4", 1, "has replicas 0 to 3; correct one of them"),
        ("replica = 1", 2, "that of replica 2; "),
        ("replica = 1", 50, "in no replica's entry; "),
        (
            "replica = 1\n[addresses]\n4 = \"127.0.0.1:5\"",
            1,
            "[addresses] names replica 4, but the genesis has replicas 0 to 3",
        ),
    ];
    for (text, seed, message) in table {
        let (_directory, path) = home("node.toml", text, seed);
        assert_refused(NodeHome::load(&path).unwrap_err(), message);
    }
    let (_directory, path) = home("client.toml", "", 2);
    assert_refused(
        ClientHome::load(&path).unwrap_err(),
        "this is the key of replica 2; a client needs a key of its own",
    );
    let pinned = format!("cluster = \"{}\"", "00".repeat(32));
    let (_directory, path) = home("client.toml", &pinned, 9);
    assert_refused(ClientHome::load(&path).unwrap_err(), "this is the genesis of cluster");
}

#[test]
fn a_replicas_home_is_refused_as_a_clients_and_a_clients_as_a_replicas() {
    let (_directory, path) = home("node.toml", "replica = 1", 1);
    assert_refused(ClientHome::load(&path).unwrap_err(), "give the home of a client");
    let (_directory, path) = home("client.toml", "", 9);
    assert_refused(NodeHome::load(&path).unwrap_err(), "give the home of a replica");
}

#[test]
fn a_key_file_that_others_can_read_or_that_is_no_key_is_refused() {
    use std::os::unix::fs::PermissionsExt as _;
    let (_directory, path) = home("node.toml", "replica = 1", 1);
    let key = path.join("key");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
    assert_refused(NodeHome::load(&path).unwrap_err(), "run: chmod 600");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
    std::fs::write(&key, "hello").unwrap();
    assert_refused(NodeHome::load(&path).unwrap_err(), "holds no Ed25519 private key");
    std::fs::remove_file(&key).unwrap();
    assert_eq!(NodeHome::load(&path).unwrap_err().exit_code(), ExitCode::Io);
}

fn assert_refused(error: ConfigError, message: &str) {
    let shown = error.to_string();
    assert!(shown.contains(message), "expected {message:?} in: {shown}");
    assert_eq!(error.exit_code(), ExitCode::InvalidInput, "{shown}");
}

#[test]
fn a_home_is_made_on_a_new_file_system_and_keeps_the_link_to_its_key() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    std::fs::write(path("genesis.toml"), render(&genesis())).unwrap();
    for name in ["home/lost+found", "home/.snapshot", "home/#recycle"] {
        std::fs::create_dir_all(path(name)).unwrap();
    }
    std::fs::create_dir(path("secrets-1")).unwrap();
    secret(9).write_pem(path("secrets-1/key")).unwrap();
    std::os::unix::fs::symlink("secrets-1", path("secrets")).unwrap();
    let options = InitOptions {
        genesis: path("genesis.toml"),
        key: path("secrets/key"),
        home: path("home"),
        http_address: None,
        version: ClusterVersion::NEWEST,
        owner: FirstOwner::Kept,
    };
    let owner = init(&options, |_| Ok::<(), ConfigError>(())).unwrap();
    assert_eq!(owner, Owner::Client { organization: "acme".to_owned() });
    let config = ClientConfig::load(path("home")).unwrap();
    assert_eq!(config.key, path("secrets/key"));
    let again = init(&options, |_| Ok::<(), ConfigError>(())).unwrap_err();
    assert_refused(again, "client.toml is already there");
}

/// Makes the home of replica 1, whose journal is this text.
fn init_node(directory: &Path, journal: Option<&str>) -> Result<Owner, ConfigError> {
    let options = InitOptions {
        genesis: directory.join("genesis.toml"),
        key: directory.join("key"),
        home: directory.join("home"),
        http_address: None,
        version: ClusterVersion::NEWEST,
        owner: FirstOwner::Made,
    };
    init(&options, |new| {
        assert_eq!(std::fs::read_dir(new.data).unwrap().count(), 0, "a new journal begins empty");
        std::fs::write(new.data.join("journal"), journal.unwrap_or("half")).unwrap();
        assert!(journal.is_some(), "the crash of this test");
        Ok(())
    })
}

#[test]
fn a_home_that_a_crash_left_half_made_is_made_again_and_one_that_was_whole_never_is() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    std::fs::write(path.join("genesis.toml"), render(&genesis())).unwrap();
    secret(1).write_pem(path.join("key")).unwrap();
    assert!(std::panic::catch_unwind(|| init_node(path, None)).is_err());
    assert!(path.join("home/data/journal").exists() && NodeHome::load(path.join("home")).is_err());
    init_node(path, Some("whole")).unwrap();
    assert_eq!(NodeHome::load(path.join("home")).unwrap().member.id, ReplicaId(1));
    // A replica may have voted with this journal, even if its `node.toml` is gone.
    std::fs::remove_file(path.join("home/node.toml")).unwrap();
    assert_refused(init_node(path, Some("new")).unwrap_err(), "data is already there");
    assert_eq!(std::fs::read_to_string(path.join("home/data/journal")).unwrap(), "whole");
}
