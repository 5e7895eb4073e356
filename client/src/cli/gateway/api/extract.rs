//! The route of an extract.

use axum::http::StatusCode;
use conclave_etcd::OwnResponse;
use conclave_verdict::require_proofs;
use futures_util::{StreamExt as _, stream};
use std::sync::Arc;

use super::Api;
use super::parameters::Parameters;
use super::past::problem;
use super::problem::{Problem, ProblemKind};
use crate::cli::common::file_parts::file_parts;
use crate::cli::past::{Extract, ExtractRequest, Span, When, Zone};

impl Api {
    pub(super) fn extract_request(
        &self,
        query: &mut Parameters<'_>,
    ) -> Result<ExtractRequest, Problem> {
        let (key, is_prefix) = query.key_or_prefix()?;
        let [at, since, until] =
            ["at", "since", "until"].map(|name| query.literal(name, When::parse));
        let span = match (at?, since?, until?) {
            (Some(at), None, None) => Span::At(at),
            (None, since, until) if since.or(until).is_some() => Span::Period(since, until),
            _ => {
                return Err(ProblemKind::Malformed.because("give either at, for the rows of a date, or since and until, for the changes of a period"));
            }
        };
        Ok(ExtractRequest {
            key,
            is_prefix,
            span,
            zone: query.literal("zone", Zone::parse)?.unwrap_or_default(),
            demand: self.demand(query)?,
            disclosure: query.disclosure()?,
        })
    }

    pub(super) async fn extract(&self, request: ExtractRequest) -> Result<OwnResponse, Problem> {
        require_proofs(self.client.genesis(), "extracts")
            .map_err(|why| ProblemKind::Unsupported.because(why))?;
        let permit = Arc::clone(&self.extracts).try_acquire_owned();
        let permit = permit.map_err(|_| {
            ProblemKind::Busy
                .because("the gateway is making or sending other extracts; try again later")
        })?;
        let Extract { file, length, .. } =
            request.make(&self.client, &std::env::temp_dir(), drop).await.map_err(problem)?;
        // The file takes its space on the disk until it is sent. After an error the response is shorter than it says.
        let parts = file_parts(file).map_while(Result::ok).map(move |part| {
            let _held = &permit;
            part.into()
        });
        Ok(OwnResponse {
            file: Some((length, stream::iter(parts).boxed())),
            ..OwnResponse::new(StatusCode::OK, String::new())
        })
    }
}
