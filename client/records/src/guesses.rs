//! Notices CSV files that are valid but probably do not mean what they say: read by the rules, they would lose records.

/// How likely it is that the usual reading loses records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// Unlikely, but worth a note.
    Slight,
    /// Likely: the user has to say how the file is meant.
    Strong,
}

/// Whether the header is really the first record, judging by the row below it. The key is in the first column.
pub(super) fn header_is_record(names: &[String], row: &csv::StringRecord) -> Option<Doubt> {
    let mut columns = names.iter().zip(row).map(|(name, field)| (name.as_str(), field.trim()));
    if columns.clone().next().is_some_and(|(name, key)| are_of_one_series(name, key)) {
        return Some(Doubt::Strong);
    }
    // Other columns may well be named by numbers, such as years.
    let alike = |(name, field): (&str, &str)| {
        (!name.is_empty() && name == field) || are_of_one_series(name, field)
    };
    columns.any(alike).then_some(Doubt::Slight)
}

/// Whether two texts differ only in their numbers, as `S9` and `S10` do, or are hexadecimal ids of one length.
fn are_of_one_series(one: &str, other: &str) -> bool {
    let pattern = |text: &str| {
        let mut bytes: Vec<u8> =
            text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).collect();
        bytes.dedup_by(|next, before| (*next, *before) == (b'0', b'0'));
        bytes
    };
    let is_id = |text: &str| {
        text.len() >= 6 && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
    };
    one.bytes().any(|byte| byte.is_ascii_digit())
        && (pattern(one) == pattern(other)
            || (one.len() == other.len() && is_id(one) && is_id(other)))
}

/// Whether quotes that were meant as text, such as ditto or inch marks, have joined several rows into this one. That is
/// possible if the row spans several lines, each of which has as many fields as a whole row.
pub(super) fn quotes_join_rows(row: &csv::StringRecord, separator: u8) -> Option<Doubt> {
    let spanning = row.iter().find(|field| field.contains(['\r', '\n']))?;
    let separator = char::from(separator);
    let text = row.iter().collect::<Vec<_>>().join(&separator.to_string());
    let mut lines = text.split(['\r', '\n']).filter(|line| !line.is_empty());
    if !lines.all(|line| line.split(separator).count() == row.len()) {
        return None;
    }
    // Many programs write TSV without quoting anything, and a real value rarely has a tab. But an address often has both a
    // line break and a comma, so with other separators only a quote that is alone in its field is strong evidence.
    let is_alone = spanning.starts_with(['\r', '\n', separator])
        && spanning.ends_with(['\r', '\n', separator]);
    if is_alone || (separator == '\t' && row.len() > 1) {
        return Some(Doubt::Strong);
    }
    (row.len() > 1).then_some(Doubt::Slight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_that_resembles_the_row_below_it_is_doubted() {
        for (header, row, doubt) in [
            ("1,Oslo", "2,Bergen", Some(Doubt::Strong)),
            ("S9,Oslo", "S10,Bergen", Some(Doubt::Strong)),
            ("2026-01-31,5", "2026-02-01,x", Some(Doubt::Strong)),
            ("00D0EF,a", "086195,b", Some(Doubt::Strong)),
            ("Oslo,5", "Bergen,17", Some(Doubt::Slight)),
            ("Oslo,Norway", "Bergen,Norway", Some(Doubt::Slight)),
            ("country,2025", "Norway,17", Some(Doubt::Slight)),
            ("id,port", "1,Oslo", None),
            ("col1,col2", "val1,val2", None),
            ("sha256,size", "00d0ef,7", None),
            (",a", "0,b", None),
        ] {
            let names: Vec<String> = header.split(',').map(str::to_owned).collect();
            assert_eq!(header_is_record(&names, &row.split(',').collect()), doubt, "{header}");
        }
    }

    #[test]
    fn a_field_over_several_lines_is_doubted_only_if_each_line_could_be_a_row() {
        for (fields, separator, doubt) in [
            (&["2", "\n3\t"][..], b'\t', Some(Doubt::Strong)),
            (&["2", "Oslo\r\n3\tpipe 5"], b'\t', Some(Doubt::Strong)),
            (&["2", ",a\n3,", "b"], b',', Some(Doubt::Strong)),
            (&["\n"], b',', Some(Doubt::Strong)),
            (&["2", "Quay 1\nOslo, Norway"], b',', Some(Doubt::Slight)),
            (&["2", "one\ntwo"], b'\t', None),
            (&["2", "one\ttwo"], b'\t', None),
            (&["one\ntwo"], b'\t', None),
        ] {
            assert_eq!(quotes_join_rows(&fields.iter().collect(), separator), doubt, "{fields:?}");
        }
    }
}
