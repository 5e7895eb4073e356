//! Archivers of ledgers in memory, in temporary folders. Segments and folders are small in these tests.

mod fixture;
mod lives;

use crate::layout::{self, FOLDER_HEIGHTS, MARKER, with_checksum};
use crate::{ArchivePresence, Bookmark, Cause, Segment};
use conclave_protocol::receipt::AnyReceipt;
use conclave_protocol::types::{Epoch, RequestPosition, Sequence};
use fixture::{Folder, Replica};
use std::fs;

/// A ledger with so many blocks, and its whole archive.
fn archived(protocol: &str, height: u64) -> (Folder, Replica) {
    let folder = Folder::new(protocol, 1);
    let mut replica = Replica::new(&folder);
    replica.grow_to(height);
    replica.archive().unwrap();
    (folder, replica)
}

fn assert_names(error: &crate::ArchiveError, cause: Cause, object: &str) {
    assert!(error.cause() == cause && error.to_string().contains(object), "{object}: {error:?}");
}

#[test]
fn every_archived_request_has_a_receipt_and_no_unstable_block_is_archived() {
    let (folder, _) = archived("pbft", 602);
    let verified = folder.verify(None).unwrap();
    assert_eq!(
        (verified.height.0, verified.blocks_checked, verified.snapshots_checked),
        (600, 600, 1)
    );
    let mut archive = folder.open();
    for height in [1, 3, 255, 256, 257, 512, 513, 600].map(Sequence) {
        let segment = archive.segment_with(height).unwrap();
        let text =
            archive.receipt(&segment, RequestPosition { height, index: 0 }).unwrap().to_json();
        AnyReceipt::from_json(&text).unwrap().verify(&folder.genesis, &[]).unwrap();
    }
    assert_eq!(archive.segment_with(Sequence(601)).unwrap_err().cause(), Cause::Gap);
}

#[test]
fn a_block_waits_for_its_interval_and_a_restart_goes_on_where_the_archive_ends() {
    let (folder, mut replica) = archived("raft", 8);
    replica.wait_an_hour_between_segments();
    replica.grow_to(12);
    replica.archive().unwrap();
    assert!(
        replica.status().height == Some(Sequence(8)) && replica.status().behind_since.is_some()
    );
    replica.restart(&folder);
    replica.archive().unwrap();
    assert_eq!((folder.verify(None).unwrap().height.0, replica.status().behind_since), (12, None));
}

#[test]
fn two_writers_with_other_signers_and_lengths_make_one_archive() {
    let folder = Folder::new("pbft", 1);
    let mut replicas = [Replica::new(&folder), Replica::new(&folder)];
    replicas[1].first_signer = 1;
    for (writer, height) in [(0, 20), (1, 12), (1, 48), (0, 40), (0, 100), (1, 104), (0, 104)] {
        replicas[writer].grow_to(height);
        replicas[writer].archive().unwrap();
    }
    assert_eq!(folder.verify(None).unwrap().blocks_checked, 104);
    assert!(replicas.iter().all(|it| it.status().height == Some(Sequence(104))));
}

#[test]
fn a_ledger_of_another_history_writes_and_prunes_nothing() {
    for height in [16, 40, 60] {
        let (folder, _) = archived("raft", 40);
        let (before, mut other) = (folder.objects(), Replica::new(&folder));
        other.value = 1;
        other.grow_to(height);
        assert_names(
            &other.prune_below(12).unwrap_err(),
            Cause::Fork,
            ".segment is of another history",
        );
        assert_eq!((folder.objects(), other.floor()), (before, 1));
    }
}

#[test]
fn each_kind_of_damage_is_named_and_holds_back_pruning() {
    let name = layout::segment(Sequence(FOLDER_HEIGHTS));
    let (foreign, _) = archived("tendermint", 100);
    let forked = Folder::new("pbft", 1);
    let mut colluders = Replica::new(&forked);
    colluders.value = 1;
    colluders.grow_to(100);
    colluders.archive().unwrap();
    let (folder, mut replica) = archived("pbft", 100);
    let (whole, other) = (folder.read(&name), folder.read(&layout::segment(Sequence(1))));
    let altered = |at: usize| {
        let mut bytes = whole[..whole.len() - 32].to_vec();
        bytes[at] ^= 0x40;
        with_checksum(bytes)
    };
    // The second and third change the claimed length, and the first header.
    let damaged = [
        whole[..whole.len() / 2].to_vec(),
        altered(72),
        altered(90),
        Vec::new(),
        other,
        foreign.read(&name),
    ];
    for (bytes, cause) in damaged
        .map(|it| (it, Cause::Damaged))
        .into_iter()
        .chain([(forked.read(&name), Cause::Fork)])
    {
        fs::write(folder.path(&name), bytes).unwrap();
        assert_names(&folder.verify(None).unwrap_err(), cause, &name);
        assert_names(&replica.prune_below(90).unwrap_err(), cause, &name);
        assert_eq!(replica.floor(), 1);
    }
    fs::File::create(folder.path(&name)).unwrap().set_len(1 << 40).unwrap();
    assert_names(&folder.verify(None).unwrap_err(), Cause::Damaged, "at most");
    fs::write(folder.path(&name), whole).unwrap();
    replica.prune_below(90).unwrap();
    assert!(
        (64..=90).contains(&replica.floor())
            && folder.path(&layout::segment(Sequence(replica.floor()))).exists()
    );
}

