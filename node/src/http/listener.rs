//! Limits how many HTTP connections are open and for how long, so that HTTP leaves descriptors to the storage and no
//! client can keep others from being served.

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use parking_lot::Mutex;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

/// Accepts a connection only while fewer than the maximum are open; more of them wait in the system's queue.
pub(super) struct LimitedListener {
    listener: TcpListener,
    permits: Arc<Semaphore>,
    time_max: Duration,
}

impl LimitedListener {
    /// At most `connections_max` at once, each closed after `time_max`, whatever its client does.
    pub(super) fn new(listener: TcpListener, connections_max: usize, time_max: Duration) -> Self {
        Self { listener, permits: Arc::new(Semaphore::new(connections_max)), time_max }
    }
}

impl Listener for LimitedListener {
    type Io = LimitedConnection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (LimitedConnection, SocketAddr) {
        let permit = Arc::clone(&self.permits).acquire_owned().await.expect("it is never closed");
        let (stream, address) = Listener::accept(&mut self.listener).await;
        let deadline = Deadline(Arc::new(Mutex::new(Box::pin(sleep(self.time_max)))));
        (LimitedConnection { stream, deadline, _permit: permit }, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// The time at which a connection ends. A handler may move it once it knows that the client is the operator.
#[derive(Clone)]
pub(super) struct Deadline(Arc<Mutex<Pin<Box<Sleep>>>>);

impl Deadline {
    /// Moves the deadline to this long after now.
    pub(super) fn set_after(&self, time: Duration) {
        self.0.lock().as_mut().reset(Instant::now() + time);
    }
}

impl Connected<IncomingStream<'_, LimitedListener>> for Deadline {
    fn connect_info(stream: IncomingStream<'_, LimitedListener>) -> Self {
        stream.io().deadline.clone()
    }
}

/// A connection that can be neither read nor written after its deadline. Traffic does not extend the deadline: otherwise
/// a client that sends or takes a byte now and then would never reach it.
pub(super) struct LimitedConnection {
    stream: TcpStream,
    deadline: Deadline,
    _permit: OwnedSemaphorePermit,
}

impl LimitedConnection {
    fn check_deadline(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.deadline.0.lock().as_mut().poll(context) {
            Poll::Ready(()) => Err(io::ErrorKind::TimedOut.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl AsyncRead for LimitedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_deadline(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for LimitedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_deadline(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::{CurrentRun, router};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    /// Far above what anything here takes on a busy machine.
    const LONG: Duration = Duration::from_secs(30);

    async fn bind() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("the listener is bound");
        (listener, address)
    }

    /// Sends this and then, if `dribbles`, single bytes for as long as the server takes them. Returns the server's
    /// answer.
    async fn answer(address: SocketAddr, request: &[u8], dribbles: bool) -> String {
        let mut stream = TcpStream::connect(address).await.expect("the server listens");
        stream.write_all(request).await.expect("the request fits into the socket's buffer");
        while dribbles && stream.write_all(b"x").await.is_ok() {
            sleep(Duration::from_millis(5)).await;
        }
        let mut answer = Vec::new();
        // The server resets a connection whose request it did not read in time.
        let _ = stream.read_to_end(&mut answer).await;
        String::from_utf8(answer).expect("HTTP")
    }

    #[tokio::test]
    async fn a_client_that_never_ends_its_request_gives_way_to_the_next() {
        let (listener, address) = bind().await;
        let listener = LimitedListener::new(listener, 1, Duration::from_millis(500));
        tokio::spawn(axum::serve(listener, router(CurrentRun::default())).into_future());
        let slow = b"POST /transfer-leadership HTTP/1.1\r\n\
            content-type: application/json\r\ncontent-length: 1000000\r\n\r\n";
        let get = b"GET /livez HTTP/1.1\r\nhost: here\r\n\r\n";
        for unfinished in [&slow[..], &slow[..20]] {
            let served = async {
                tokio::join!(answer(address, unfinished, true), answer(address, get, false))
            };
            let (_, served) = timeout(LONG, served).await.expect("both connections end in time");
            assert!(served.starts_with("HTTP/1.1 200 OK\r\n"), "{served}");
            assert!(served.contains("connection: close\r\n"), "{served}");
            assert!(served.ends_with("ok\n"), "{served}");
        }
    }

    #[tokio::test]
    async fn a_connection_whose_deadline_was_moved_outlives_the_others() {
        let (listener, address) = bind().await;
        let mut listener = LimitedListener::new(listener, 2, Duration::from_millis(50));
        let _clients = (TcpStream::connect(address).await, TcpStream::connect(address).await);
        let (mut moved, _) = listener.accept().await;
        moved.deadline.set_after(LONG);
        let (mut later, _) = listener.accept().await;
        assert!(later.read_u8().await.is_err());
        moved.write_all(b"x").await.expect("the connection is still open");
    }

    #[tokio::test]
    async fn a_client_that_takes_no_answer_loses_its_connection() {
        let (listener, address) = bind().await;
        let mut listener = LimitedListener::new(listener, 1, Duration::from_millis(50));
        let _deaf = TcpStream::connect(address).await.expect("the server listens");
        let (mut connection, _) = listener.accept().await;
        let written = async { while connection.write_all(&[0; 64 << 10]).await.is_ok() {} };
        timeout(LONG, written).await.expect("writes to a client that reads nothing fail in time");
    }
}
