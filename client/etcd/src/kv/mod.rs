//! The service `KV`.

pub(crate) mod requests;
pub(crate) mod responses;
#[cfg(test)]
mod tests;

use conclave_protocol::kv::call::{Call, Op, OpResult, Reply, Response, Revision};
use tonic::Status;

use crate::exchange::Exchange;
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
        exchange: &Exchange,
    ) -> Result<RangeResponse, Status> {
        let is_serializable = request.serializable;
        let ran =
            self.read(requests::range(request)?.into(), is_serializable, &exchange.memory).await?;
        let (header, OpResult::Range(result)) = ran else { return Err(mismatched_reply()) };
        Ok(responses::range(header, result))
    }

    pub(crate) async fn put(
        &self,
        request: PutRequest,
        exchange: &Exchange,
    ) -> Result<PutResponse, Status> {
        let ran = self.run(requests::put(request)?.into(), exchange).await?;
        let (header, OpResult::Put(result)) = ran else { return Err(mismatched_reply()) };
        Ok(responses::put(header, result))
    }

    pub(crate) async fn delete_range(
        &self,
        request: DeleteRangeRequest,
        exchange: &Exchange,
    ) -> Result<DeleteRangeResponse, Status> {
        let ran = self.run(requests::delete(request)?.into(), exchange).await?;
        let (header, OpResult::Delete(result)) = ran else { return Err(mismatched_reply()) };
        Ok(responses::delete(header, result))
    }

    pub(crate) async fn txn(
        &self,
        request: TxnRequest,
        exchange: &Exchange,
    ) -> Result<TxnResponse, Status> {
        let is_serializable = requests::is_serializable(&request);
        let op = Op::from(requests::txn(request)?);
        let ran = if op.is_read() {
            self.read(op, is_serializable, &exchange.memory).await
        } else {
            self.run(op, exchange).await
        }?;
        let (header, OpResult::Txn(result)) = ran else { return Err(mismatched_reply()) };
        Ok(responses::txn(header, result))
    }

    pub(crate) async fn compact(
        &self,
        request: CompactionRequest,
        exchange: &Exchange,
    ) -> Result<HeaderOnly, Status> {
        let revision = u64::try_from(request.revision).map_err(|_| COMPACTED)?;
        let reply = self.write(Call::Compact(Revision(revision)), exchange).await?;
        Ok(HeaderOnly { header: Some(self.header(reply.revision)) })
    }

    /// Orders an operation. The cluster limits the size of its result.
    pub(crate) async fn run(
        &self,
        op: Op,
        exchange: &Exchange,
    ) -> Result<(ResponseHeader, OpResult), Status> {
        self.result(self.write(Call::Op(op), exchange).await?)
    }

    pub(crate) async fn read(
        &self,
        op: Op,
        is_serializable: bool,
        memory: &Reservation,
    ) -> Result<(ResponseHeader, OpResult), Status> {
        let may_hold = |bytes| memory.resize(bytes);
        let reply = if is_serializable && self.options.stale_reads {
            self.cluster.read_stale(Call::Op(op), &may_hold).await
        } else {
            self.cluster.read(Call::Op(op), &may_hold).await
        };
        self.result(reply.map_err(|error| memory.refusal().unwrap_or_else(|| error.into()))?)
    }

    fn result(&self, reply: Reply) -> Result<(ResponseHeader, OpResult), Status> {
        let Response::Op(result) = reply.response else { return Err(mismatched_reply()) };
        Ok((self.header(reply.revision), result))
    }
}
