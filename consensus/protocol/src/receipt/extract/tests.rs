use super::*;
use crate::fixture::{genesis, key};
use crate::kv::call::PutLease;
use crate::past::{ChangePlace, Edge};
use crate::receipt::SignerCount;
use crate::types::{Epoch, Sequence, Timestamp};

fn header(height: u64) -> BlockHeader {
    BlockHeader {
        cluster: genesis().cluster(),
        epoch: Epoch(0),
        height: Sequence(height),
        parent: Digest::ZERO,
        timestamp: Timestamp(10 * height),
        batch: Digest::ZERO,
        results_root: Digest::ZERO,
        membership: genesis().membership.digest(),
        next_epoch: Epoch(0),
    }
}

/// The head of the rows at the time 75.
fn head(signers: &[u16]) -> Head {
    let end = Edge { before: Some(header(7)), date: Some((Timestamp(75), header(8))) };
    let scope =
        Scope { key: Vec::new(), is_prefix: true, omits_bookkeeping: false, start: None, end };
    let signers = signers.iter().copied().map(ReplicaId).collect();
    Head { cluster: genesis().cluster(), epochs: Vec::new(), scope, signers }
}

/// Signs a page for each of the keys a, b and c.
fn pages(head: &Head) -> Vec<SignedPage> {
    let cursors = [None, Some("b"), Some("c"), None]
        .map(|it| it.map(|key| Cursor::Key(Vec::from(key).into())));
    let page = |(name, ends): (u8, &[Option<Cursor>])| {
        let (lease, place) = (PutLease::None, ChangePlace::default());
        let changes =
            wire::encode(&vec![Change { key: vec![name], put: None, lease, place, origin: None }]);
        let sign = |id: &ReplicaId| {
            let by = (genesis().membership.digest(), *id);
            let statement =
                PageStatement::new(by, &head.scope, [ends[0].as_ref(), ends[1].as_ref()], &changes);
            Signed::sign(statement, &key(id.0 as u8), &head.cluster).signature
        };
        let signatures = head.signers.iter().map(sign).collect();
        SignedPage { changes, next: ends[1].clone(), signatures, openings: Vec::new() }
    };
    (b'a'..).zip(cursors.windows(2)).map(page).collect()
}

fn file(head: &Head, pages: &[SignedPage]) -> Vec<u8> {
    head.to_bytes().into_iter().chain(pages.iter().flat_map(SignedPage::to_bytes)).collect()
}

/// The keys of a file, or the refusal.
fn read(file: &[u8], demand: &Demand) -> Result<Vec<u8>, String> {
    let mut reader =
        ExtractReader::open(file, &genesis(), &[], demand).map_err(|it| it.to_string())?;
    let mut keys = Vec::new();
    while let Some((changes, _)) = reader.next_page().map_err(|it| it.to_string())? {
        keys.extend(changes.into_iter().flat_map(|it| it.key));
    }
    Ok(keys)
}

#[test]
fn only_all_pages_in_their_order_are_an_extract() {
    let head = head(&[1, 3]);
    let all = pages(&head);
    // Every list of up to four of the three pages.
    for (length, number) in
        (0..=4).flat_map(|length| (0..3_usize.pow(length)).map(move |it| (length, it)))
    {
        let order = Vec::from_iter((0..length).map(|digit| number / 3_usize.pow(digit) % 3));
        let chosen = Vec::from_iter(order.iter().map(|at| all[*at].clone()));
        let keys = read(&file(&head, &chosen), &Demand::default()).ok();
        assert_eq!(keys, (order == [0, 1, 2]).then(|| b"abc".to_vec()), "{order:?}");
    }
}

#[test]
fn no_byte_can_be_changed_or_cut_off() {
    let head = head(&[0, 2]);
    let whole = file(&head, &pages(&head));
    for at in 0..whole.len() {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        assert!(read(&changed, &Demand::default()).is_err(), "byte {at}");
        assert_eq!(read(&whole[..at], &Demand::default()).unwrap_err(), "it is cut off");
    }
}

#[test]
fn f_voters_prove_nothing_even_if_they_sign_twice_or_with_a_stranger() {
    for signers in [&[][..], &[1], &[1, 1], &[1, 4], &[2, 1]] {
        let head = head(signers);
        let refusal = read(&file(&head, &pages(&head)), &Demand::default()).unwrap_err();
        assert!(refusal.contains("2 or more distinct voters"), "{signers:?}: {refusal}");
    }
}

#[test]
fn a_date_lies_between_neighbouring_blocks_of_the_known_voters_whoever_signs() {
    let later_voters = BlockHeader { membership: Digest::ZERO, ..header(8) };
    for (time, after) in [(70, header(8)), (81, header(8)), (75, header(9)), (75, later_voters)] {
        let mut head = head(&[0, 1, 2, 3]);
        head.scope.end.date = Some((Timestamp(time), after));
        let refusal = read(&file(&head, &pages(&head)), &Demand::default()).unwrap_err();
        assert!(refusal.contains("do not fit"), "{time}: {refusal}");
    }
}

#[test]
fn the_chosen_signers_are_the_fewest_that_meet_a_demand() {
    let (voters, sizes) = (genesis().membership.members, genesis().faults().of(4));
    let named = Demand::default().signed_by("organization-3", &genesis()).unwrap();
    let quorum = named.clone().signers(SignerCount::Quorum);
    for (demand, expected) in
        [(Demand::default(), &[0, 1][..]), (named, &[0, 3]), (quorum, &[0, 1, 3])]
    {
        let chosen =
            Vec::from_iter(demand.choose(&voters, sizes).unwrap().iter().map(|it| it.id.0));
        assert_eq!(chosen, expected);
        assert!(demand.choose(&voters[..1], sizes).is_err());
        for signers in [&chosen[..], &[0, 1]] {
            let head = head(signers);
            assert_eq!(read(&file(&head, &pages(&head)), &demand).is_ok(), signers == chosen);
        }
    }
}
