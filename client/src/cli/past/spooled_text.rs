//! Collects output in a file without a name, so that a list of any length is printed only once it is complete.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};

use crate::cli::common::run_blocking;
use crate::cli::output::{Failure, Table, print_page};

/// Output is printed in parts of this size.
const PART_BYTES: usize = 64 << 10;

/// Plain text, or the rows of a table with a tab between their cells.
pub(crate) struct SpooledText {
    file: BufWriter<File>,
    /// The titles and the widths of a table's columns; empty for plain text.
    titles: Vec<&'static str>,
    widths: Vec<usize>,
}

impl SpooledText {
    pub(crate) fn new(titles: &[&'static str]) -> Result<Self, Failure> {
        let file = BufWriter::new(tempfile::tempfile().map_err(|it| failed(&it))?);
        Ok(Self {
            file,
            titles: titles.to_vec(),
            widths: titles.iter().map(|it| it.len()).collect(),
        })
    }

    pub(crate) fn text(&mut self, text: &[u8]) -> Result<(), Failure> {
        self.file.write_all(text).map_err(|it| failed(&it))
    }

    /// Appends a row whose cells have no control characters.
    pub(crate) fn row(&mut self, cells: &[String]) -> Result<(), Failure> {
        for (width, cell) in self.widths.iter_mut().zip(cells) {
            *width = cell.chars().count().max(*width);
        }
        self.text((cells.join("\t") + "\n").as_bytes())
    }

    pub(crate) async fn print(self) -> Result<(), Failure> {
        run_blocking(move || {
            let Self { file, titles, widths } = self;
            let mut file = file.into_inner().map_err(|it| failed(it.error()))?;
            file.rewind().map_err(|it| failed(&it))?;
            let mut part = if titles.is_empty() {
                Vec::new()
            } else {
                Table::head(&titles, &widths).into_bytes()
            };
            let (mut file, mut line) = (BufReader::new(file), Vec::new());
            while file.read_until(b'\n', &mut line).map_err(|it| failed(&it))? > 0 {
                if !titles.is_empty() {
                    let cells = String::from_utf8_lossy(&line);
                    line =
                        Table::line(cells.trim_end_matches('\n').split('\t'), &widths).into_bytes();
                }
                part.append(&mut line);
                if part.len() >= PART_BYTES && !print_page(&std::mem::take(&mut part))? {
                    return Ok(());
                }
            }
            print_page(&part).map(drop)
        })
        .await
    }
}

fn failed(error: &io::Error) -> Failure {
    Failure::file("write into", &std::env::temp_dir(), error)
}
