//! The rows as a module has them: the replica keeps them, and counts the fuel.

use super::Row;
use crate::Refused;
use crate::interface::number;
use std::marker::PhantomData;

#[derive(Default)]
pub(crate) struct Store<'a>(PhantomData<&'a ()>);

impl Store<'_> {
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        Ok(conclave_guest::get(key))
    }

    pub(super) fn put(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), Refused> {
        unless_refused(conclave_guest::put(key, &value))
    }

    pub(super) fn emit(&mut self, kind: &str, data: &str) -> Result<(), Refused> {
        unless_refused(conclave_guest::emit(kind, data))
    }

    pub(super) fn forget_events(&mut self, count: u32) -> Result<(), Refused> {
        conclave_guest::forget_events(count);
        Ok(())
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> Result<(), Refused> {
        conclave_guest::delete(key);
        Ok(())
    }

    pub(super) fn range(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Row>, Refused> {
        let bytes = conclave_guest::range(from, to, limit);
        let mut rest = &bytes[..];
        let mut next = || {
            let length = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
            rest.split_off(..length as usize).map(<[u8]>::to_vec)
        };
        Ok(std::iter::from_fn(|| next().zip(next())).collect())
    }

    pub(super) fn height(&self) -> u64 {
        conclave_guest::number(number::HEIGHT).unwrap_or_default()
    }

    pub(super) fn time_ms(&self) -> u64 {
        conclave_guest::number(number::TIME).unwrap_or_default()
    }

    pub(super) fn is_organization(&self, name: &str) -> bool {
        conclave_guest::is_organization(name)
    }

    pub(super) fn burn(&self, _: u64) -> Result<(), Refused> {
        Ok(())
    }
}

fn unless_refused(refusal: Option<Vec<u8>>) -> Result<(), Refused> {
    refusal.map_or(Ok(()), |words| Err(String::from_utf8(words).unwrap_or_default().into()))
}
