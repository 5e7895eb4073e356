//! The service `KV`.

pub(crate) mod requests;
pub(crate) mod responses;
#[cfg(test)]
mod tests;

use conclave_consensus::execution::kv::call::{Call, Op, OpResult, Reply, Response, Revision};
use tonic::Status;

use crate::gateway::Gateway;
use crate::memory::Reservation;
use crate::messages::kv::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use crate::messages::{HeaderOnly, ResponseHeader};
use crate::status::{COMPACTED, mismatched_reply};

impl Gateway {
    pub(crate) async fn range(
        &self,
        request: RangeRequest,
        memory: &Reservation,
    ) -> Result<RangeResponse, Status> {
        let ran = self.read(requests::range(request)?.into(), memory).await?;
        let (header, OpResult::Range(result)) = ran else { return Err(mismatched_reply()) };
        Ok(responses::range(header, result))
    }

    pub(crate) async fn put(&self, request: PutRequest) -> Result<PutResponse, Status> {
        let ran = self.run(requests::put(request)?.into()).await?;
        let (header, OpResult::Put(result)) = ran else { return Err(mismatched_reply()) };
        Ok(responses::put(header, result))
    }

    pub(crate) async fn delete_range(
        &self,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Status> {
        let ran = self.run(requests::delete(request)?.into()).await?;
        let (header, OpResult::Delete(result)) = ran else { return Err(mismatched_reply()) };
        Ok(responses::delete(header, result))
    }

    pub(crate) async fn txn(
        &self,
        request: TxnRequest,
        memory: &Reservation,
    ) -> Result<TxnResponse, Status> {
        let op = Op::from(requests::txn(request)?);
        let ran = if op.is_read() { self.read(op, memory).await } else { self.run(op).await }?;
        let (header, OpResult::Txn(result)) = ran else { return Err(mismatched_reply()) };
        Ok(responses::txn(header, result))
    }

    pub(crate) async fn compact(&self, request: CompactionRequest) -> Result<HeaderOnly, Status> {
        let revision = u64::try_from(request.revision).map_err(|_| COMPACTED)?;
        let reply = self.cluster.call(Call::Compact(Revision(revision))).await?;
        Ok(HeaderOnly { header: Some(self.header(reply.revision)) })
    }

    /// Orders an operation. The cluster limits the size of its result.
    async fn run(&self, op: Op) -> Result<(ResponseHeader, OpResult), Status> {
        self.result(self.cluster.call(Call::Op(op)).await?)
    }

    async fn read(
        &self,
        op: Op,
        memory: &Reservation,
    ) -> Result<(ResponseHeader, OpResult), Status> {
        let may_hold = |bytes| memory.resize(bytes);
        let reply = self.cluster.read(Call::Op(op), &may_hold).await;
        self.result(reply.map_err(|error| memory.refusal().unwrap_or_else(|| error.into()))?)
    }

    fn result(&self, reply: Reply) -> Result<(ResponseHeader, OpResult), Status> {
        let Response::Op(result) = reply.response else { return Err(mismatched_reply()) };
        Ok((self.header(reply.revision), result))
    }
}