#[test]
fn results_that_no_quorum_has_signed_are_refused() {
    let (honest, _) = archived("pbft", 8);
    let forged = Folder::new("pbft", 1);
    let mut store = Replica::new(&forged);
    store.value = 1;
    store.grow_to(8);
    store.archive().unwrap();
    let decode = |folder: &Folder| {
        Segment::decode(
            &folder.read(&layout::segment(Sequence(1))),
            &folder.genesis.cluster(),
            Sequence(1),
        )
        .unwrap()
    };
    let spliced = decode(&forged).with_proof_of(decode(&honest));
    assert_names(
        &spliced.prove(honest.open().members()).unwrap_err(),
        Cause::Damaged,
        "do not lead to its checkpoint",
    );
}

#[test]
fn lost_objects_are_written_again_before_pruning_and_after_a_start() {
    let (folder, mut replica) = archived("pbft", 100);
    let bookmark = folder.verify(None).unwrap().bookmark;
    let lose = |height| fs::remove_dir_all(folder.path(&layout::folder(Sequence(height)))).unwrap();
    replica.grow_to(120);
    lose(1);
    assert_names(
        &folder.verify(Some(&bookmark)).unwrap_err(),
        Cause::Damaged,
        &layout::segment(Sequence(1)),
    );
    replica.prune_below(40).unwrap();
    assert!(replica.floor() >= 32);
    lose(64);
    fs::remove_file(folder.path(&layout::epoch_end(Epoch(0)))).unwrap();
    assert_names(&folder.verify(None).unwrap_err(), Cause::Damaged, &layout::epoch_end(Epoch(0)));
    replica.restart(&folder);
    replica.grow_to(124);
    replica.archive().unwrap();
    assert_eq!(folder.verify(Some(&bookmark)).unwrap().height.0, 124);
    lose(1);
    replica.restart(&folder);
    assert_names(&replica.archive().unwrap_err(), Cause::Gap, &layout::segment(Sequence(1)));
}

#[test]
fn a_bookmark_spares_the_old_blocks_and_demands_its_own() {
    let (folder, mut replica) = archived("raft", 80);
    let first = folder.verify(None).unwrap().bookmark;
    replica.grow_to(100);
    replica.archive().unwrap();
    let second = folder.verify(Some(&first)).unwrap();
    assert_eq!((second.blocks_checked, second.height.0), (20, 100));
    let second: Bookmark =
        serde_json::from_str(&serde_json::to_string(&second.bookmark).unwrap()).unwrap();
    assert_eq!(folder.verify(Some(&second)).unwrap().blocks_checked, 0);

    let forked = Folder::new("raft", 1);
    let mut other = Replica::new(&forked);
    other.value = 1;
    other.grow_to(120);
    other.archive().unwrap();
    assert_names(
        &forked.verify(Some(&second)).unwrap_err(),
        Cause::Fork,
        "not that of the bookmark",
    );
    fs::remove_dir_all(folder.path(&layout::folder(Sequence(100)))).unwrap();
    assert_eq!(folder.verify(None).unwrap().height.0, 95);
    assert_names(
        &folder.verify(Some(&second)).unwrap_err(),
        Cause::Damaged,
        &layout::segment(Sequence(96)),
    );
}

#[test]
fn a_folder_without_its_marker_stays_empty() {
    let (folder, mut replica) = archived("raft", 8);
    let away = folder.path("").with_file_name("away");
    fs::rename(folder.path(""), &away).unwrap();
    fs::create_dir(folder.path("")).unwrap();
    replica.grow_to(40);
    assert_names(&replica.prune_below(6).unwrap_err(), Cause::NoMarker, MARKER);
    assert_eq!(
        (folder.objects().len(), replica.floor(), replica.status().cause.as_deref()),
        (0, 1, Some("no_marker"))
    );
    fs::rename(away, folder.path("")).unwrap();
    fs::remove_file(folder.path(MARKER)).unwrap();
    assert_eq!(
        crate::find(&folder.store(), folder.genesis.cluster()),
        Ok(ArchivePresence::Unmarked(Sequence(1)))
    );
    crate::init(&folder.store(), folder.genesis.cluster(), Sequence(1)).unwrap();
    replica.archive().unwrap();
    assert_eq!((folder.verify(None).unwrap().height.0, replica.status().trouble), (40, None));
}

