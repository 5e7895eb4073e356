//! The files with which keys join a cluster, and by which a home follows its changes.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use conclave_config::genesis::assemble::{AssembleOptions, assemble, fingerprint};
use conclave_config::genesis::text::render;
use conclave_config::genesis::{self, join_file};
use conclave_config::home::client_config::ClientHome;
use conclave_config::home::consent_file::ConsentFile;
use conclave_config::home::members_file::MembersFile;
use conclave_config::home::node_config::NodeHome;
use conclave_config::home::owner_file::OwnerFile;
use conclave_config::home::{self, FirstOwner, InitOptions, JoinOptions, NewReplica, replica_keys};
use conclave_config::testnet::{Testnet, TestnetOptions, testnet};
use conclave_config::{ConfigError, ExitCode};
use conclave_crypto::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::join::{Join, Seat};
use conclave_protocol::membership::{Limits, Member, membership_change_digest};
use conclave_protocol::message::{BlockHeader, Checkpoint, CheckpointCertificate, CheckpointVote};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use conclave_protocol::version::{ClusterVersion, LeftBehind};
use conclave_protocol::wire;
use std::fs;
use std::path::{Path, PathBuf};

fn no_journal(_: &NewReplica<'_>) -> Result<(), ConfigError> {
    Ok(())
}

fn net(directory: &Path) -> Testnet {
    testnet(&TestnetOptions::new(directory.join("net")), no_journal).unwrap()
}

fn seat(id: u16, port: u16) -> Seat {
    let address = |port| format!("127.0.0.1:{port}");
    Seat { id: ReplicaId(id), address: address(port), client_address: address(port + 1) }
}

fn join_options(net: &Testnet, id: u16) -> JoinOptions {
    JoinOptions {
        genesis: net.genesis_path.clone(),
        members: None,
        organization: "eve".to_owned(),
        seat: seat(id, 5000),
        home: net.genesis_path.with_file_name("joiner"),
        http_address: None,
        owner: Some(FirstOwner::Kept),
    }
}

/// A value whose fields are all zero.
fn zeroed<T: serde::de::DeserializeOwned>() -> T {
    (0..1024).find_map(|bytes| wire::decode(&vec![0; bytes], bytes).ok()).unwrap()
}

/// The members file after the first three replicas have certified this change.
fn changed_to(net: &Testnet, members: Vec<Member>) -> MembersFile {
    let (cluster, height) = (net.cluster, Sequence(5));
    let membership = membership_change_digest(&net.genesis.membership.digest(), &members);
    let header = BlockHeader { cluster, height, membership, next_epoch: Epoch(1), ..zeroed() };
    let checkpoint = Checkpoint { height, header: header.hash(), ..zeroed() };
    let sign = |home: &PathBuf| {
        let home = NodeHome::load(home).unwrap();
        let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: home.member.id };
        (home.member.id, Signed::sign(vote, &home.key, &cluster).signature)
    };
    let signatures = net.nodes[..3].iter().map(sign).collect();
    let certificate = CheckpointCertificate { checkpoint, signatures };
    MembersFile { links: vec![EpochLink { header, certificate, members }], learners: Vec::new() }
}

fn assert_refused(error: &ConfigError, message: &str) {
    assert!(error.to_string().contains(message), "{error}");
    assert_eq!(error.exit_code(), ExitCode::InvalidInput);
}

#[test]
fn a_join_file_with_any_byte_of_a_line_altered_added_or_removed_is_refused() {
    let join = join_file::sign(&SecretKey::from_seed([1; 32]), "eve", Some(seat(4, 5000))).unwrap();
    let (path, text) = (Path::new("eve.join"), join_file::render(&join));
    assert_eq!(join_file::parse(path, &text).unwrap(), join);
    for at in 0..text.len() - 1 {
        let other = char::from(text.as_bytes()[at] ^ 1).to_string();
        let is_at_an_end = at == 0 || text.as_bytes()[at - 1..=at].contains(&b'\n');
        let added = if is_at_an_end { "#" } else { " " };
        for (range, new) in [(at..at + 1, other.as_str()), (at..at + 1, ""), (at..at, added)] {
            let mut altered = text.clone();
            altered.replace_range(range, new);
            assert_refused(&join_file::parse(path, &altered).unwrap_err(), "as its key signed it");
        }
    }
}

