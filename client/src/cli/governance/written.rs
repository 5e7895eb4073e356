//! An application's rows as they would be after a run.

use conclave_application::Refused;
use conclave_application::host::{Rows, Visitor, Writes};
use std::ops::{Bound, ControlFlow};

/// Rows with the writes of a run on top.
pub(super) struct WrittenRows<'a, R> {
    pub(super) rows: &'a R,
    pub(super) writes: &'a Writes,
}

impl<R: Rows> Rows for WrittenRows<'_, R> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        self.writes.get(key).map_or_else(|| self.rows.get(key), |value| Ok(value.clone()))
    }

    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused> {
        let range = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let puts = self
            .writes
            .range::<[u8], _>(range)
            .filter_map(|(key, value)| Some((&key[..], value.as_deref()?)));
        let (mut puts, mut flow) = (puts.peekable(), ControlFlow::Continue(()));
        self.rows.visit(from, to, &mut |key, value| {
            flow = std::iter::from_fn(|| puts.next_if(|put| put.0 < key))
                .try_for_each(|(key, value)| visitor(key, value));
            if flow.is_continue() && !self.writes.contains_key(key) {
                flow = visitor(key, value);
            }
            flow
        })?;
        if flow.is_continue() {
            let _ = puts.try_for_each(|(key, value)| visitor(key, value));
        }
        Ok(())
    }

    fn is_organization(&self, name: &str) -> bool {
        self.rows.is_organization(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys b, d and f, each with the value 0.
    struct Old;

    impl Rows for Old {
        fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
            Ok(Some(b"0".to_vec()))
        }

        fn visit(&self, _: &[u8], _: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused> {
            let _ = [b"b", b"d", b"f"].into_iter().try_for_each(|key| visitor(key, b"0"));
            Ok(())
        }

        fn is_organization(&self, _: &str) -> bool {
            false
        }
    }

    #[test]
    fn writes_add_replace_and_hide_rows_in_the_order_of_their_keys() {
        let put = |key: &str| (key.into(), Some(b"1".to_vec()));
        let writes = Writes::from([put("a"), put("b"), (b"d".to_vec(), None), put("g"), put("z")]);
        let rows = WrittenRows { rows: &Old, writes: &writes };
        for (most, expected) in [(9, "a1b1f0g1"), (2, "a1b1"), (1, "a1")] {
            let mut seen = Vec::new();
            let mut visitor = |key: &[u8], value: &[u8]| {
                seen.extend([key, value].concat());
                if seen.len() < 2 * most {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            };
            rows.visit(b"", Some(b"z"), &mut visitor).unwrap();
            assert_eq!(seen, expected.as_bytes());
        }
        assert_eq!((rows.get(b"d").unwrap(), rows.get(b"f").unwrap()), (None, Some(b"0".to_vec())));
    }
}