#[test]
fn a_gap_stops_the_blocks_but_not_the_snapshots_and_a_new_archive_begins_above_it() {
    let (folder, mut replica) = archived("pbft", 8);
    replica.grow_to(60);
    replica.prune_without_asking(40);
    assert_names(&replica.archive().unwrap_err(), Cause::Gap, "block 9");
    assert_eq!(folder.verify(None).unwrap().snapshot, Some(Sequence(60)));

    let above = Folder::new("pbft", 40);
    replica.restart(&above);
    replica.archive().unwrap();
    assert_eq!(above.verify(None).unwrap().blocks_checked, 21);
    fs::remove_file(above.path(&layout::snapshot(Sequence(60)))).unwrap();
    assert_names(&above.verify(None).unwrap_err(), Cause::Damaged, "no snapshot");
    replica.prune_below(60).unwrap();
    replica.grow_to(80);
    replica.prune_below(80).unwrap();
    assert!(above.verify(None).is_ok() && replica.floor() > 40, "the lost snapshot is replaced");
    let too_high = Folder::new("pbft", 90);
    replica.grow_to(100);
    replica.restart(&too_high);
    assert_names(&replica.prune_below(100).unwrap_err(), Cause::Gap, "would not keep");
}

#[test]
fn snapshots_take_no_more_space_than_the_blocks_between_them() {
    let (folder, mut replica) = archived("raft", 4);
    for height in (8..400).step_by(4) {
        replica.grow_to(height);
        replica.archive().unwrap();
    }
    let (snapshots, blocks) =
        (folder.open().snapshots().unwrap(), folder.verify(None).unwrap().segment_bytes);
    assert!(
        snapshots.len() > 2
            && snapshots.iter().rev().skip(1).map(|it| it.bytes).sum::<u64>() <= blocks
    );
    let name = layout::snapshot(snapshots[1].height);
    fs::write(folder.path(&name), &folder.read(&name)[..100]).unwrap();
    assert_names(&folder.verify(None).unwrap_err(), Cause::Damaged, &name);
}

#[test]
fn a_bookmark_notices_an_emptied_snapshot_and_a_lost_end_of_an_epoch() {
    let (folder, _) = archived("pbft", 20);
    let bookmark = folder.verify(None).unwrap().bookmark;
    let (snapshot, end) = (layout::snapshot(Sequence(20)), layout::epoch_end(Epoch(0)));
    fs::write(folder.path(&snapshot), "").unwrap();
    assert_names(&folder.verify(Some(&bookmark)).unwrap_err(), Cause::Damaged, &snapshot);
    fs::remove_file(folder.path(&end)).unwrap();
    assert_names(&folder.verify(Some(&bookmark)).unwrap_err(), Cause::Damaged, &end);
}

#[test]
fn a_name_that_is_taken_but_cannot_be_read_stops_the_writer() {
    let (folder, mut replica) = archived("raft", 8);
    let name = layout::segment(Sequence(9));
    std::os::unix::fs::symlink("nowhere", folder.path(&name)).unwrap();
    replica.grow_to(12);
    assert_names(&replica.archive().unwrap_err(), Cause::Damaged, &name);
}

#[test]
fn the_memory_and_the_bookmark_notice_ends_of_epochs_that_former_members_have_signed() {
    let [(folder, _), (forged, _)] = [0, 1].map(|value| {
        let folder = Folder::new("pbft", 1);
        let mut replica = Replica::new(&folder);
        replica.value = value;
        replica.grow_to(8);
        replica.rotate(0);
        replica.grow_to(40);
        replica.archive().unwrap();
        (folder, replica)
    });
    let (bookmark, end) = (folder.check(None).unwrap().bookmark, layout::epoch_end(Epoch(1)));
    let mut released = serde_json::to_value(&bookmark).unwrap();
    released
        .as_object_mut()
        .unwrap()
        .retain(|name, _| ["cluster", "first_block", "snapshot", "folders"].contains(&&name[..]));
    released["epoch"] = 2.into();
    let released: Bookmark = serde_json::from_value(released).unwrap();
    assert_eq!(folder.verify(Some(&released)).unwrap().blocks_checked, 40);
    let snapshot = layout::snapshot(Sequence(40));
    fs::rename(folder.path(&snapshot), folder.path("away")).unwrap();
    assert_names(&folder.verify(Some(&released)).unwrap_err(), Cause::Damaged, &snapshot);
    fs::rename(folder.path("away"), folder.path(&snapshot)).unwrap();

    fs::write(folder.path(&end), forged.read(&end)).unwrap();
    for bookmark in [Some(&bookmark), Some(&released), None] {
        assert_names(&folder.verify(bookmark).unwrap_err(), Cause::Fork, &end);
    }
    let refusal = folder.memory().check_end(&mut folder.open()).unwrap_err();
    assert_names(
        &refusal,
        Cause::Fork,
        &format!("remove {}", folder.path("").with_file_name("memory").display()),
    );
}

