//! Numbers and lists as parts of a sentence.

/// A count with thousands separated: `1,234,567`.
#[must_use]
pub fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Each remark with its count, unless that is 0.
pub fn counted_remarks(remarks: impl IntoIterator<Item = (String, u64)>) -> Vec<String> {
    let remarks = remarks.into_iter().filter(|(_, count)| *count > 0);
    remarks.map(|(what, count)| format!("{what}: {}", thousands(count))).collect()
}

/// Joins items as in "a, b and c".
pub fn listed(items: impl IntoIterator<Item = String>) -> String {
    match &Vec::from_iter(items)[..] {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        items => items.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        for (number, text) in [(0, "0"), (999, "999"), (1000, "1,000"), (1_234_567, "1,234,567")] {
            assert_eq!(thousands(number), text);
        }
    }
}
