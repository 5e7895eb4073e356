//! Adds up one column of an extract, without rounding.

use conclave_config::program::words::thousands;
use conclave_sheet::visit_columns;
use conclave_verdict::ExtractRow;
use std::collections::BTreeSet;

use crate::report::{Line, Span, quoted, spans};

/// The most digits of a number before its point, and after it. No extract has enough rows for their sums to overflow.
const DIGITS_MAX: usize = 30;
const ONE: i128 = 10_i128.pow(DIGITS_MAX as u32);

/// The most columns that are suggested after a wrong name.
const SUGGESTED_MAX: usize = 12;

/// The sum so far.
#[derive(Default)]
pub(crate) struct Sum<'a> {
    column: &'a str,
    /// A period has a row again for each of its changes, so only the first one counts.
    is_period: bool,
    /// The sums of the whole parts and of the fractions.
    total: [i128; 2],
    counted: u64,
    later_changes: u64,
    /// The number of rows without exactly one number in the column, and the first one's key.
    left_out: (u64, Option<Vec<u8>>),
    /// Columns that have numbers.
    suggested: BTreeSet<String>,
}

impl<'a> Sum<'a> {
    pub(crate) fn of(column: &'a str, is_period: bool) -> Self {
        Self { column, is_period, ..Self::default() }
    }

    pub(crate) fn add(&mut self, row: &ExtractRow) {
        if self.is_period && !row.is_first_version() {
            self.later_changes += 1;
        } else if !self.add_value(row.value().unwrap_or_default()) {
            self.left_out.0 += 1;
            self.left_out.1.get_or_insert_with(|| row.key().to_vec());
        }
    }

    /// The result, and what it leaves out.
    pub(crate) fn lines(&self) -> Vec<Line> {
        let (column, counted) = (quoted(self.column), thousands(self.counted));
        let rows = if self.is_period { "rows that were created in this period" } else { "rows" };
        if self.counted == 0 {
            let mut others = spans!["Fields with numbers:"];
            others.extend(self.suggested.iter().flat_map(|it| spans![" ", quoted(it)]));
            let none =
                spans![format!("None of the {rows} has a number in the field "), column, "."];
            return [none]
                .into_iter()
                .chain((!self.suggested.is_empty()).then_some(others))
                .collect();
        }
        let mut lines = vec![spans![
            format!("In the {rows}, the field "),
            column,
            format!(" adds up to {}. Rows counted: {counted}.", self.total())
        ]];
        if self.later_changes > 0 {
            let count = thousands(self.later_changes);
            lines.push(spans![
                Span::Alarm("Later changes and deletes are not counted"),
                format!(": {count}. For a balance, ask for the extract of a date.")
            ]);
        }
        if let (count, Some(first)) = &self.left_out {
            let why = format!(
                ", since they do not have one number there: {}. The first is ",
                thousands(*count)
            );
            lines.push(spans![
                Span::Alarm("Rows that the sum leaves out"),
                why,
                quoted(first),
                "."
            ]);
        }
        lines
    }

    /// Returns whether the value has exactly one number in the column.
    fn add_value(&mut self, value: &[u8]) -> bool {
        let mut found = Vec::new();
        visit_columns(value, &mut |name, json| {
            if name == self.column {
                found.push(number(json));
            } else if self.counted == 0
                && self.suggested.len() < SUGGESTED_MAX
                && number(json).is_some()
            {
                self.suggested.insert(name.to_owned());
            }
        });
        let [Some([whole, fraction])] = found[..] else { return false };
        (self.total, self.counted) =
            ([self.total[0] + whole, self.total[1] + fraction], self.counted + 1);
        true
    }

    fn total(&self) -> String {
        let [whole, fraction] = self.total;
        let is_negative = whole + fraction.div_euclid(ONE) < 0;
        let [whole, fraction] = if is_negative { [-whole, -fraction] } else { self.total };
        let (whole, fraction) = (
            whole + fraction.div_euclid(ONE),
            format!(".{:0DIGITS_MAX$}", fraction.rem_euclid(ONE)),
        );
        format!(
            "{}{whole}{}",
            if is_negative { "-" } else { "" },
            fraction.trim_end_matches('0').trim_end_matches('.')
        )
    }
}

/// Reads the whole part and the fraction of a number. It may be in quotes, since `import` makes strings of a sheet's numbers.
fn number(json: &str) -> Option<[i128; 2]> {
    let text = json.trim_matches('"');
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    // The sheet keeps a string with an exponent or a leading zero as text.
    let (digits, exponent) =
        digits.split_once(['e', 'E']).filter(|_| text == json).unwrap_or((digits, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    if !are_digits(whole) || !are_digits(fraction) || (whole.len() > 1 && whole.starts_with('0')) {
        return None;
    }
    let before = DIGITS_MAX
        .checked_sub(whole.len())?
        .checked_sub_signed(exponent.parse().ok()?)
        .filter(|it| *it < 2 * DIGITS_MAX)?;
    let digits = format!("{}{whole}{}", "0".repeat(before), fraction.trim_end_matches('0'));
    let digits =
        Some(format!("{digits:0<0$}", 2 * DIGITS_MAX)).filter(|it| it.len() == 2 * DIGITS_MAX)?;
    let (whole, fraction) = digits.split_at(DIGITS_MAX);
    Some([sign * whole.parse::<i128>().ok()?, sign * fraction.parse::<i128>().ok()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(fields: &[&str]) -> (String, u64) {
        let mut sum = Sum::of("a.b", false);
        for field in fields {
            sum.add_value(format!(r#"{{"a":{{"b":{field}}},"a.b":7,"\ud800":8}}"#).as_bytes());
        }
        (sum.total(), sum.counted)
    }

    #[test]
    fn a_sum_is_exact() {
        for (fields, total) in [
            (&["0.1", "\"0.2\"", "-1", "9007199254740993"][..], "9007199254740992.3"),
            (&["0.30000000000000004", "1e3", "-25E-1"], "997.80000000000000004"),
            (&["-0.75", "0.5"], "-0.25"),
            (&["-1.5", "-1.5"], "-3"),
        ] {
            assert_eq!(sum(fields), (total.to_owned(), fields.len() as u64));
        }
    }

    #[test]
    fn only_a_row_with_one_number_is_counted() {
        let odd = [
            "\"call me\"",
            "\"\"",
            "\"0500\"",
            "\"1e3\"",
            "5,\"b\":6",
            "null",
            "1e999",
            "1e-999999999",
        ];
        assert_eq!(sum(&odd), ("0".to_owned(), 0));
    }
}
