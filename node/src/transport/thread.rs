//! The thread that all QUIC work of a node runs on.
//!
//! One thread with a single-threaded runtime: packets, streams and timers of a node stay in one processor's cache, and
//! no lock inside quinn is ever contended. Peers and clients may share a thread or have one each; sharing saves
//! wake-ups where processors are few.

use parking_lot::{Mutex, MutexGuard};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use conclave_crypto::quic::framing::CloseCode;
use tokio::runtime::{Builder, Handle};
use tokio::sync::watch;

use super::TransportError;
use super::lane::LaneWaker;
use super::socket::Socket;
use super::timer::PatientRuntime;

/// How long an orderly stop waits for the last packets to leave.
const FAREWELL: Duration = Duration::from_millis(300);

/// A running transport thread. Endpoints are started on it; stopping it closes them.
#[derive(Debug)]
pub struct TransportThread {
    core: Arc<ThreadCore>,
    thread: Option<JoinHandle<()>>,
}

/// The parts of the thread that its endpoints need.
#[derive(Debug)]
pub(super) struct ThreadCore {
    pub(super) runtime: Handle,
    pub(super) lane_waker: Arc<LaneWaker>,
    stop: watch::Sender<bool>,
    endpoints: Mutex<Vec<EndpointSlot>>,
}

impl TransportThread {
    /// Starts the thread. `name` shows in the system's list of threads. The thread calls `before_park` before its runtime blocks,
    /// and first sends the frames which that queues. It keeps `kept` until it ends, in a panic too.
    ///
    /// # Errors
    /// [`TransportError::Thread`] when the system gives no thread or no event queue.
    pub fn start(
        name: &str,
        kept: impl Send + 'static,
        before_park: impl Fn() + Send + Sync + 'static,
    ) -> Result<Self, TransportError> {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .on_thread_park(before_park)
            .build()
            .map_err(TransportError::Thread)?;
        let lane_waker = Arc::new(LaneWaker::default());
        let core = Arc::new(ThreadCore {
            runtime: runtime.handle().clone(),
            lane_waker: Arc::clone(&lane_waker),
            stop: watch::Sender::new(false),
            endpoints: Mutex::default(),
        });
        let on_thread = Arc::clone(&core);
        let thread = std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                let _kept = kept;
                runtime.block_on(on_thread.run());
            })
            .map_err(TransportError::Thread)?;
        Ok(Self { core, thread: Some(thread) })
    }

    /// Closes all endpoints of this thread, tells the other sides so, and waits until the thread has ended. Dropping it
    /// does the same.
    pub fn stop(self) {
        drop(self);
    }

    pub(super) fn core(&self) -> &Arc<ThreadCore> {
        &self.core
    }
}

impl Drop for TransportThread {
    fn drop(&mut self) {
        self.core.stop.send_replace(true);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the transport's thread had panicked");
        }
    }
}

impl ThreadCore {
    /// Becomes true once, when the thread is to stop.
    pub(super) fn stopping(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    /// Makes an endpoint on a bound socket; it is closed when the thread stops. Without settings for a server it only
    /// dials.
    pub(super) fn endpoint(
        &self,
        config: quinn::EndpointConfig,
        server: Option<quinn::ServerConfig>,
        socket: std::net::UdpSocket,
    ) -> std::io::Result<EndpointSlot> {
        let _entered = self.runtime.enter();
        let socket = Arc::new(Socket::new(socket)?);
        let runtime = Arc::new(PatientRuntime);
        let endpoint = quinn::Endpoint::new_with_abstract_socket(config, server, socket, runtime)?;
        let slot = EndpointSlot { address: endpoint.local_addr()?, endpoint: Arc::default() };
        *slot.lock() = Some(endpoint);
        self.endpoints.lock().push(slot.clone());
        Ok(slot)
    }

    async fn run(&self) {
        let mut stopping = self.stopping();
        tokio::select! {
            () = self.lane_waker.answer() => {}
            _ = stopping.wait_for(|stop| *stop) => {}
        }
        let slots = std::mem::take(&mut *self.endpoints.lock());
        for slot in &slots {
            slot.close();
        }
        let idle = async {
            for endpoint in slots.iter().filter_map(EndpointSlot::endpoint) {
                endpoint.wait_idle().await;
            }
        };
        let _ = tokio::time::timeout(FAREWELL, idle).await;
        for slot in &slots {
            slot.lock().take();
        }
    }
}

/// An endpoint until its thread stops. A handle that outlives the thread then holds no socket, and the port is free.
#[derive(Clone, Debug)]
pub(super) struct EndpointSlot {
    /// Where it listens.
    pub(super) address: SocketAddr,
    endpoint: Arc<Mutex<Option<quinn::Endpoint>>>,
}

impl EndpointSlot {
    pub(super) fn endpoint(&self) -> Option<quinn::Endpoint> {
        self.lock().clone()
    }

    /// Closes the endpoint and all its connections, and tells the other sides so.
    pub(super) fn close(&self) {
        if let Some(endpoint) = &*self.lock() {
            endpoint.close(CloseCode::Shutdown.code(), b"the node stops");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<quinn::Endpoint>> {
        self.endpoint.lock()
    }
}
