//! etcd's methods. Each has one handler, which serves it by gRPC and by JSON alike.

use conclave_http::{LongLived, offload};
use futures_util::stream;
use futures_util::stream::StreamExt as _;
use http::request::Parts;
use http::{Response, StatusCode};
use prost::Message;
use std::sync::Arc;
use std::task::Poll;
use tonic::Status;
use tonic::body::Body;

use crate::exchange::Exchange;
use crate::gateway::Gateway;
use crate::grpc::{self, Messages};
use crate::json::{self, FromJson, ToJson};
use crate::status::{STOPPED, TOO_MANY_REQUESTS};

/// Declares [`Method`] from the name, the gRPC service and the JSON routes of each.
macro_rules! methods {
    ($($service:literal { $($method:ident $($route:literal)*,)* })*) => {
        /// A method that the gateway serves.
        #[derive(Clone, Copy, Debug)]
        pub(crate) enum Method { $($($method,)*)* }

        impl Method {
            pub(crate) fn of_grpc(path: &str) -> Option<Self> {
                match path {
                    $($(concat!("/", $service, "/", stringify!($method)) => Some(Self::$method),)*)*
                    _ => None,
                }
            }

            /// Takes the path after `/v3/`.
            pub(crate) fn of_json(route: &str) -> Option<Self> {
                match route {
                    $($($($route => Some(Self::$method),)*)*)*
                    _ => None,
                }
            }

            pub(crate) fn name(self) -> &'static str {
                match self { $($(Self::$method => stringify!($method),)*)* }
            }
        }
    };
}

methods! {
    "etcdserverpb.KV" {
        Range "kv/range",
        Put "kv/put",
        DeleteRange "kv/deleterange",
        Txn "kv/txn",
        Compact "kv/compaction",
    }
    "etcdserverpb.Watch" {
        Watch "watch",
    }
    "etcdserverpb.Lease" {
        LeaseGrant "lease/grant",
        LeaseRevoke "lease/revoke" "kv/lease/revoke",
        LeaseKeepAlive "lease/keepalive",
        LeaseTimeToLive "lease/timetolive" "kv/lease/timetolive",
        LeaseLeases "lease/leases" "kv/lease/leases",
    }
    "etcdserverpb.Cluster" {
        MemberList "cluster/member/list",
    }
    "etcdserverpb.Maintenance" {
        Status "maintenance/status",
        Alarm "maintenance/alarm",
        Defragment "maintenance/defragment",
    }
    "etcdserverpb.Auth" {
        AuthStatus "auth/status",
        Authenticate "auth/authenticate",
        UserList "auth/user/list",
        RoleList "auth/role/list",
    }
    "v3lockpb.Lock" {
        Lock "lock/lock",
        Unlock "lock/unlock",
    }
    "v3electionpb.Election" {
        Campaign "election/campaign",
        Proclaim "election/proclaim",
        Leader "election/leader",
        Observe "election/observe",
        Resign "election/resign",
    }
    "grpc.health.v1.Health" {
        Check,
    }
}

impl Method {
    /// Whether running it twice may differ from running it once.
    fn may_write(self) -> bool {
        matches!(
            self,
            Self::Put
                | Self::DeleteRange
                | Self::Txn
                | Self::Compact
                | Self::LeaseGrant
                | Self::LeaseRevoke
                | Self::Lock
                | Self::Unlock
                | Self::Campaign
                | Self::Proclaim
                | Self::Resign
        )
    }
}

/// The encoding of a request, and of its response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Codec {
    Grpc,
    Json,
}

/// A request whose body has not been read.
pub(crate) struct Unread<'a> {
    pub gateway: &'a Arc<Gateway>,
    pub codec: Codec,
    pub body: Body,
}

type Served = Result<Response<Body>, Status>;

