//! The functions that a module imports. Each pays before it touches any bytes, and none calls the module.

use crate::{limits, price};
use conclave_application::host::{emit_text, fuel_left};
use conclave_application::interface::{argument, kind, number};
use conclave_application::{Caller, Role, State};
use conclave_crypto::{mistake, strict};
use wasmi::errors::MemoryError;
use wasmi::{AsContextMut, Error, Func, Global, Memory, ResourceLimiter, Store, TrapCode, Val};
use wasmi_core::LimiterError;

/// The result of an import that has no bytes.
const NONE: i32 = -1;

/// The arguments of a run.
#[derive(Clone, Copy, Default)]
pub(crate) struct Arguments<'a> {
    pub(crate) kind: u32,
    pub(crate) input: &'a str,
    pub(crate) caller: Option<&'a Caller>,
    pub(crate) previous: Option<u32>,
    pub(crate) name: &'a str,
    pub(crate) version: u32,
}

/// The replica's side of one instance.
pub(crate) struct Host<'a, 'rows> {
    state: &'a mut State<'rows>,
    arguments: Arguments<'a>,
    /// The instance's memory and fuel counter.
    pub(crate) exports: Option<(Memory, Global)>,
    /// The value to which the counter was set last.
    lent: i64,
    /// The bytes for `take`.
    waiting: Option<Vec<u8>>,
    /// The status and the text of `finish`.
    pub(crate) finished: Option<(u32, String)>,
    pub(crate) allocator: Allocator,
}

/// Bounds the memory, and tells the limit apart from this machine's lack of memory.
#[derive(Default)]
pub(crate) struct Allocator {
    pub(crate) has_failed: bool,
}

type Context<'c, 'a, 'rows> = wasmi::Caller<'c, Host<'a, 'rows>>;

/// The import of this name, which the checker has accepted.
pub(crate) fn import(store: &mut Store<Host<'_, '_>>, name: &str) -> Func {
    /// Makes an import of a body that returns `None` to end the run.
    macro_rules! wrap {
        ($($parameter:ident),* => $body:expr) => {
            Func::wrap(store, |context: Context<'_, '_, '_>, $($parameter: u32),*| serve(context, $body))
        };
    }
    match name {
        "argument" => {
            wrap!(which => |host, _| host.offer(host.argument(which)?.map(<[u8]>::to_vec)))
        }
        "number" => {
            wrap!(which => |host, _| Some(host.number(which)?.map_or(NONE.into(), u64::cast_signed)))
        }
        "take" => wrap!(address => |host, memory| host.take(memory, address)),
        "get" => wrap!(key, length => |host, memory| {
            host.offer(host.state.get_bytes(host.read(memory, key, length)?).ok()?)
        }),
        "range" => wrap!(from, from_length, to, to_length, limit => |host, memory| {
            let from = host.read(memory, from, from_length)?;
            let to = if to_length == u32::MAX { None } else { Some(host.read(memory, to, to_length)?) };
            host.range(from, to, limit)
        }),
        "put" => wrap!(key, key_length, value, value_length => |host, memory| {
            let (key, value) = (host.read(memory, key, key_length)?, host.read(memory, value, value_length)?);
            let refusal = host.writable()?.put_bytes(key, value).err();
            host.offer(refusal.map(|it| it.reason().into()))
        }),
        "delete" => wrap!(key, length => |host, memory| {
            let key = host.read(memory, key, length)?;
            host.writable()?.delete(key).ok()
        }),
        "is_organization" => wrap!(name, length => |host, memory| {
            Some(u32::from(host.state.is_organization(host.text(memory, name, length)?)))
        }),
        "emit" => wrap!(kind, kind_length, data, data_length => |host, memory| {
            let (kind, data) = (host.text(memory, kind, kind_length)?, host.text(memory, data, data_length)?);
            let refusal = emit_text(host.writable()?, kind, data).err();
            host.offer(refusal.map(|it| it.reason().into()))
        }),
        "forget_events" => wrap!(count => |host, _| host.writable()?.forget_events(count).ok()),
        "sha256" => wrap!(bytes, length => |host, memory| {
            let digest = crate::digest(host.read_to_hash(memory, bytes, length)?);
            host.offer(Some(digest.as_bytes().into()))
        }),
        "verify_ed25519" => {
            wrap!(key, key_length, message, length, signature, signature_length => |host, memory| {
                host.state.burn(price::SIGNATURE).ok()?;
                let (key, signature) = (host.read(memory, key, key_length)?, host.read(memory, signature, signature_length)?);
                Some(u32::from(strict::verify_bytes(key, host.read_to_hash(memory, message, length)?, signature)))
            })
        }
        "finish" => wrap!(status, text, length => |host, memory| {
            host.finished = Some((status, host.text(memory, text, length)?.to_owned()));
            None::<()>
        }),
        _ => unreachable!("the checker knows no import {name}"),
    }
}

fn serve<'a, 'rows, T>(
    mut context: Context<'_, 'a, 'rows>,
    body: impl FnOnce(&mut Host<'a, 'rows>, &mut [u8]) -> Option<T>,
) -> Result<T, Error> {
    settle(&mut context);
    let (memory, _) = context.data().exports.expect("no code runs before the instance exists");
    let (memory, host) = memory.data_and_store_mut(&mut context);
    let result = host.state.burn(price::IMPORT).ok().and_then(|()| body(host, memory));
    settle(&mut context);
    result.ok_or_else(|| TrapCode::UnreachableCodeReached.into())
}

/// Charges the state for what the counter has lost, and sets the counter to the fuel that is left.
pub(crate) fn settle<'a, 'rows: 'a>(mut context: impl AsContextMut<Data = Host<'a, 'rows>>) {
    let mut context = context.as_context_mut();
    let Some((_, counter)) = context.data().exports else { return };
    let left = counter.get(&context).i64().expect("the counter is an i64");
    let host = context.data_mut();
    // The state remembers that its fuel has run out.
    let _ = host.state.burn(host.lent.saturating_sub(left).max(0).cast_unsigned());
    let lent = i64::try_from(fuel_left(host.state)).unwrap_or(i64::MAX);
    host.lent = lent;
    counter.set(context, Val::I64(lent)).expect("the counter is a mutable i64");
}

