//! The files of the page, which are embedded so that neither the build nor the browser needs anything else.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{Html, IntoResponse, Response};

macro_rules! embed {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("page/", $name)))),*] };
}

/// Every style sheet and module in `page/`, by its name.
const FILES: &[(&str, &str)] = embed![
    "api.js",
    "applications-calls.js",
    "applications-events.js",
    "applications-form.js",
    "applications-openings.js",
    "applications-outcomes.js",
    "applications-rows.js",
    "applications-secrets.js",
    "applications-versions.js",
    "applications.css",
    "applications.js",
    "approval.js",
    "ballot.js",
    "chain.js",
    "charts.js",
    "cluster.js",
    "dom.js",
    "expulsion.js",
    "faults.js",
    "finale.js",
    "frame.js",
    "last-block.js",
    "ledger-block.js",
    "ledger-history.js",
    "ledger-keys.js",
    "ledger-parts.js",
    "ledger-receipt.js",
    "ledger.css",
    "ledger.js",
    "main.js",
    "members.js",
    "proof.js",
    "protocols.js",
    "replay.js",
    "ring.js",
    "sequence.js",
    "story.js",
    "style.css",
    "verdict.js",
    "words.js",
];

pub(super) async fn index() -> Html<&'static str> {
    Html(include_str!("page/index.html"))
}

pub(super) async fn file(Path(name): Path<String>) -> Response {
    let Some((_, text)) = FILES.iter().find(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let kind = if name.ends_with(".css") { "text/css" } else { "text/javascript" };
    ([(CONTENT_TYPE, format!("{kind}; charset=utf-8"))], *text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_module_of_the_page_is_embedded() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/cli/console/page");
        for entry in std::fs::read_dir(directory).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let is_served = name.ends_with(".js") || name.ends_with(".css");
            assert_eq!(FILES.iter().any(|(known, _)| *known == name), is_served, "{name}");
        }
    }

    #[test]
    fn no_module_turns_text_into_markup() {
        for (name, text) in FILES {
            for way in ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write"] {
                assert!(!text.contains(way), "{name} uses {way}");
            }
        }
    }
}
