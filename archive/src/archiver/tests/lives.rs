//! The promise of an archive, on drawn lives with a store that drops, swaps and strips objects.
//!
//! If `verify` passes and the status says that the archive is not behind, then a replay gives the state of the last write, and every
//! block gives its receipt with its author.

use super::fixture::{Folder, Replica};
use crate::layout::{self, SEGMENT_ENDING};
use crate::{Archive, Bookmark, ListedObject, ReplayBlock, Segment};
use conclave_crypto::Digest;
use conclave_ledger::executor::Replay;
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::snapshot_file;
use conclave_ledger::storage::Storage as _;
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::Facts;
use conclave_protocol::types::{RequestPosition, Sequence};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

const LIVES: u64 = 60;
const EVENTS: usize = 24;

struct Life {
    random: StdRng,
    protocol: &'static str,
    folder: Folder,
    replica: Replica,
    /// Another history with the same members and heights, as the holders of former keys could write it.
    forged: (Folder, Replica),
    bookmark: Option<Bookmark>,
    /// Whether the store has kept all objects, and the replica all blocks that the archive lacks.
    is_intact: bool,
    /// What has happened, for a failure's message.
    story: Vec<String>,
}

/// How often a check has passed, how often it did so after damage, and how often it has failed.
#[derive(Debug, Default)]
struct Counts {
    passed: u64,
    passed_after_damage: u64,
    failed: u64,
}

#[test]
fn an_archive_that_is_reported_good_restores_the_last_write_and_names_every_author() {
    let mut counts = Counts::default();
    for seed in 0..LIVES {
        let mut life = Life::new(seed);
        (0..EVENTS).for_each(|_| life.go_on(&mut counts));
        life.archive();
        life.check(&mut counts);
    }
    assert!(
        counts.passed > LIVES && counts.passed_after_damage > 5 && counts.failed > LIVES / 2,
        "{counts:?}"
    );
}

impl Life {
    fn new(seed: u64) -> Self {
        let protocol = if seed % 4 == 3 { "raft" } else { "pbft" };
        let (folder, other) = (Folder::new(protocol, 1), Folder::new(protocol, 1));
        let (mut replica, mut forger) = (Replica::new(&folder), Replica::new(&other));
        forger.value = 1;
        [&mut replica, &mut forger].into_iter().for_each(|it| it.grow_to(4));
        let (random, story) = (StdRng::seed_from_u64(seed), vec![format!("seed {seed}")]);
        Self {
            random,
            protocol,
            folder,
            replica,
            forged: (other, forger),
            bookmark: None,
            is_intact: true,
            story,
        }
    }

    fn go_on(&mut self, counts: &mut Counts) {
        match self.random.random_range(0..24) {
            0..=5 => self.write(),
            6..=8 => self.archive(),
            9 => self.rotate(),
            10 => self.outage(),
            11 | 12 => {
                self.story.push("restart".to_owned());
                self.replica.restart(&self.folder);
            }
            13 | 14 => self.prune(),
            15 => self.gap(),
            16..=18 => self.damage(),
            _ => {
                if self.random.random() {
                    self.archive();
                }
                self.check(counts);
            }
        }
    }

    fn both(&mut self, act: impl Fn(&mut Replica)) {
        [&mut self.replica, &mut self.forged.1].into_iter().for_each(act);
    }

    /// Writes up to a checkpoint, as an idle cluster would.
    fn write(&mut self) {
        let (last, writers) = (
            self.replica.height() + self.random.random_range(1..20),
            self.random.random_range(1..=4),
        );
        self.story.push(format!("{writers} write up to {last}"));
        self.both(|it| {
            it.writers = writers;
            it.grow_to(last.next_multiple_of(4));
        });
    }

    fn rotate(&mut self) {
        let id = self.random.random_range(0..4);
        self.story.push(format!("rotate {id}"));
        self.both(|it| it.rotate(id));
    }

    fn archive(&mut self) {
        self.forged.1.archive().unwrap();
        let done = self.replica.archive();
        self.story.push(format!("archive: {done:?}"));
        assert!(done.is_ok() || !self.is_intact, "{:#?}", self.story);
    }

    fn outage(&mut self) {
        let (place, floor) = (self.folder.path(""), self.replica.floor());
        let away = place.with_file_name("away");
        fs::rename(&place, &away).unwrap();
        self.write();
        assert!(
            self.replica.prune_below(self.replica.height()).is_err()
                && self.replica.floor() == floor
        );
        fs::rename(away, place).unwrap();
        self.story.push("outage".to_owned());
    }

    fn prune(&mut self) {
        let floor = self.random.random_range(1..=self.replica.height());
        let done = self.replica.prune_below(floor);
        self.story.push(format!("prune below {floor}: {done:?}"));
    }

    /// The replica prunes without its archive, and its operator may begin a new one.
    fn gap(&mut self) {
        self.write();
        self.replica.prune_without_asking(self.replica.height() - 1);
        self.is_intact = self.random.random();
        if self.is_intact {
            (self.folder, self.bookmark) = (Folder::new(self.protocol, self.replica.floor()), None);
            self.replica.restart(&self.folder);
        }
        self.story.push(format!(
            "gap below {}, new archive: {}",
            self.replica.floor(),
            self.is_intact
        ));
    }

