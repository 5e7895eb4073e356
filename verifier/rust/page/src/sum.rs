//! Adds up one field of an extract's rows, without rounding.

use conclave_config::program::words::thousands;
use conclave_protocol::json_fields::{self, Lists};
use conclave_sheet::escapes::without_lone_surrogates;

use crate::report::{Line, Span, quoted, spans};

/// The most digits of a number before its point, and after it. No extract has enough rows for their sum to overflow.
const WHOLE_DIGITS_MAX: usize = 20;
const FRACTION_DIGITS_MAX: usize = 9;

/// The sum so far.
pub(crate) struct Sum<'a> {
    /// The name of the field's column.
    field: &'a str,
    /// In units of the last digit that a fraction may have.
    total: i128,
    /// The number of rows that have exactly one number in the field.
    counted: u64,
}

impl<'a> Sum<'a> {
    pub(crate) fn of(field: &'a str) -> Self {
        Self { field, total: 0, counted: 0 }
    }

    pub(crate) fn add(&mut self, value: &[u8]) {
        let json = str::from_utf8(value).map(without_lone_surrogates).unwrap_or_default();
        let (Ok(json), mut found) = (serde_json::from_str(&json), Vec::new()) else { return };
        json_fields::visit(json, Lists::Whole, &mut |path, field| {
            if path == self.field || (path.is_empty() && self.field == "value") {
                found.push(units(field.get()));
            }
        });
        if let [Some(units)] = found[..] {
            (self.total, self.counted) = (self.total + units, self.counted + 1);
        }
    }

    /// The result, and how many of all `rows` it leaves out.
    pub(crate) fn lines(&self, rows: u64) -> Vec<Line> {
        let (field, counted) = (quoted(self.field), thousands(self.counted));
        if self.counted == 0 {
            return vec![spans!["No row has a number in the field ", field, "."]];
        }
        let mut lines = vec![spans![
            "The field ",
            field,
            format!(" adds up to {}. Rows counted: {counted}.", self.total())
        ]];
        if rows > self.counted {
            let others = thousands(rows - self.counted);
            lines.push(spans![
                Span::Alarm("Rows that the sum leaves out"),
                format!(", since they have no plain number there: {others}.")
            ]);
        }
        lines
    }

    fn total(&self) -> String {
        let digits = format!("{:01$}", self.total.unsigned_abs(), FRACTION_DIGITS_MAX + 1);
        let (whole, fraction) = digits.split_at(digits.len() - FRACTION_DIGITS_MAX);
        let (sign, fraction) =
            (if self.total < 0 { "-" } else { "" }, fraction.trim_end_matches('0'));
        format!("{sign}{whole}{}{fraction}", if fraction.is_empty() { "" } else { "." })
    }
}

/// Reads a decimal number. It may be in quotes, since `import` makes strings of a sheet's numbers.
fn units(json: &str) -> Option<i128> {
    let number = json.trim_matches('"');
    let (sign, digits) = number.strip_prefix('-').map_or((1, number), |digits| (-1, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    let fits = |part: &str, most| {
        (1..=most).contains(&part.len()) && part.bytes().all(|it| it.is_ascii_digit())
    };
    (fits(whole, WHOLE_DIGITS_MAX) && fits(fraction, FRACTION_DIGITS_MAX)).then_some(())?;
    Some(sign * format!("{whole}{fraction:0<FRACTION_DIGITS_MAX$}").parse::<i128>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_is_exact_and_counts_only_rows_with_one_plain_number() {
        let mut sum = Sum::of("a.b");
        for field in [
            "0.1",
            "\"0.2\"",
            "-1",
            "9007199254740993",
            "1e3",
            "\"call me\"",
            "\"\"",
            "5,\"b\":6",
            "null",
        ] {
            sum.add(format!(r#"{{"a":{{"b":{field}}},"a.b":7,"\ud800":8}}"#).as_bytes());
        }
        assert_eq!((sum.total().as_str(), sum.counted), ("9007199254740992.3", 4));
    }
}
