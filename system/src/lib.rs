//! This crate hides the differences between Linux, macOS and Windows. The command line and the libraries reach the system through it and
//! through the portable part of `std`. A replica also uses what Linux and macOS have in common.
//!
//! Most of it is plain functions. The two main types are [`Access`](private::Access), which says whether other users can reach
//! a file, and [`DirectoryLock`](lock::DirectoryLock), which keeps a second command out of a directory.
//!
//! | module        | what it gives                                                         |
//! |---------------|-----------------------------------------------------------------------|
//! | [`clock`]     | a clock that counts sleep, and a thread's CPU time                    |
//! | [`files`]     | durable names, changed files, free space                              |
//! | [`lock`]      | advisory locks on files and directories                               |
//! | [`owner`]     | returns the files that root makes to a service's user                 |
//! | [`places`]    | where a user's settings and caches lie                                |
//! | [`private`]   | files that only their user can reach                                  |
//! | [`process`]   | limits, process groups and exit codes                                 |
//! | [`shell`]     | wildcards, and commands that a message tells the user to type         |
//! | [`streams`]   | standard input and output, and the terminal                           |
//! | [`usage`]     | the CPU time, memory and files that this process uses                 |
//! | [`users`]     | the ids of users, and the user who has opened a TCP connection        |
//! | `agent`       | a connection to `ssh-agent`; needs the feature `agent`                |
//! | `signals`     | interrupts and hangups; needs the feature `tokio`                     |
//! | `unix_socket` | a listener whose callers the system names; needs the feature `tokio`  |
//!
//! A protection works on every system, or fails with [`std::io::ErrorKind::Unsupported`]. None is silently left out.
//!
//! This crate is internal to Conclave, and changes freely between releases.

#![warn(missing_docs)]

// A browser has only `clock` and `shell`.
#[cfg(feature = "agent")]
pub mod agent;
pub mod clock;
#[cfg(any(unix, windows))]
pub mod files;
#[cfg(any(unix, windows))]
pub mod lock;
#[cfg(any(unix, windows))]
pub mod owner;
#[cfg(any(unix, windows))]
pub mod places;
#[cfg(any(unix, windows))]
pub mod private;
#[cfg(any(unix, windows))]
pub mod process;
pub mod shell;
#[cfg(feature = "tokio")]
pub mod signals;
#[cfg(any(unix, windows))]
pub mod streams;
#[cfg(feature = "tokio")]
pub mod unix_socket;
#[cfg(any(unix, windows))]
pub mod usage;
#[cfg(any(unix, windows))]
pub mod users;
#[cfg(windows)]
mod windows;
