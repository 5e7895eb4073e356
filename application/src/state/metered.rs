//! The rows as a replica has them during a run: with the writes held back, and fuel for each step.

use super::Row;
use crate::rows::{Emitted, Environment, Rows, Writes, is_valid_name};
use crate::{Refused, fuel};
use std::cell::Cell;
use std::ops::{Bound, ControlFlow};

/// The most bytes of an event's data.
const EVENT_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Store<'a> {
    rows: &'a dyn Rows,
    environment: Environment,
    pub(crate) writes: Writes,
    pub(crate) events: Vec<Emitted>,
    pub(crate) forgotten: u64,
    burnt: Cell<u64>,
}

impl<'a> Store<'a> {
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        self.burn(fuel::cost(fuel::READ, key.len()))?;
        let value = match self.writes.get(key) {
            Some(written) => written.clone(),
            None => self.rows.get(key)?,
        };
        self.burn(fuel::cost(0, value.as_ref().map_or(0, Vec::len)))?;
        Ok(value)
    }

    pub(super) fn put(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), Refused> {
        if key.len() > self.environment.key_bytes_max {
            return Err("a key is longer than the cluster allows".into());
        }
        if value.len() > self.environment.value_bytes_max {
            return Err("a value is larger than the cluster allows".into());
        }
        self.write(key, Some(value))
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> Result<(), Refused> {
        self.write(key, None)
    }

    pub(crate) fn emit(&mut self, kind: &str, data: &str) -> Result<(), Refused> {
        if !is_valid_name(kind) {
            return Err("an event's kind has 1 to 64 of the characters a-z, 0-9, - and _".into());
        }
        if data.len() > EVENT_BYTES_MAX {
            return Err("an event may have at most 64 KiB of data".into());
        }
        self.burn(fuel::cost(fuel::WRITE, kind.len() + data.len()))?;
        self.events.push(Emitted { kind: kind.to_owned(), data: data.to_owned() });
        Ok(())
    }

    pub(super) fn forget_events(&mut self, count: u32) -> Result<(), Refused> {
        self.burn(fuel::WRITE * u64::from(count))?;
        self.forgotten += u64::from(count);
        Ok(())
    }

    pub(super) fn range(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Row>, Refused> {
        self.burn(fuel::cost(fuel::READ, from.len() + to.map_or(0, <[u8]>::len)))?;
        let mut found = Vec::new();
        if limit == 0 || to.is_some_and(|to| to <= from) {
            return Ok(found);
        }
        let mut take = |key: &[u8], value: Option<&[u8]>| {
            let paid = self.burn(fuel::cost(fuel::READ, key.len() + value.map_or(0, <[u8]>::len)));
            found.extend(value.map(|value| (key.to_vec(), value.to_vec())));
            if paid.is_ok() && found.len() < limit {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let mut writes = self.writes.range::<[u8], _>(bounds).peekable();
        let mut merge = |key: &[u8], stored: &[u8]| {
            while let Some((key, value)) = writes.next_if(|(it, _)| it.as_slice() < key) {
                take(key, value.as_deref())?;
            }
            let written = writes.next_if(|(it, _)| it.as_slice() == key);
            take(key, written.map_or(Some(stored), |(_, value)| value.as_deref()))
        };
        let mut flow = ControlFlow::Continue(());
        self.rows.visit(from, to, &mut |key, stored| {
            flow = merge(key, stored);
            flow
        })?;
        if flow.is_continue() {
            let _ = writes.try_for_each(|(key, value)| take(key, value.as_deref()));
        }
        self.burn(0).map(|()| found)
    }

    pub(super) fn height(&self) -> u64 {
        self.environment.height
    }

    pub(super) fn time_ms(&self) -> u64 {
        self.environment.time_ms
    }

    pub(super) fn is_organization(&self, name: &str) -> bool {
        self.rows.is_organization(name)
    }

    pub(super) fn burn(&self, fuel: u64) -> Result<(), Refused> {
        self.burnt.set(self.burnt.get().saturating_add(fuel));
        if self.is_out_of_fuel() { Err("no fuel is left".into()) } else { Ok(()) }
    }

    pub(crate) fn fuel_left(&self) -> u64 {
        self.environment.fuel.saturating_sub(self.burnt.get())
    }

    pub(crate) fn new(rows: &'a dyn Rows, environment: Environment) -> Self {
        Self {
            rows,
            environment,
            writes: Writes::new(),
            events: Vec::new(),
            forgotten: 0,
            burnt: Cell::new(0),
        }
    }

    fn is_out_of_fuel(&self) -> bool {
        self.burnt.get() > self.environment.fuel
    }

    pub(crate) fn fuel_used(&self) -> u64 {
        self.burnt.get().min(self.environment.fuel)
    }

    fn write(&mut self, key: &[u8], value: Option<Vec<u8>>) -> Result<(), Refused> {
        self.burn(fuel::cost(fuel::WRITE, key.len() + value.as_ref().map_or(0, Vec::len)))?;
        self.writes.insert(key.to_vec(), value);
        Ok(())
    }
}