    fn damage(&mut self) {
        let mut objects = self.folder.objects();
        objects.retain(|it| it.is_file() && !it.ends_with(layout::MARKER));
        let newest = objects.iter().rfind(|it| it.extension().is_some_and(|it| it == "segment"));
        let drawn =
            if self.random.random_ratio(1, 4) { newest } else { objects.choose(&mut self.random) };
        let Some(path) = drawn.cloned() else { return };
        let name = path.strip_prefix(self.folder.path("")).unwrap().to_str().unwrap().to_owned();
        let kind = self.random.random_range(0..5);
        match kind {
            0 | 1 => fs::remove_file(&path).unwrap(),
            2 => {
                objects.retain(|it| it.extension() == path.extension());
                fs::write(&path, fs::read(objects.choose(&mut self.random).unwrap()).unwrap())
                    .unwrap();
            }
            // A first check cannot know that the members are former ones.
            3 if self.folder.memory().height().is_some() => self.forge(&objects),
            _ => self.strip(&name),
        }
        self.story.push(format!("damage {kind} of {name}"));
        self.is_intact = false;
    }

    /// Replaces all objects of some kinds by forged ones.
    fn forge(&mut self, objects: &[PathBuf]) {
        self.forged.1.archive().unwrap();
        for kind in ["epochs", "snapshots", "blocks"].into_iter().filter(|_| self.random.random()) {
            objects
                .iter()
                .filter(|it| it.starts_with(self.folder.path(kind)))
                .for_each(|it| fs::remove_file(it).unwrap());
            for path in self.forged.0.objects().iter().filter(|it| it.is_file()) {
                let Ok(name) = path.strip_prefix(self.forged.0.path(kind)) else { continue };
                let copy = self.folder.path(kind).join(name);
                fs::create_dir_all(copy.parent().unwrap()).unwrap();
                fs::copy(path, copy).unwrap();
            }
        }
    }

    /// Takes a row out of a segment, or cuts another object.
    fn strip(&mut self, name: &str) {
        let bytes = self.folder.read(name);
        let first = layout::height_in(name.rsplit('/').next().unwrap(), SEGMENT_ENDING);
        let segment =
            first.and_then(|it| Segment::decode(&bytes, &self.folder.genesis.cluster(), it).ok());
        let stripped = match segment {
            Some(segment) => segment.without_row(self.random.random_range(0..60)),
            None => bytes[..bytes.len() / 2].to_vec(),
        };
        fs::write(self.folder.path(name), stripped).unwrap();
    }

    /// The daily check, and then the one that reads everything.
    fn check(&mut self, counts: &mut Counts) {
        if let Ok(verified) = self.folder.check(self.bookmark.as_ref()) {
            self.bookmark = Some(verified.bookmark);
        }
        let _ = self.replica.probe();
        let (verified, status) = (self.folder.check(None), self.replica.status());
        self.story.push(format!("check: {:?}, {status:?}", verified.as_ref().map(|it| it.height)));
        if status.height.is_none() || status.behind_since.is_some() || status.trouble.is_some() {
            return;
        }
        if verified.is_err() {
            assert!(!self.is_intact, "{:#?}", self.story);
            counts.failed += 1;
            return;
        }
        counts.passed += 1;
        counts.passed_after_damage += u64::from(!self.is_intact);
        let (mut archive, genesis) = (self.folder.open(), &*self.folder.genesis);
        let end = archive.newest_state().unwrap().unwrap();
        let oldest =
            archive.snapshots().unwrap().first().copied().filter(|_| !archive.gives_state(None));
        for start in [archive.snapshot_below(end).unwrap(), oldest] {
            let state = replay(&mut archive, genesis, start, end);
            let found = (state.height().0, state.difference(&*self.replica.storage).unwrap());
            assert_eq!(found, (self.replica.height(), None), "{:#?}", self.story);
        }
        assert_eq!(without_author(&mut archive, genesis, end), [], "{:#?}", self.story);
    }
}

fn replay(
    archive: &mut Archive,
    genesis: &Genesis,
    start: Option<ListedObject>,
    end: Sequence,
) -> Replay<MemoryStorage, KeyValueStore> {
    let mut state = Replay::new(MemoryStorage::new(), KeyValueStore, genesis).unwrap();
    if let Some(listed) = start {
        let (restored, members) = (Arc::new(MemoryStorage::new()), archive.members().clone());
        let (summary, _) = snapshot_file::restore(
            archive.snapshot(listed).1,
            genesis,
            Some(members),
            &Digest::ZERO,
            &restored,
        )
        .unwrap();
        assert!(state.begin_at(&summary.target, &*restored.snapshot().unwrap()).unwrap());
    }
    let executed =
        archive.steps((state.height(), end), |ReplayBlock { block, certificate, .. }| {
            state.execute(block, certificate).unwrap().map_or(Ok(()), Err)
        });
    assert_eq!(executed, Ok(Ok(())));
    state
}

/// The blocks whose write has no receipt that names its client's organization. The segment has to prove it, since the genesis
/// would name only founding clients.
fn without_author(archive: &mut Archive, genesis: &Genesis, end: Sequence) -> Vec<Sequence> {
    let (mut found, mut next) = (Vec::new(), archive.first_block());
    while next <= end {
        let segment = archive.segment(next).unwrap();
        for block in segment.blocks() {
            let Some(request) = block.batch.requests.first().filter(|it| it.operations().is_some())
            else {
                continue;
            };
            let Some(client) = genesis.clients.iter().find(|it| it.key == request.key().client)
            else {
                continue;
            };
            let height = block.header.height;
            let is_receipted = || {
                let receipt =
                    archive.receipt(&segment, RequestPosition { height, index: 0 }).unwrap();
                matches!(receipt.verify(genesis, &[]), Ok(Facts::Request(it)) if it.organization.as_ref() == Some(&client.organization))
            };
            let is_named =
                segment.state.organization(&client.key).as_ref() == Some(&client.organization);
            if !is_named || (genesis.faults().replicas_may_lie() && !is_receipted()) {
                found.push(height);
            }
        }
        next = segment.last().height.next();
    }
    found
}
