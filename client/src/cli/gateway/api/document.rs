//! The OpenAPI document: the fixed routes of `openapi.json`, and typed ones for the applications that are deployed.

use conclave_application::declaration::Place;
use serde_json::{Value, json};

use super::Api;
use super::problem::Problem;
use super::schemas::schema;

const FIXED: &str = include_str!("openapi.json");

impl Api {
    pub(super) async fn document(&self) -> Result<String, Problem> {
        let _turn = self.large.acquire().await;
        let mut document: Value = FIXED.parse().expect("a test parses it");
        for (name, samples) in self.client.samples_in_force().await? {
            describe(&mut document, &name, "call", &samples.calls);
            describe(&mut document, &name, "query", &samples.queries);
        }
        Ok(document.to_string())
    }
}

/// Adds a copy of the general route of calls or queries, whose body has the type that the samples show.
fn describe(document: &mut Value, application: &str, kind: &str, samples: &[String]) {
    if samples.is_empty() {
        return;
    }
    let mut route = document["paths"][format!("/applications/{{name}}/{kind}")].clone();
    // The kind comes first, because an application may be named like one of the fixed schemas.
    let (operation, name) = (&mut route["post"], format!("{kind}_{application}"));
    operation["operationId"] = json!(name);
    operation["summary"] = json!(format!("Sends a {kind} to {application}"));
    let parameters = operation["parameters"].as_array_mut().expect("the fixed route has some");
    parameters.retain(|it| it["$ref"] != "#/components/parameters/name");
    operation["requestBody"]["content"]["application/json"] =
        json!({"schema": {"$ref": format!("#/components/schemas/{name}_input")}});
    document["components"]["schemas"][format!("{name}_input")] = schema(&Place::of(samples));
    document["paths"][format!("/applications/{application}/{kind}")] = route;
}
