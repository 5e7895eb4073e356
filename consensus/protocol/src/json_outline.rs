//! Walks a caller's JSON to any depth in linear time, and keeps its digits, its order and its repeated names.
//!
//! serde_json keeps those only in a [`RawValue`], and splitting one reads all of its text. A walk would thus read each byte once
//! for every level above it. Here one pass notes where each array and object ends, and a walk then skips them.

use serde_json::value::RawValue;
use std::sync::Arc;

/// One value within a JSON text.
#[derive(Clone, Debug)]
pub struct JsonPart<'a> {
    text: &'a str,
    /// All arrays and objects of the whole text, in the order in which they begin.
    containers: Arc<Vec<Container>>,
    /// Its own place among them, if it is one.
    index: usize,
}

#[derive(Debug)]
struct Container {
    bytes: usize,
    /// The index of the first container after its end.
    next: usize,
}

impl<'a> JsonPart<'a> {
    /// The outermost value.
    #[must_use]
    pub fn of(json: &'a RawValue) -> Self {
        let text = json.get();
        let (mut containers, mut open, mut at) = (Vec::new(), Vec::new(), 0);
        while let Some(byte) = text.as_bytes().get(at) {
            match byte {
                b'"' => at += string_bytes(&text[at..]) - 1,
                b'[' | b'{' => {
                    open.push((containers.len(), at));
                    containers.push(Container { bytes: 0, next: 0 });
                }
                b']' | b'}' => {
                    let (index, start) = open.pop().expect("a raw value is valid JSON");
                    containers[index] = Container { bytes: at + 1 - start, next: containers.len() };
                }
                _ => {}
            }
            at += 1;
        }
        Self { text, containers: Arc::new(containers), index: 0 }
    }

    /// Its JSON, which is borrowed from the whole text.
    #[must_use]
    pub fn text(&self) -> &'a str {
        self.text
    }

    /// The same as a raw value. This reads all of its text.
    #[must_use]
    pub fn raw(&self) -> &'a RawValue {
        serde_json::from_str(self.text).expect("a part of valid JSON is valid")
    }

    /// The items of an array; `None` for any other value.
    #[must_use]
    pub fn items(&self) -> Option<impl Iterator<Item = Self>> {
        self.text.starts_with('[').then(|| self.children())
    }

    /// The fields of an object, in order and with any repetitions; `None` for any other value, and if a name is not Unicode.
    #[must_use]
    pub fn fields(&self) -> Option<Vec<(String, Self)>> {
        let mut children = self.text.starts_with('{').then(|| self.children())?;
        let pairs = std::iter::from_fn(|| children.next().zip(children.next()));
        pairs.map(|(name, value)| Some((serde_json::from_str(name.text).ok()?, value))).collect()
    }

    /// The values directly within this container. In an object, names and values alternate.
    fn children(&self) -> impl Iterator<Item = Self> {
        let (mut rest, mut next) = (&self.text[1..self.text.len() - 1], self.index + 1);
        let is_separator = |it: char| it == ',' || it == ':' || it.is_ascii_whitespace();
        std::iter::from_fn(move || {
            rest = rest.trim_start_matches(is_separator);
            let index = next;
            let bytes = match rest.as_bytes().first()? {
                b'"' => string_bytes(rest),
                b'[' | b'{' => {
                    next = self.containers[index].next;
                    self.containers[index].bytes
                }
                _ => rest.find(is_separator).unwrap_or(rest.len()),
            };
            let text;
            (text, rest) = rest.split_at(bytes);
            Some(Self { text, containers: Arc::clone(&self.containers), index })
        })
    }
}

/// The length of the string with which this JSON begins, including its quotation marks.
fn string_bytes(json: &str) -> usize {
    let mut at = 1;
    loop {
        match json.as_bytes()[at] {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json_fields::of_object;

    fn splits_as_serde_does(part: &JsonPart<'_>) {
        let items = serde_json::from_str::<Vec<&RawValue>>(part.text()).ok();
        assert_eq!(
            part.items().map(|it| Vec::from_iter(it.map(|it| it.text()))),
            items.map(|it| Vec::from_iter(it.into_iter().map(RawValue::get)))
        );
        let fields = of_object(part.raw()).ok();
        assert_eq!(
            part.fields().map(|it| Vec::from_iter(it.into_iter().map(|it| (it.0, it.1.text())))),
            fields.map(|it| Vec::from_iter(it.into_iter().map(|it| (it.0, it.1.get()))))
        );
        let values = part.fields().into_iter().flatten().map(|(_, value)| value);
        part.items().into_iter().flatten().chain(values).for_each(|it| splits_as_serde_does(&it));
    }

    #[test]
    fn every_part_has_the_text_that_serde_finds() {
        let scalars = ["0", "-1.50e+3", "null", r#""""#, r#""]}\"\\""#, r#""é,:[{ ""#, "[]", "{ }"];
        let mut values = Vec::from(scalars.map(String::from));
        for pattern in ["[A,B]", "[ A\t,\r\nB ]", r#"{"a" : A,"\u0061":B}"#, r#"{"\ud800":A}"#] {
            let some = Vec::from_iter(values.iter().step_by(values.len() / 8).cloned());
            for (a, b) in some.iter().flat_map(|a| some.iter().map(move |b| (a, b))) {
                values.push(pattern.replace('A', a).replace('B', b));
            }
        }
        for json in values {
            splits_as_serde_does(&JsonPart::of(serde_json::from_str(&json).unwrap()));
        }
    }

    #[test]
    fn a_million_levels_need_no_stack_and_no_second_reading() {
        let json = "[".repeat(1_000_000) + &"]".repeat(1_000_000);
        let root = JsonPart::of(serde_json::from_str(&json).unwrap());
        let levels = std::iter::successors(Some(root), |it| it.items()?.next());
        assert_eq!(levels.count(), 1_000_000);
    }
}