impl<'a, 'rows> Host<'a, 'rows> {
    pub(crate) fn new(state: &'a mut State<'rows>, arguments: Arguments<'a>) -> Self {
        Self {
            state,
            arguments,
            exports: None,
            lent: 0,
            waiting: None,
            finished: None,
            allocator: Allocator::default(),
        }
    }

    fn read<'m>(&self, memory: &'m [u8], address: u32, length: u32) -> Option<&'m [u8]> {
        if !mistake!("module-arguments-are-free") {
            self.state.burn(length.into()).ok()?;
        }
        memory.get(address as usize..)?.get(..length as usize)
    }

    fn read_to_hash<'m>(&self, memory: &'m [u8], address: u32, length: u32) -> Option<&'m [u8]> {
        self.state.burn(price::HASHED_BYTE * u64::from(length)).ok()?;
        self.read(memory, address, length)
    }

    fn text<'m>(&self, memory: &'m [u8], address: u32, length: u32) -> Option<&'m str> {
        str::from_utf8(self.read(memory, address, length)?).ok()
    }

    /// Keeps a result for `take`, and returns its length.
    fn offer(&mut self, result: Option<Vec<u8>>) -> Option<i32> {
        let length = result.as_ref().map(Vec::len);
        self.state.burn(length.unwrap_or(0) as u64).ok()?;
        self.waiting = result;
        length.map_or(Some(NONE), |length| length.try_into().ok())
    }

    fn take(&mut self, memory: &mut [u8], address: u32) -> Option<()> {
        let bytes = self.waiting.take()?;
        memory.get_mut(address as usize..)?.get_mut(..bytes.len())?.copy_from_slice(&bytes);
        Some(())
    }

    fn range(&mut self, from: &[u8], to: Option<&[u8]>, limit: u32) -> Option<i32> {
        let mut bytes = Vec::new();
        for part in self
            .state
            .range_bytes(from, to, limit as usize)
            .ok()?
            .into_iter()
            .flat_map(<[_; 2]>::from)
        {
            bytes.extend(u32::try_from(part.len()).ok()?.to_le_bytes());
            bytes.extend(part);
        }
        self.offer(Some(bytes))
    }

    /// The writes of every run are applied, so a reader's ordered query must make none.
    fn writable(&mut self) -> Option<&mut State<'rows>> {
        let may_write = matches!(
            self.arguments.kind,
            kind::DEPLOY | kind::CALL | kind::CONFIGURE | kind::TABLES
        );
        (may_write || mistake!("module-query-writes")).then_some(self.state)
    }

    fn argument(&self, which: u32) -> Option<Option<&'a [u8]>> {
        let Arguments { input, caller, name, .. } = self.arguments;
        Some(match which {
            argument::INPUT => Some(input.as_bytes()),
            argument::ORGANIZATION => caller.map(|it| it.organization.as_bytes()),
            argument::KEY => caller.map(|it| &it.key[..]),
            argument::PREFIX => caller.map(|it| &it.prefix[..]),
            argument::NAME => Some(name.as_bytes()),
            _ => return None,
        })
    }

    fn number(&self, which: u32) -> Option<Option<u64>> {
        let Arguments { caller, previous, version, .. } = self.arguments;
        Some(match which {
            number::HEIGHT => Some(self.state.height()),
            number::TIME => Some(self.state.time_ms()),
            number::PREVIOUS => previous.map(u64::from),
            number::ROLE => caller.map(|it| u64::from(it.role == Role::Writer)),
            number::VERSION => Some(version.into()),
            _ => return None,
        })
    }
}

impl ResourceLimiter for Allocator {
    fn memory_growing(
        &mut self,
        _: usize,
        desired: usize,
        own_limit: Option<usize>,
    ) -> Result<bool, LimiterError> {
        Ok(desired <= limits::MEMORY_BYTES && own_limit.is_none_or(|limit| desired <= limit))
    }

    fn memory_grow_failed(&mut self, _: &MemoryError) -> Result<(), LimiterError> {
        self.has_failed = true;
        Ok(())
    }

    fn table_growing(
        &mut self,
        _: usize,
        _: usize,
        _: Option<usize>,
    ) -> Result<bool, LimiterError> {
        Ok(true)
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        1
    }

    fn memories(&self) -> usize {
        1
    }
}
