//! The shipments that the demonstration imports. They are the same on every machine, because they come from a linear
//! congruential generator with a fixed seed.

use std::fmt::Write as _;

/// The column with the key.
pub(super) const KEY: &str = "Shipment";

/// The shipment that the story follows.
pub(super) const SHIPMENT: &str = "SH000007";

/// The amount for which it is insured, and the amount that forgers claim. Both have the same length.
pub(super) const INSURED: &str = "$240,000";
pub(super) const FORGED: &str = "$940,000";

/// An imported shipment in one line.
pub(super) fn in_words(record: &[u8]) -> Option<String> {
    let record: serde_json::Value = serde_json::from_slice(record).ok()?;
    let [count, goods, from, to] =
        ["Containers", "Goods", "From", "To"].map(|it| record[it].as_str());
    Some(format!("{} containers of {} from {} to {}", count?, goods?, from?, to?))
}

/// A CSV file with a header and `count` rows.
pub(super) fn shipments(count: u32) -> String {
    const PORTS: [&str; 12] = [
        "Århus",
        "Antwerpen",
        "Busan",
        "Gdańsk",
        "Hamburg",
        "Itajaí",
        "Jebel Ali",
        "København",
        "Rotterdam",
        "Santos",
        "Shanghai",
        "Valparaíso",
    ];
    const GOODS: [&str; 8] = [
        "coffee, green",
        "copper cathodes",
        "frozen fish",
        "machine parts",
        "paper rolls",
        "solar panels",
        "tea",
        "wind turbine blades",
    ];
    let mut state: u64 = 42;
    // The constants of Knuth's MMIX. Of such a generator, the high bits are the most random ones.
    let mut draw = |below: u64| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    };
    let mut text = String::from("Shipment,From,To,Goods,Containers,Kilograms\n");
    for number in 0..count {
        let from = draw(PORTS.len() as u64);
        let to = (from + 1 + draw(PORTS.len() as u64 - 1)) % PORTS.len() as u64;
        let goods = GOODS[usize::try_from(draw(GOODS.len() as u64)).unwrap_or(0)];
        let containers = 1 + draw(40);
        let kilograms = containers * (2_000 + draw(24_000));
        let port = |index: u64| PORTS[usize::try_from(index).unwrap_or(0)];
        writeln!(
            text,
            "SH{number:06},{},{},\"{goods}\",{containers},{kilograms}",
            port(from),
            port(to)
        )
        .expect("a String takes any text");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_records::{Options, open};

    #[test]
    fn generated_shipments_are_always_the_same_and_all_readable() {
        let text = shipments(1000);
        assert_eq!(text, shipments(1000));
        let digest = conclave_crypto::digest::digest("test", &[text.as_bytes()]).to_string();
        assert_eq!(&digest[..8], "55f70e8b", "the generator changed");
        let bytes = std::io::Cursor::new(text.clone().into_bytes());
        let options = Options { key: Some("Shipment".into()), ..Options::default() };
        let records: Vec<_> = open(bytes, &options).unwrap().map(Result::unwrap).collect();
        assert_eq!(records.len(), 1000);
        assert!(text.contains(SHIPMENT));
    }
}
