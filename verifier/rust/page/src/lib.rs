//! The WebAssembly module of `verify.html`. It decides and words everything, and the page's script only draws the result.
//!
//! Start with three types. A check takes the user's `Files` and the `Form` that they filled in, and returns a `PageReport`.
//!
//! For each check the script makes a new instance. It passes each file in parts, by [`buffer`] and [`append`], and then calls
//! [`check`]. So a panic, which ends an instance, leaves nothing behind.
//!
//! This crate is internal to Conclave, and changes freely between releases.

mod checking;
mod document;
mod extract;
mod records;
mod report;
mod signers;
mod sum;

use checking::Files;
use conclave_protocol::receipt::RECEIPT_BYTES_MAX;
use sha2::Digest as _;
use std::cell::RefCell;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::default();
    static SHEET: RefCell<Vec<u8>> = RefCell::default();
    static FILES: RefCell<Files> = RefCell::default();
}

/// Gives the buffer this length, and returns its address.
#[expect(unsafe_code, reason = "an export")]
#[unsafe(no_mangle)]
pub extern "C" fn buffer(length: usize) -> *mut u8 {
    BUFFER.with_borrow_mut(|bytes| {
        bytes.resize(length, 0);
        bytes.as_mut_ptr()
    })
}

/// Appends the buffer to the receipt (0), the genesis (1), the pin (2) or the document (3). Returns false once the file is too long.
#[expect(unsafe_code, reason = "an export")]
#[unsafe(no_mangle)]
pub extern "C" fn append(file: usize) -> bool {
    FILES.with_borrow_mut(|Files { receipt, genesis, pin, document }| {
        let Some(bytes) = [receipt, genesis, pin].into_iter().nth(file) else {
            document.update(BUFFER.take());
            return true;
        };
        bytes.extend(BUFFER.take());
        bytes.len()
            <= if file == 0 && extract::is_in(bytes) {
                extract::BYTES_MAX
            } else {
                RECEIPT_BYTES_MAX
            }
    })
}

/// Replaces the JSON of a `Form` in the buffer by that of a `PageReport`, and returns its length.
#[expect(unsafe_code, reason = "an export")]
#[unsafe(no_mangle)]
pub extern "C" fn check() -> usize {
    BUFFER.with_borrow_mut(|bytes| {
        let form = serde_json::from_slice(bytes).expect("the page's own JSON");
        let mut report = checking::check(&FILES.take(), &form);
        SHEET.set(std::mem::take(&mut report.sheet));
        *bytes = serde_json::to_vec(&report).expect("plain fields");
        bytes.len()
    })
}

/// Replaces the buffer by the sheet that the check has made, and returns its length. That is 0 if it has made none.
#[expect(unsafe_code, reason = "an export")]
#[unsafe(no_mangle)]
pub extern "C" fn sheet() -> usize {
    BUFFER.set(SHEET.take());
    BUFFER.with_borrow(Vec::len)
}