#[test]
fn a_join_file_survives_mail_and_editors() {
    let join = join_file::sign(&SecretKey::from_seed([1; 32]), "eve", Some(seat(4, 5000))).unwrap();
    let (path, text) = (Path::new("eve.join"), join_file::render(&join));
    let ends = ["\r\n", "\r", "\n\n", " \n", "\n    "].map(|end| text.replace('\n', end));
    for sent in ends.into_iter().chain([format!("\u{feff}{text}"), text.trim_end().to_owned()]) {
        assert_eq!(join_file::parse(path, &sent).unwrap(), join, "{sent:?}");
    }
    let commented = format!("{text}# checked by the notary\n");
    assert_refused(&join_file::parse(path, &commented).unwrap_err(), "as its key signed it");
}

#[test]
fn a_testnet_has_consents_and_owners_unless_it_stays_at_version_1() {
    let directory = tempfile::tempdir().unwrap();
    let node = &net(directory.path()).nodes[1];
    let consent = ConsentFile::of_home(node).unwrap().unwrap();
    assert_eq!(consent.leaves_behind, LeftBehind::Anybody);
    let named = OwnerFile::of_home(node).unwrap().unwrap().owner.value;
    assert_eq!(named.key, ClientHome::load(node.join("owner")).unwrap().key.public());
    assert_eq!(named.organization, "globex");

    let options = TestnetOptions {
        version: ClusterVersion::FIRST,
        ..TestnetOptions::new(directory.path().join("old"))
    };
    let node = &testnet(&options, no_journal).unwrap().nodes[1];
    assert_eq!(ConsentFile::of_home(node).unwrap(), None);
    assert_eq!(OwnerFile::of_home(node).unwrap(), None);
}

#[test]
fn a_home_that_is_made_again_keeps_its_consent_and_its_owner_even_if_that_fails() {
    let directory = tempfile::tempdir().unwrap();
    let net = net(directory.path());
    let home = net.nodes[1].clone();
    let read = || {
        let key = ClientHome::load(home.join("owner")).unwrap().key.public();
        (ConsentFile::of_home(&home).unwrap(), OwnerFile::of_home(&home).unwrap(), key)
    };
    let before = read();
    fs::remove_dir(home.join("data")).unwrap();
    fs::remove_file(home.join("node.toml")).unwrap();
    let (genesis, key) = (net.genesis_path, home.join("key"));
    let options = InitOptions {
        genesis,
        key,
        home: home.clone(),
        http_address: None,
        version: ClusterVersion::NEWEST,
        owner: FirstOwner::Kept,
    };
    home::init(&options, |_| Err(ConfigError::Option("the disk is full".to_owned()))).unwrap_err();
    home::init(&options, no_journal).unwrap();
    assert_eq!(read(), before);
}

#[test]
fn a_consent_only_ever_goes_further() {
    let directory = tempfile::tempdir().unwrap();
    let named = |ids: &[u16]| LeftBehind::Named(ids.iter().copied().map(ReplicaId).collect());
    let give = |version, ids: &[u16]| {
        ConsentFile { version: ClusterVersion(version), leaves_behind: named(ids) }.give(&directory)
    };
    for (given, kept) in [(&[][..], &[][..]), (&[3], &[3]), (&[], &[3]), (&[1], &[1, 3])] {
        give(2, given).unwrap();
        assert_eq!(ConsentFile::of_home(&directory).unwrap().unwrap().leaves_behind, named(kept));
    }
    assert_refused(&give(99, &[]).unwrap_err(), "cannot switch a cluster to version 99");
}

#[test]
fn each_owner_that_a_home_names_has_a_higher_number_and_the_replicas_organization() {
    let directory = tempfile::tempdir().unwrap();
    let net = net(directory.path());
    let (home, member) = (&net.nodes[0], &net.genesis.membership.members[0]);
    let owner = |name| join_file::sign(&SecretKey::generate(), name, None).unwrap();
    let second = OwnerFile::name(home, member, owner("acme")).unwrap();
    let third = OwnerFile::name(home, member, owner("acme")).unwrap();
    assert!(1 < second.number && second.number < third.number);
    assert_refused(&OwnerFile::name(home, member, owner("eve")).unwrap_err(), "is of eve");
    assert_eq!(OwnerFile::of_home(home).unwrap(), Some(third));
}

