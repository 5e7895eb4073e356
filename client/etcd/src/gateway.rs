//! The state that all requests share.

use conclave_http::fitting_connections;
use conclave_protocol::kv::call::Revision;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;
use tonic::Status;

use crate::body::Budget;
use crate::cluster::Cluster;
use crate::listener::Need;
use crate::memory::ResponseMemory;
use crate::messages::ResponseHeader;
use crate::metrics::Metrics;
use crate::namespace;
use crate::own::OwnRoutes;

/// The most connections of clients, and the most at the port for probes, which anybody may reach.
const CONNECTIONS_MAX: usize = 8192;
const PROBES_MAX: usize = 256;

/// How the gateway presents itself: as the only member of an etcd cluster.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The cluster id in every response.
    pub cluster_id: u64,
    /// The member id in every response.
    pub member_id: u64,
    /// The URL at which clients reach the gateway.
    pub client_url: String,
}

/// The operator's choices.
#[derive(Default)]
pub struct Options {
    /// The URLs of other gateways to which clients may fail over.
    pub other_urls: Vec<String>,
    /// A client's certificate must have one of these names, unless there are none.
    pub allowed_names: Vec<String>,
    /// The ids of the users that may use a port without TLS, beside the gateway's own and root.
    pub allowed_users: Vec<u32>,
    /// Whether every user of the machine may. Where the system [does not name them](crate::Server::check_users_are_named), such a port
    /// otherwise serves nobody.
    pub allows_any_user: bool,
    /// The origins of the web pages that may follow events, such as `https://app.example.com`.
    pub allowed_origins: Vec<String>,
    /// Whether each write gets a line on standard error.
    pub logs_writes: bool,
    /// Whether serializable reads are stale reads.
    pub stale_reads: bool,
    /// The prefix under which all keys of etcd's API lie. Its clients do not see it.
    pub namespace: Vec<u8>,
    /// The memory that the process may use, to which the gateway fits its requests and responses. Bytes.
    pub memory_limit: Option<u64>,
    /// The files that the process may open, to which the gateway fits its connections.
    pub open_files_max: Option<u64>,
    /// The routes under `/conclave/`.
    pub own_routes: Option<Box<dyn OwnRoutes>>,
}

impl Options {
    /// The most connections of clients and of probes. Beyond the limit of open files, no caller could connect, whatever its share is.
    pub(crate) fn connections_max(&self) -> (usize, usize) {
        let all = fitting_connections(CONNECTIONS_MAX + PROBES_MAX, self.open_files_max);
        let probes = PROBES_MAX.min(all.div_ceil(16));
        (all - probes, probes)
    }
}

pub(crate) struct Gateway {
    pub options: Options,
    pub cluster: Box<dyn Cluster>,
    pub identity: Identity,
    pub metrics: Metrics,
    pub budget: Budget,
    pub memory: ResponseMemory,
    /// What the listeners need, besides their sockets.
    pub needs: Vec<Need>,
    /// Whether the gateway has begun to stop.
    pub is_stopping: watch::Sender<bool>,
    /// The highest revision in any header so far.
    latest: AtomicU64,
}

impl Gateway {
    pub(crate) fn new(cluster: Box<dyn Cluster>, identity: Identity, options: Options) -> Self {
        // Decoding a request and encoding a response take several times their size.
        let share =
            options.memory_limit.and_then(|it| usize::try_from(it / 8).ok()).unwrap_or(usize::MAX);
        let (metrics, budget) = (Metrics::new(options.connections_max().0), Budget::new(share));
        let (memory, latest) = (ResponseMemory::new(share), AtomicU64::new(0));
        let cluster = namespace::under(&options.namespace, cluster);
        let (needs, is_stopping) = (Vec::new(), watch::Sender::new(false));
        Self { options, cluster, identity, metrics, budget, memory, needs, is_stopping, latest }
    }

    /// Ends when the gateway begins to stop.
    pub(crate) fn stopping(&self) -> impl Future<Output = ()> + use<> {
        let mut is_stopping = self.is_stopping.subscribe();
        async move { drop(is_stopping.wait_for(|it| *it).await) }
    }

    /// The header of a response at this revision.
    pub(crate) fn header(&self, revision: Revision) -> ResponseHeader {
        self.latest.fetch_max(revision.0, Ordering::Relaxed);
        let Identity { cluster_id, member_id, .. } = self.identity;
        ResponseHeader { cluster_id, member_id, revision: revision.0.cast_signed(), term: 1 }
    }

    /// The header of a response for which the cluster named no revision.
    pub(crate) fn latest_header(&self) -> ResponseHeader {
        self.header(Revision(self.latest.load(Ordering::Relaxed)))
    }

    /// Asks the cluster for its revision, and returns the header.
    pub(crate) async fn current_header(&self) -> Result<ResponseHeader, Status> {
        Ok(self.header(self.cluster.barrier().await?))
    }
}
