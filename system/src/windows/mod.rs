//! Safe wrappers for the calls of Windows that `std` does not make.

#![expect(unsafe_code)]

pub(crate) mod acl;
#[cfg(feature = "agent")]
pub(crate) mod pipe;

use std::fs::{File, TryLockError};
use std::io;
use std::os::windows::fs::OpenOptionsExt as _;
use std::os::windows::io::AsRawHandle as _;
use std::path::Path;
use std::time::Duration;
use windows_sys::Win32::Foundation::{
    CompareObjectHandles, ERROR_INVALID_FUNCTION, ERROR_LOCK_VIOLATION, ERROR_NOT_SUPPORTED,
    ERROR_SHARING_VIOLATION, FILETIME, WIN32_ERROR,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_APPEND_DATA, FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_DELETE_ON_CLOSE, FILE_TYPE_CHAR,
    FILE_TYPE_DISK, FILE_WRITE_DATA, GetFileType, LockFile,
};
use windows_sys::Win32::System::SystemInformation::GetTickCount64;
use windows_sys::Win32::System::Threading::{GetCurrentProcess, GetProcessTimes};
use windows_sys::core::BOOL;

/// The error for what cannot be done here.
pub(crate) fn lacks(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("Windows has no {what}"))
}

/// Milliseconds since the boot, including sleep and hibernation.
pub(crate) fn tick_count_ms() -> u64 {
    // SAFETY: The call has no arguments.
    unsafe { GetTickCount64() }
}

pub(crate) fn process_time() -> Option<Duration> {
    let [mut created, mut ended, mut kernel, mut user] = [FILETIME::default(); 4];
    // SAFETY: All four pointers lead to variables of this function.
    let succeeded = unsafe {
        GetProcessTimes(GetCurrentProcess(), &mut created, &mut ended, &mut kernel, &mut user)
    };
    let ns =
        |it: FILETIME| (u64::from(it.dwHighDateTime) << 32 | u64::from(it.dwLowDateTime)) * 100;
    check(succeeded).ok().map(|()| Duration::from_nanos(ns(kernel) + ns(user)))
}

pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    let open = |right| {
        File::options().access_mode(right).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
    };
    // A flush needs the right to add either files or directories.
    let synced = open(FILE_WRITE_DATA).or_else(|_| open(FILE_APPEND_DATA))?.sync_all();
    // A file server answers so. It keeps its directories durable by itself.
    let is_needless =
        |it: &io::Error| is(it, ERROR_INVALID_FUNCTION) || is(it, ERROR_NOT_SUPPORTED);
    synced.or_else(|error| if is_needless(&error) { Ok(()) } else { Err(error) })
}

pub(crate) fn is_on_disk(file: &File) -> bool {
    kind(file) == FILE_TYPE_DISK
}

pub(crate) fn is_one_file_or_pipe(one: &File, other: &File) -> bool {
    // SAFETY: Both handles are open.
    let is_same = unsafe { CompareObjectHandles(one.as_raw_handle(), other.as_raw_handle()) };
    is_same != 0 && kind(one) != FILE_TYPE_CHAR
}

pub(crate) fn try_lock_last_byte(file: &File) -> Result<(), TryLockError> {
    // SAFETY: The handle is open.
    let locked = unsafe { LockFile(file.as_raw_handle(), u32::MAX - 1, u32::MAX >> 1, 1, 0) };
    check(locked).map_err(|error| match is(&error, ERROR_LOCK_VIOLATION) {
        true => TryLockError::WouldBlock,
        false => TryLockError::Error(error),
    })
}

/// Creates a file that nobody else can open, and that is deleted when it is closed; `None` if somebody has it open.
pub(crate) fn open_alone(path: &Path) -> io::Result<Option<File>> {
    let mut options = File::options();
    options.write(true).create(true).share_mode(0).custom_flags(FILE_FLAG_DELETE_ON_CLOSE);
    match options.open(path) {
        Err(error) if is(&error, ERROR_SHARING_VIOLATION) => Ok(None),
        opened => opened.map(Some),
    }
}

fn kind(file: &File) -> u32 {
    // SAFETY: The handle is open.
    unsafe { GetFileType(file.as_raw_handle()) }
}

fn check(succeeded: BOOL) -> io::Result<()> {
    if succeeded == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn is(error: &io::Error, code: WIN32_ERROR) -> bool {
    error.raw_os_error() == Some(code.cast_signed())
}