#[test]
fn a_joiner_loads_with_a_new_key_and_its_owners_home_can_be_moved() {
    let directory = tempfile::tempdir().unwrap();
    let net = net(directory.path());
    assert_refused(
        &home::join(&join_options(&net, 3), no_journal).unwrap_err(),
        "ids never return",
    );
    let options = join_options(&net, 4);
    let full = |_: &NewReplica<'_>| Err(ConfigError::Option("the disk is full".to_owned()));
    assert_refused(&home::join(&options, no_journal).unwrap_err(), "--make-owner");
    let options = JoinOptions { owner: Some(FirstOwner::Made), ..options };
    home::join(&options, full).unwrap_err();
    let join = home::join(&options, no_journal).unwrap();
    assert_eq!(Some(NodeHome::load(&options.home).unwrap().member), join.value.member());
    assert_refused(&home::join(&options, no_journal).unwrap_err(), "is already there");

    let moved = directory.path().join("laptop");
    fs::rename(options.home.join("owner"), &moved).unwrap();
    fs::remove_dir_all(directory.path().join("net")).unwrap();
    assert_eq!(ClientHome::load(&moved).unwrap().cluster, net.cluster);
}

#[test]
fn a_members_file_counts_only_if_it_follows_from_the_genesis_and_is_not_older() {
    let directory = tempfile::tempdir().unwrap();
    let net = net(directory.path());
    let mut members = net.genesis.membership.members.clone();
    members[3].address = "127.0.0.1:5000".to_owned();
    let (file, home) = (changed_to(&net, members.clone()), &net.clients[0]);
    assert!(file.store(home, &net.genesis).unwrap());
    assert!(!MembersFile::default().store(home, &net.genesis).unwrap());
    assert_eq!(MembersFile::of_home(home, &net.genesis).unwrap().voters(&net.genesis), members);

    let (path, mut forged) = (directory.path().join("members"), file.clone());
    forged.links[0].members[3].key = SecretKey::generate().public();
    forged.save(&path, net.cluster).unwrap();
    assert_refused(&MembersFile::load(&path, &net.genesis).unwrap_err(), "do not follow");
    forged.links.insert(0, file.links[0].clone());
    forged.save(&path, net.cluster).unwrap();
    assert_eq!(MembersFile::load(&path, &net.genesis).unwrap(), file);
    file.save(&path, conclave_crypto::Digest::ZERO).unwrap();
    assert_refused(&MembersFile::load(&path, &net.genesis).unwrap_err(), "another cluster");
}

#[test]
fn a_client_checks_the_signatures_of_each_new_members_file_and_only_once() {
    let directory = tempfile::tempdir().unwrap();
    let net = net(directory.path());
    let (home, mut members) = (&net.clients[0], net.genesis.membership.members.clone());
    let (path, note) = (home.join("members.json"), home.join("members.verified"));
    let read = || MembersFile::of_client(home, &net.genesis);
    assert!(read().unwrap().is_none());

    members[3].key = SecretKey::generate().public();
    let file = changed_to(&net, members);
    file.save(&path, net.cluster).unwrap();
    for _ in 0..2 {
        let (read, chain) = read().unwrap().unwrap();
        assert_eq!(read, file);
        assert_eq!(chain.members(), file.chain(&net.genesis).unwrap().members());
    }

    let mut forged = file.clone();
    forged.links[0].certificate.signatures[0].1 = file.links[0].certificate.signatures[1].1;
    forged.save(&path, net.cluster).unwrap();
    for _ in 0..2 {
        assert_refused(&read().unwrap_err(), "does not verify");
    }
    let content = conclave_crypto::digest::digest("members-file", &[&fs::read(&path).unwrap()]);
    fs::write(note, format!("{content}\n")).unwrap();
    assert_eq!(read().unwrap().unwrap().0, forged, "the signatures were checked again");
    assert_refused(&MembersFile::load(&path, &net.genesis).unwrap_err(), "does not verify");
}