#[test]
fn the_memory_demands_the_first_snapshot_the_first_block_and_the_last_block() {
    let (_, mut replica) = archived("raft", 40);
    let folder = Folder::new("raft", 20);
    replica.restart(&folder);
    for height in (40..200).step_by(4) {
        replica.grow_to(height);
        replica.archive().unwrap();
    }
    let (bookmark, tail) = (
        folder.check(None).unwrap().bookmark,
        folder.open().segment_below(Sequence(999)).unwrap().unwrap(),
    );
    for name in [layout::snapshot(Sequence(40)), layout::segment(tail)] {
        let whole = folder.read(&name);
        fs::remove_file(folder.path(&name)).unwrap();
        assert!(folder.verify(None).is_ok() && folder.check(None).is_err(), "{name}");
        assert_names(&folder.verify(Some(&bookmark)).unwrap_err(), Cause::Damaged, &name);
        fs::write(folder.path(&name), whole).unwrap();
    }
    fs::remove_dir_all(folder.path(&layout::folder(Sequence(20)))).unwrap();
    crate::init(&folder.store(), folder.genesis.cluster(), Sequence(32)).unwrap();
    assert!(folder.verify(None).is_ok());
    assert_names(&folder.check(None).unwrap_err(), Cause::Damaged, "begins with block 32");
}

#[test]
fn a_segment_without_one_of_its_rows_is_refused_however_many_clients_write() {
    let folder = Folder::new("pbft", 1);
    let mut replica = Replica::new(&folder);
    replica.writers = 4;
    replica.grow_to(24);
    replica.archive().unwrap();
    let first = folder.open().segment_below(Sequence(16)).unwrap().unwrap();
    let name = layout::segment(first);
    let segment = Segment::decode(&folder.read(&name), &folder.genesis.cluster(), first).unwrap();
    // It has two rows of anchors, and three of clients.
    for row in 0..5 {
        fs::write(folder.path(&name), segment.clone().without_row(row)).unwrap();
        assert_names(
            &folder.verify(None).unwrap_err(),
            Cause::Damaged,
            if row < 2 { "an anchor" } else { "an author" },
        );
    }
}

#[test]
fn a_running_writer_replaces_a_lost_end_of_an_epoch_before_it_prunes_and_a_lost_last_segment() {
    let (folder, mut replica) = archived("pbft", 40);
    replica.rotate(1);
    replica.grow_to(100);
    replica.archive().unwrap();
    fs::remove_file(folder.path(&layout::epoch_end(Epoch(0)))).unwrap();
    replica.prune_below(90).unwrap();
    assert!(replica.floor() > 1 && folder.verify(None).is_ok());
    fs::remove_file(folder.path(&layout::segment(Sequence(96)))).unwrap();
    replica.probe().unwrap();
    assert_eq!(folder.verify(None).unwrap().height.0, 100);
}

#[test]
fn a_restarted_writer_only_lists_the_segments_that_it_has_pruned() {
    let (folder, mut replica) = archived("raft", 100);
    replica.prune_below(70).unwrap();
    for path in folder.objects().iter().filter(|it| it.parent().unwrap().ends_with("000000000032"))
    {
        fs::write(path, "").unwrap();
    }
    replica.restart(&folder);
    replica.grow_to(140);
    replica.prune_below(130).unwrap();
    assert!(replica.floor() > 100);
}

#[test]
fn an_archive_without_old_blocks_is_behind_until_it_has_a_snapshot() {
    let (_, mut replica) = archived("raft", 40);
    let folder = Folder::new("raft", 20);
    std::os::unix::fs::symlink("nowhere", folder.path(layout::SNAPSHOTS)).unwrap();
    replica.restart(&folder);
    assert!(replica.archive().is_err());
    let status = replica.status();
    assert!(status.height == Some(Sequence(40)) && status.behind_since.is_some(), "{status:?}");
}

#[test]
fn the_rest_of_a_backlog_and_the_blocks_below_a_snapshot_do_not_wait_for_the_interval() {
    let (folder, mut replica) = archived("raft", 8);
    replica.wait_an_hour_between_segments();
    replica.grow_to(36);
    replica.archive().unwrap();
    assert_eq!(folder.open().last_checkpoint(Sequence(0), Sequence(36)), Ok(Some(Sequence(36))));
    fs::remove_dir_all(folder.path(layout::SNAPSHOTS)).unwrap();
    replica.grow_to(40);
    replica.probe().unwrap();
    let verified = folder.verify(None).unwrap();
    assert_eq!((verified.height.0, verified.snapshot), (40, Some(Sequence(40))));
}
