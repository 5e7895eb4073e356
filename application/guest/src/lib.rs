//! The functions that a replica gives to a module, made safe. Applications use them through `conclave_application`.

#![cfg(target_arch = "wasm32")]

mod allocator;

pub use allocator::Bump;

use serde_json::value::RawValue;

mod raw {
    // The replica checks each address, and only `take` writes to the module's memory.
    #[link(wasm_import_module = "conclave")]
    unsafe extern "C" {
        pub(crate) safe fn argument(which: u32) -> isize;
        pub(crate) safe fn number(which: u32) -> i64;
        pub(crate) fn take(address: *mut u8);
        pub(crate) safe fn get(key: *const u8, length: usize) -> isize;
        pub(crate) safe fn range(
            from: *const u8,
            from_length: usize,
            to: *const u8,
            to_length: usize,
            limit: usize,
        ) -> isize;
        pub(crate) safe fn put(
            key: *const u8,
            key_length: usize,
            value: *const u8,
            value_length: usize,
        ) -> isize;
        pub(crate) safe fn delete(key: *const u8, length: usize);
        pub(crate) safe fn is_organization(name: *const u8, length: usize) -> u32;
        pub(crate) safe fn emit(
            kind: *const u8,
            kind_length: usize,
            data: *const u8,
            data_length: usize,
        ) -> isize;
        pub(crate) safe fn forget_events(count: u32);
        pub(crate) safe fn sha256(bytes: *const u8, length: usize) -> isize;
        pub(crate) safe fn verify_ed25519(
            key: *const u8,
            key_length: usize,
            message: *const u8,
            message_length: usize,
            signature: *const u8,
            signature_length: usize,
        ) -> u32;
        pub(crate) safe fn finish(status: u32, text: *const u8, length: usize) -> !;
    }
}

/// One of the run's arguments that are bytes.
pub fn argument(which: u32) -> Option<Vec<u8>> {
    take(raw::argument(which))
}

/// One of the run's arguments that are numbers.
pub fn number(which: u32) -> Option<u64> {
    raw::number(which).try_into().ok()
}

/// The value of a key.
pub fn get(key: &[u8]) -> Option<Vec<u8>> {
    take(raw::get(key.as_ptr(), key.len()))
}

/// The keys and values of a range, each after its length.
pub fn range(from: &[u8], to: Option<&[u8]>, limit: usize) -> Vec<u8> {
    let (to, to_length) = to.map_or((std::ptr::null(), usize::MAX), |to| (to.as_ptr(), to.len()));
    take(raw::range(from.as_ptr(), from.len(), to, to_length, limit)).unwrap_or_default()
}

/// Sets a key, or returns the words of a refusal.
pub fn put(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    take(raw::put(key.as_ptr(), key.len(), value.as_ptr(), value.len()))
}

/// Removes a key.
pub fn delete(key: &[u8]) {
    raw::delete(key.as_ptr(), key.len());
}

/// Whether the cluster has an organization of this name.
pub fn is_organization(name: &str) -> bool {
    raw::is_organization(name.as_ptr(), name.len()) != 0
}

/// Emits an event, or returns the words of a refusal.
pub fn emit(kind: &str, data: &str) -> Option<Vec<u8>> {
    take(raw::emit(kind.as_ptr(), kind.len(), data.as_ptr(), data.len()))
}

/// Removes the oldest events.
pub fn forget_events(count: u32) {
    raw::forget_events(count);
}

/// The SHA-256 of these bytes.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let digest = take(raw::sha256(bytes.as_ptr(), bytes.len()));
    digest.and_then(|it| it.try_into().ok()).expect("a digest has 32 bytes")
}

/// Whether this key has signed this message.
pub fn verify_ed25519(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let [key, message, signature] = [key, message, signature].map(|it| (it.as_ptr(), it.len()));
    raw::verify_ed25519(key.0, key.1, message.0, message.1, signature.0, signature.1) != 0
}

/// Takes a row for JSON without parsing it. Only `Table` calls this, for the rows that its index names.
pub fn row_as_json(row: String) -> Box<RawValue> {
    // SAFETY: `Table` indexes only rows that serde_json has written. An application that overwrites one by other means
    // spoils its own reply, within its own instance.
    unsafe { RawValue::from_string_unchecked(row) }
}

/// Ends the run.
pub fn finish(status: u32, text: &str) -> ! {
    raw::finish(status, text.as_ptr(), text.len())
}

fn take(length: isize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; length.try_into().ok()?];
    // SAFETY: the last import has returned this length, and the replica writes exactly so many bytes.
    unsafe { raw::take(bytes.as_mut_ptr()) };
    Some(bytes)
}
