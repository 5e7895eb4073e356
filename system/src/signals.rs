//! The signals by which a user or a service manager ends a command, or makes it read its files again.

use std::io;

#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

/// A request to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interrupt {
    /// SIGINT, or Ctrl+C.
    Typed,
    /// SIGTERM; on Windows Ctrl+Break, or the closing of the window.
    Terminate,
}

/// The requests to end, which no longer end this process once this exists.
#[derive(Debug)]
pub struct Interrupts(#[cfg(unix)] (Signal, Signal), #[cfg(windows)] (CtrlC, CtrlBreak, CtrlClose));

impl Interrupts {
    /// Starts to catch them. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn catch() -> io::Result<Self> {
        #[cfg(unix)]
        return Ok(Self((signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)));
        #[cfg(windows)]
        Ok(Self((ctrl_c()?, ctrl_break()?, ctrl_close()?)))
    }

    /// Waits for the next one. Cancel safe.
    pub async fn next(&mut self) -> Interrupt {
        #[cfg(unix)]
        let (typed, terminate) = (&mut self.0.0, self.0.1.recv());
        #[cfg(windows)]
        let (typed, terminate) = {
            let (typed, broken, closed) = &mut self.0;
            (typed, async {
                tokio::select! { it = broken.recv() => it, it = closed.recv() => it }
            })
        };
        tokio::select! {
            _ = typed.recv() => Interrupt::Typed,
            _ = terminate => Interrupt::Terminate,
        }
    }
}

/// SIGHUP, which no longer ends this process once this exists. Windows has no such signal.
#[derive(Debug)]
pub struct Hangups(#[cfg(unix)] Signal);

impl Hangups {
    /// Starts to catch them. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn catch() -> io::Result<Self> {
        #[cfg(unix)]
        return signal(SignalKind::hangup()).map(Self);
        #[cfg(windows)]
        Ok(Self())
    }

    /// Waits for the next one. Cancel safe.
    pub async fn next(&mut self) {
        #[cfg(unix)]
        self.0.recv().await;
        #[cfg(windows)]
        std::future::pending::<()>().await;
    }
}
