//! The records that the demonstration imports: real ones if they are installed, and generated ones otherwise.
//!
//! The real ones are the IEEE's register of hardware addresses, which names the organization of each block of
//! addresses. Debian's package `ieee-data` installs it. The generated ones are as many shipments, which are the same on
//! every machine, because they come from a linear congruential generator with a fixed seed.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// The path at which Debian installs the register.
const REGISTER: &str = "/usr/share/ieee-data/oui.csv";

/// The number of generated shipments; the register has as many records.
const SHIPMENTS: u32 = 32_530;

/// A CSV file with a description of its records.
#[derive(Debug, Clone)]
pub(super) struct Data {
    pub(super) path: PathBuf,
    /// The column with the key.
    pub(super) key: &'static str,
    /// A description of the records, in one line.
    pub(super) about: String,
    /// A key that every organization reads.
    pub(super) sample: String,
}

/// Writes the register, or else generated shipments, to a file in `directory`. It has at most `records_max` records.
pub(super) fn prepare(directory: &Path, records_max: Option<usize>) -> std::io::Result<Data> {
    let register = std::fs::read_to_string(REGISTER).ok().filter(|text| sample(text).is_some());
    let (text, name, key, about) = match register {
        Some(text) => (
            text,
            "oui.csv",
            "Assignment",
            "the IEEE's register of hardware addresses (oui.csv of ieee-data)",
        ),
        None => (
            shipments(SHIPMENTS),
            "shipments.csv",
            "Shipment",
            "a generated ledger of shipments; install the package ieee-data for a real data set",
        ),
    };
    let cut: String = match records_max {
        Some(records) => text.split_inclusive('\n').take(records + 1).collect(),
        None => text,
    };
    let path = directory.join(name);
    std::fs::write(&path, &cut)?;
    let sample = sample(&cut).unwrap_or_default();
    Ok(Data { path, key, about: about.to_owned(), sample })
}

/// The key of the first record. Splitting the line at commas is enough, because both files have the key before any
/// quoted field.
fn sample(text: &str) -> Option<String> {
    let header = text.lines().next()?;
    let column = header.split(',').position(|name| name == "Assignment" || name == "Shipment")?;
    let row = text.lines().nth(1)?;
    row.split(',').nth(column).map(str::to_owned)
}

/// A header and `count` rows.
fn shipments(count: u32) -> String {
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
    use conclave_client::cli::import::records::{self, Repeats};

    #[test]
    fn generated_shipments_are_always_the_same_and_all_readable() {
        let text = shipments(1000);
        assert_eq!(text, shipments(1000));
        let digest = conclave_crypto::digest::digest("test", &[text.as_bytes()]).to_string();
        assert_eq!(&digest[..8], "55f70e8b", "the generator changed");
        let bytes = std::io::Cursor::new(text.clone().into_bytes());
        let records: Vec<_> = records::csv(bytes, Some("Shipment"), Repeats::Refuse)
            .unwrap()
            .map(Result::unwrap)
            .collect();
        assert_eq!(records.len(), 1000);
        assert_eq!(sample(&text).as_deref(), Some("SH000000"));
    }

    #[test]
    fn demo_data_cut_to_ten_records_keep_their_header() {
        let directory = tempfile::tempdir().unwrap();
        let data = prepare(directory.path(), Some(10)).unwrap();
        let text = std::fs::read_to_string(&data.path).unwrap();
        assert_eq!(text.lines().count(), 11);
        assert!(text.contains(&data.sample) && !data.sample.is_empty());
    }
}
