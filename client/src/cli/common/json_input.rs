//! JSON that is typed as an argument or piped in.

use serde::de::IgnoredAny;

use super::{read_stdin, text_of};
use crate::cli::output::Failure;

/// The JSON of an argument, or of standard input if that is `-`.
pub(crate) async fn read_json(what: &'static str, argument: String) -> Result<String, Failure> {
    let bytes = if argument == "-" { read_stdin(what).await? } else { argument.into_bytes() };
    let json = text_of(what, &bytes)?;
    check_json(what, &json)?;
    Ok(json.trim().to_owned())
}

/// Finds mistakes of syntax here, because the refusal of the replicas cannot say where they are.
pub(crate) fn check_json(what: &str, json: &str) -> Result<(), Failure> {
    serde_json::from_str(json).map(|IgnoredAny| ()).map_err(|error| {
        let is_word = json.starts_with(char::is_alphabetic);
        let advice = if cfg!(windows) && !json.contains('"') {
            "; PowerShell 5 removes the quotation marks of an argument, so use version 7.3 or newer"
        } else if is_word {
            "; a text needs its quotation marks, as in '\"text\"'"
        } else {
            ""
        };
        Failure::invalid(format!("the {what} is not JSON: {error}{advice}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_config::ExitCode;

    #[test]
    fn input_that_is_not_json_is_refused_with_the_place_of_the_mistake() {
        assert!(
            check_json("input", r#"{"amount": 340282366920938463463374607431768211455}"#).is_ok()
        );
        for (json, words) in [
            (r#"{"to" 1}"#, "line 1 column 7"),
            ("supply", "quotation marks"),
            ("", "EOF"),
            ("1 2", "trailing"),
        ] {
            let failure = check_json("input", json).unwrap_err();
            assert_eq!(failure.code, ExitCode::InvalidInput);
            assert!(failure.message.contains(words), "{failure}");
        }
    }
}
