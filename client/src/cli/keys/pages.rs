//! Reads a range in pages, because one answer carries at most 1 MiB.

use conclave_client_lib::{Client, ClientError, Committed};
use conclave_protocol::kv::{KeyValue, prefix_end};

/// The keys of a range that are still to be read.
pub(crate) struct Pages<'a> {
    client: &'a Client,
    from: Option<Vec<u8>>,
    to: Option<Vec<u8>>,
    /// The most keys that are still to be read; `None` for no limit.
    left: Option<u32>,
    /// Whether a range that takes several answers is refused, because a receipt proves only one.
    pub(crate) in_one_answer: bool,
}

/// The content of one answer.
pub(crate) struct Page {
    pub(crate) entries: Vec<KeyValue>,
    /// Whether the range has more keys than the limit allows.
    pub(crate) more: bool,
    pub(crate) committed: Committed,
}

impl<'a> Pages<'a> {
    /// The keys from `from` up to `to`, `limit` of them at most.
    pub(crate) fn new(
        client: &'a Client,
        from: Vec<u8>,
        to: Option<Vec<u8>>,
        limit: Option<u32>,
    ) -> Self {
        Self { client, from: Some(from), to, left: limit, in_one_answer: false }
    }

    /// Whether another page follows.
    pub(crate) fn has_more(&self) -> bool {
        self.from.is_some()
    }

    /// The next page; `None` after the last one. Even an empty range has one page.
    pub(crate) async fn next(&mut self) -> Result<Option<Page>, ClientError> {
        let Some(from) = self.from.take() else { return Ok(None) };
        let limit = self.left.unwrap_or(0);
        let (entries, more, committed) =
            self.client.range(&from, self.to.as_deref(), limit).await?;
        if let Some(left) = &mut self.left {
            *left = left.saturating_sub(u32::try_from(entries.len()).unwrap_or(*left));
        }
        if more && self.left != Some(0) {
            let key_bytes_max = self.client.limits().key_bytes_max as usize;
            let next = entries.last().and_then(|last| key_after(&last.key, key_bytes_max));
            self.from = next.filter(|next| self.to.as_ref().is_none_or(|to| next < to));
        }
        if self.in_one_answer && self.from.is_some() {
            return Err(ClientError::Invalid(
                "a receipt proves one reply, which carries at most 1 MiB, and these keys take more than one: ask for \
                 fewer keys"
                    .to_owned(),
            ));
        }
        Ok(Some(Page { entries, more: more && self.left == Some(0), committed }))
    }
}

/// The least key greater than `key`, where keys have at most `key_bytes_max` bytes; `None` if there is none.
///
/// Usually that is `key` with a zero byte appended. A key of the greatest length cannot be extended like that, because
/// a cluster refuses a read whose keys are too long.
pub(crate) fn key_after(key: &[u8], key_bytes_max: usize) -> Option<Vec<u8>> {
    if key.len() < key_bytes_max { Some([key, &[0]].concat()) } else { prefix_end(key) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_after_another_is_never_longer_than_a_key_may_be() {
        for (key, next) in [
            (&b"ab"[..], Some(&b"ab\0"[..])),
            (b"", Some(b"\0")),
            (b"abc", Some(b"abd")),
            (b"ab\xff", Some(b"ac")),
            (b"\xff\xff\xff", None),
            (b"\xff\xff", Some(b"\xff\xff\0")),
        ] {
            assert_eq!(key_after(key, 3).as_deref(), next, "{key:?}");
        }
    }

    #[test]
    fn no_key_lies_between_a_key_and_the_one_after_it() {
        let letters = [0, 1, 0xfe, 0xff];
        let mut keys: Vec<Vec<u8>> = vec![Vec::new()];
        for length in 1..=3 {
            let longer: Vec<Vec<u8>> = keys
                .iter()
                .filter(|key| key.len() == length - 1)
                .flat_map(|key| letters.map(|letter| [key.as_slice(), &[letter]].concat()))
                .collect();
            keys.extend(longer);
        }
        for key in &keys {
            let next = key_after(key, 3);
            assert!(next.as_ref().is_none_or(|next| next > key && next.len() <= 3));
            let between =
                |other: &&Vec<u8>| *other > key && next.as_ref().is_none_or(|next| *other < next);
            assert_eq!(keys.iter().find(between), None, "behind {key:?}");
        }
    }
}