#[test]
fn a_home_keeps_both_keys_until_its_rotation_ends() {
    let directory = tempfile::tempdir().unwrap();
    let net = net(directory.path());
    let (home, mut members) = (&net.nodes[3], net.genesis.membership.members.clone());
    let key = || NodeHome::load(home).unwrap().key.public();
    let next = SecretKey::generate();
    next.write_pem(home.join(replica_keys::NEXT_KEY_NAME)).unwrap();
    assert!(!replica_keys::finish_rotation(home, &members[3]).unwrap());
    assert_eq!(key(), members[3].key);

    members[3].key = next.public();
    changed_to(&net, members.clone()).store(home, &net.genesis).unwrap();
    assert_eq!(key(), next.public());
    let thief = Join::try_sign_for_owner(&SecretKey::generate(), &members[3].organization)
        .expect("the key is not external");
    assert!(OwnerFile::name(home, &members[3], thief).unwrap().number > 1);
    assert!(replica_keys::finish_rotation(home, &members[3]).unwrap());
    let number = OwnerFile::of_home(home).unwrap().unwrap().number;
    assert_eq!(number, 1, "the new key would send the thief's notice again");
    fs::remove_file(home.join("members.json")).unwrap();
    assert_eq!(key(), next.public());
    assert!(replica_keys::next_key(home).unwrap().is_none());
}

#[test]
fn the_join_file_of_an_owner_is_refused_for_any_other_use_and_cannot_be_edited_into_one() {
    let directory = tempfile::tempdir().unwrap();
    let (path, join) = (
        directory.path().join("join"),
        Join::try_sign_for_owner(&SecretKey::generate(), "eve").expect("the key is not external"),
    );
    join_file::save(&path, &join).unwrap();
    assert_eq!(join_file::load_owner(&path).unwrap(), join);
    assert_refused(&join_file::load(&path).unwrap_err(), "can only become an owner");
    let edited = join_file::render(&join).replace("role = \"owner\"\n", "");
    assert_refused(&join_file::parse(&path, &edited).unwrap_err(), "not a join file");
}

#[test]
fn founders_assemble_the_same_genesis_from_their_files_in_any_order() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, seat| {
        let (key, path) = (SecretKey::generate(), directory.path().join(name));
        key.write_pem(path.with_extension("key")).unwrap();
        join_file::save(&path, &join_file::sign(&key, name, seat).unwrap()).unwrap();
        path
    };
    let names = ["d", "b", "a", "c"].into_iter().zip([10, 20, 30, 40]);
    let mut files: Vec<_> = names.map(|(name, port)| file(name, Some(seat(0, port)))).collect();
    let of = |files: &[PathBuf]| {
        let (name, files) = ("trade".to_owned(), files.to_vec());
        assemble(&AssembleOptions {
            name,
            protocol: EngineKind::Pbft.into(),
            limits: Limits::default(),
            files,
        })
        .map(|founding| founding.genesis)
    };
    let first = of(&files).unwrap();
    files.reverse();
    assert_eq!(of(&files).unwrap(), first);
    assert!(
        first.cluster().to_string().starts_with(&fingerprint(&first.cluster()).replace(' ', ""))
    );

    let path = |name| directory.path().join(name);
    fs::write(path("genesis.toml"), render(&first)).unwrap();
    assert_eq!(genesis::load(path("genesis.toml")).unwrap(), first);
    let (genesis, key, home) = (path("genesis.toml"), path("b.key"), path("home"));
    let options = InitOptions {
        genesis,
        key,
        home,
        http_address: None,
        version: ClusterVersion::NEWEST,
        owner: FirstOwner::Kept,
    };
    assert_refused(&home::init(&options, no_journal).unwrap_err(), "--make-owner");
    assert!(!path("home/owner").exists() && !path("home/consent.toml").exists());
    home::init(&InitOptions { owner: FirstOwner::Made, ..options }, no_journal).unwrap();
    assert_eq!(NodeHome::load(path("home")).unwrap().member.id, ReplicaId(1));

    assert_refused(&of(&files[..3]).unwrap_err(), "name 3 replicas");
    for (extra, message) in [
        (files[0].clone(), "the key "),
        (file("e", Some(seat(0, 11))), "the address 127.0.0.1:11 is also in"),
        (file("f", None), "not a replica's"),
    ] {
        assert_refused(&of(&[&files[..], &[extra]].concat()).unwrap_err(), message);
    }
}
