//! The client's end of a named pipe, with a timeout for each read and write.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::windows::fs::OpenOptionsExt as _;
use std::os::windows::io::AsRawHandle as _;
use std::path::Path;
use std::ptr::null_mut;
use std::time::{Duration, Instant};
use windows_sys::Win32::Foundation::{ERROR_IO_PENDING, ERROR_OPERATION_ABORTED, ERROR_PIPE_BUSY};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_OVERLAPPED, ReadFile, SECURITY_IDENTIFICATION, WriteFile,
};
use windows_sys::Win32::System::IO::{CancelIoEx, GetOverlappedResult, OVERLAPPED};
use windows_sys::Win32::System::Threading::WaitForSingleObject;
use windows_sys::core::BOOL;

use super::{check, is};

pub(crate) struct Pipe {
    file: File,
    timeout: Duration,
}

impl Pipe {
    pub(crate) fn connect(name: &Path, timeout: Duration) -> io::Result<Self> {
        // The agents of Git Bash and Cygwin are named by a plain file, into which nothing may be written.
        if !name.to_string_lossy().replace('/', r"\").to_lowercase().starts_with(r"\\.\pipe\") {
            return Err(io::Error::other("it is not a named pipe"));
        }
        let mut options = File::options();
        options.read(true).write(true).custom_flags(FILE_FLAG_OVERLAPPED);
        // The server may learn who calls, but cannot act as this user.
        options.security_qos_flags(SECURITY_IDENTIFICATION);
        let started = Instant::now();
        while started.elapsed() < timeout {
            match options.open(name) {
                Err(error) if is(&error, ERROR_PIPE_BUSY) => {}
                opened => return opened.map(|file| Self { file, timeout }),
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Err(io::ErrorKind::WouldBlock.into())
    }

    /// Starts one transfer. When this returns, the system no longer uses its buffer.
    fn transfer(&self, start: impl FnOnce(*mut OVERLAPPED) -> BOOL) -> io::Result<usize> {
        let (handle, mut state, mut bytes) = (self.file.as_raw_handle(), OVERLAPPED::default(), 0);
        let state = &raw mut state;
        match check(start(state)) {
            Err(error) if !is(&error, ERROR_IO_PENDING) => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let timeout_ms = u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX);
        // SAFETY: The handle is open and has no other transfer. The last call waits until this one has ended or is cancelled.
        let ended = unsafe {
            if WaitForSingleObject(handle, timeout_ms) != 0 {
                CancelIoEx(handle, state);
            }
            GetOverlappedResult(handle, state, &mut bytes, 1)
        };
        match check(ended) {
            Err(error) if is(&error, ERROR_OPERATION_ABORTED) => {
                Err(io::ErrorKind::WouldBlock.into())
            }
            ended => ended.map(|()| bytes as usize),
        }
    }
}

impl Read for Pipe {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let (handle, length) =
            (self.file.as_raw_handle(), into.len().try_into().unwrap_or(u32::MAX));
        // SAFETY: The buffer has this length, and outlives the transfer.
        self.transfer(|state| unsafe {
            ReadFile(handle, into.as_mut_ptr(), length, null_mut(), state)
        })
    }
}

impl Write for Pipe {
    fn write(&mut self, from: &[u8]) -> io::Result<usize> {
        let (handle, length) =
            (self.file.as_raw_handle(), from.len().try_into().unwrap_or(u32::MAX));
        // SAFETY: The buffer has this length, and outlives the transfer.
        self.transfer(|state| unsafe {
            WriteFile(handle, from.as_ptr(), length, null_mut(), state)
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::windows::io::FromRawHandle as _;
    use windows_sys::Win32::Storage::FileSystem::PIPE_ACCESS_DUPLEX;
    use windows_sys::Win32::System::Pipes::CreateNamedPipeW;

    #[test]
    fn a_server_gets_a_request_and_its_silence_ends_in_a_timeout() {
        let name = format!(r"\\.\pipe\conclave-test-{}", std::process::id());
        let wide = Vec::from_iter(name.encode_utf16().chain([0]));
        // SAFETY: The name ends in a zero, and nothing else owns the handle.
        let mut server = unsafe {
            let made =
                CreateNamedPipeW(wide.as_ptr(), PIPE_ACCESS_DUPLEX, 0, 1, 64, 64, 0, null_mut());
            File::from_raw_handle(made)
        };
        let mut client = Pipe::connect(name.as_ref(), Duration::from_millis(100)).unwrap();
        let mut message = [0; 4];
        client.write_all(b"sign").unwrap();
        server.read_exact(&mut message).unwrap();
        assert_eq!(&message, b"sign");
        assert_eq!(client.read(&mut message).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        server.write_all(b"done").unwrap();
        client.read_exact(&mut message).unwrap();
        assert_eq!(&message, b"done");
    }

    #[test]
    fn a_plain_file_is_not_taken_for_a_pipe() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(Pipe::connect(file.path(), Duration::from_secs(1)).is_err());
    }
}