impl Unread<'_> {
    pub(crate) async fn serve(self, method: Method, head: &Parts, exchange: &Exchange) -> Served {
        let g = self.gateway;
        if method.may_write() && head.headers.contains_key("idempotency-key") {
            g.budget.discard(self.body).await;
            let why = "only calls of applications take an Idempotency-Key; make this write safe to repeat with a compare";
            return Err(crate::status::own(tonic::Code::InvalidArgument, why));
        }
        match method {
            Method::Range => self.unary(|it| g.range(it, exchange)).await,
            Method::Put => self.unary(|it| g.put(it, exchange)).await,
            Method::DeleteRange => self.unary(|it| g.delete_range(it, exchange)).await,
            Method::Txn => self.unary(|it| g.txn(it, exchange)).await,
            Method::Compact => self.unary(|it| g.compact(it, exchange)).await,
            Method::Watch => self.streaming(exchange, |g, it| {
                g.watch(it, exchange.caller.id(), requires_leader(head))
            }),
            Method::LeaseGrant => self.unary(|it| g.grant(it, exchange)).await,
            Method::LeaseRevoke => self.unary(|it| g.revoke(it, exchange)).await,
            Method::LeaseKeepAlive => self.streaming(exchange, Gateway::keep_alive),
            Method::LeaseTimeToLive => self.unary(|it| g.time_to_live(it)).await,
            Method::LeaseLeases => self.unary(|it| g.leases(it)).await,
            Method::MemberList => {
                self.unary(async |it| Ok(g.member_list(it, head, &exchange.caller))).await
            }
            Method::Status => self.unary(|it| g.status(it)).await,
            Method::Alarm => self.unary(|it| g.alarm(it)).await,
            Method::Defragment | Method::AuthStatus | Method::UserList | Method::RoleList => {
                self.unary(async |it| Ok(g.nothing(it))).await
            }
            Method::Authenticate => {
                g.budget.discard(self.body).await;
                Err(crate::status::AUTH_NOT_ENABLED.into())
            }
            // These two are boxed, so that a put does not pay for the size of their futures.
            Method::Lock => self.unary(|it| Box::pin(g.lock(it, exchange))).await,
            Method::Campaign => self.unary(|it| Box::pin(g.campaign(it, exchange))).await,
            Method::Unlock => self.unary(|it| g.unlock(it, exchange)).await,
            Method::Proclaim => self.unary(|it| g.proclaim(it, exchange)).await,
            Method::Leader => self.unary(|it| g.leader(it)).await,
            Method::Observe => self.streaming(exchange, Gateway::observe),
            Method::Resign => self.unary(|it| g.resign(it, exchange)).await,
            Method::Check => Ok(grpc::encode(g.serving().await)),
        }
    }

    async fn unary<Q, R, F>(self, handler: impl FnOnce(Q) -> F) -> Served
    where
        Q: Message + Default + FromJson + 'static,
        R: Message + ToJson + 'static,
        F: Future<Output = Result<R, Status>>,
    {
        let Self { gateway, codec, body } = self;
        // Base64 and the names of fields make JSON larger.
        let bytes_max =
            gateway.cluster.request_bytes_max() * if codec == Codec::Json { 2 } else { 1 };
        let (bytes, _permit) = gateway.budget.read(body, bytes_max).await?;
        let request = offload(bytes.len(), async move {
            match codec {
                Codec::Grpc => grpc::decode(&bytes),
                Codec::Json => Q::from_json(&bytes),
            }
        });
        let response = handler(request.await?).await?;
        Ok(match codec {
            Codec::Grpc => grpc::encode(response),
            Codec::Json => {
                let bytes = response.encoded_len();
                offload(bytes, async move { json::response(StatusCode::OK, response.to_json()) })
                    .await
            }
        })
    }

    fn streaming<Q, R>(
        self,
        exchange: &Exchange,
        handler: impl FnOnce(Arc<Gateway>, Messages<Q>) -> Messages<R>,
    ) -> Served
    where
        Q: Message + Default + FromJson + 'static,
        R: Message + ToJson + 'static,
    {
        let permit =
            self.gateway.metrics.streams.take(exchange.caller.id()).ok_or(TOO_MANY_REQUESTS)?;
        let requests = match self.codec {
            Codec::Grpc => grpc::decode_stream(self.body),
            Codec::Json => json::decode_stream(self.body),
        };
        let mut responses = handler(Arc::clone(self.gateway), requests);
        let mut stopping = Some(Box::pin(self.gateway.stopping()));
        let responses = stream::poll_fn(move |context| {
            let _held_until_the_stream_ends = &permit;
            match stopping.as_mut().map(|it| it.as_mut().poll(context)) {
                Some(Poll::Pending) => responses.poll_next_unpin(context),
                // With this error etcd's clients open the stream again, at another gateway if they know one.
                Some(Poll::Ready(())) => Poll::Ready(stopping.take().map(|_| Err(STOPPED.into()))),
                None => Poll::Ready(None),
            }
        });
        let mut response = match self.codec {
            Codec::Grpc => grpc::encode_stream(responses),
            Codec::Json => json::encode_stream(responses.boxed()),
        };
        response.extensions_mut().insert(LongLived);
        Ok(response)
    }
}

fn requires_leader(head: &Parts) -> bool {
    ["hasleader", "grpc-metadata-hasleader"]
        .iter()
        .any(|name| head.headers.get(*name).is_some_and(|it| it == "true"))
}
