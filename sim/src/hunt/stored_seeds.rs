//! The file `sim/seeds.txt`, which has a seed that catches each planted mistake.
//!
//! It only saves time: if a change of the code makes a seed miss, the search begins again. The file is read at run time, so that
//! renewing it compiles nothing.

use crate::mistakes;
use std::collections::BTreeMap;
use std::{fmt, fs};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/seeds.txt");

/// A seed for each mistake, by its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredSeeds(pub BTreeMap<String, u64>);

impl StoredSeeds {
    /// Reads the file. A program that runs without its sources has no seeds.
    ///
    /// # Errors
    /// If the file cannot be read, or a line is not a name and a number.
    pub fn load() -> Result<Self, String> {
        match fs::read_to_string(PATH) {
            Ok(text) => Self::parse(&text),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(format!("{PATH} cannot be read: {error}")),
        }
    }

    /// Writes the file, without the mistakes that no longer exist.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn save(mut self) -> Result<(), String> {
        self.0.retain(|name, _| mistakes::named(name).is_some());
        fs::write(PATH, self.to_string())
            .map_err(|error| format!("{PATH} cannot be written: {error}"))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let entry = |line: &str| {
            let (name, seed) = line.split_once(char::is_whitespace)?;
            Some((name.to_owned(), seed.trim().parse().ok()?))
        };
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
        lines
            .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
            .map(|(number, line)| {
                entry(line).ok_or_else(|| {
                    format!("{PATH}:{number}: expected a mistake and its seed, found {line:?}")
                })
            })
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl fmt::Display for StoredSeeds {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "# A seed that catches each planted mistake. `make seeds` renews this file."
        )?;
        self.0.iter().try_for_each(|(name, seed)| writeln!(out, "{name} {seed}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_file_has_every_mistake_and_no_other() {
        let stored = BTreeSet::from_iter(StoredSeeds::load().unwrap().0.into_keys());
        let all = mistakes::all().map(|it| it.name.to_owned()).collect();
        assert_eq!(&stored ^ &all, BTreeSet::new(), "run `make seeds`");
    }

    #[test]
    fn seeds_are_read_as_they_were_written_and_a_bad_line_is_named() {
        let seeds = StoredSeeds([("one".to_owned(), 1), ("two".to_owned(), u64::MAX)].into());
        assert_eq!(StoredSeeds::parse(&seeds.to_string().replace('\n', "\r\n")), Ok(seeds));
        assert!(StoredSeeds::parse("one 1\n\n<<<<<<< HEAD").unwrap_err().contains("seeds.txt:3:"));
    }
}
