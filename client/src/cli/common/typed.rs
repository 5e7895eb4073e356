//! Keys and values as they are typed: plain text, unless a flag says that they are encoded.

use clap::Args;
use conclave_client_lib::text::{from_base64, looks_like_option, unescape};
use conclave_config::ExitCode;
use std::ffi::{OsStr, OsString};

use super::Common;
use crate::cli::output::Failure;

/// How keys and values are typed.
#[derive(Debug, Args)]
pub(crate) struct Typed {
    /// KEY is base64, for a key that is not text
    #[arg(long)]
    key_base64: bool,
    /// KEY and VALUE are typed with the escapes of a C string: \n, \x00, \\
    #[arg(long)]
    escapes: bool,
}

impl Typed {
    /// The bytes of a key.
    pub(crate) fn key(&self, typed: &OsStr) -> Result<Vec<u8>, Failure> {
        if !self.key_base64 {
            return self.bytes(typed);
        }
        typed.to_str().and_then(from_base64).ok_or_else(|| {
            Failure::new(ExitCode::Usage, "with --key-base64, KEY has to be padded base64")
        })
    }

    /// The bytes of a value. A value that looks like an option is refused, because it is probably a mistyped option,
    /// and whatever is written to a ledger stays in its history.
    pub(crate) fn value(&self, typed: &OsStr, common: &Common) -> Result<Vec<u8>, Failure> {
        if !common.separated && looks_like_option(typed.as_encoded_bytes()) {
            let typed = typed.to_string_lossy();
            let message =
                format!("there is no option '{typed}' here; if it is the value, put -- before KEY");
            return Err(Failure::new(ExitCode::Usage, message));
        }
        self.bytes(typed)
    }

    fn bytes(&self, typed: &OsStr) -> Result<Vec<u8>, Failure> {
        if !self.escapes {
            return Ok(typed.as_encoded_bytes().to_vec());
        }
        let text = typed.to_str().ok_or("--escapes takes UTF-8 text".to_owned());
        text.and_then(unescape).map_err(|reason| Failure::new(ExitCode::Usage, reason))
    }
}

/// Splits `-wjson` into `-w json`, and returns whether a `--` is among the arguments.
///
/// A value may begin with a dash, so the parser takes an option that it does not know for a value. It would do so with
/// `-wjson`, because it looks at each letter.
pub(crate) fn split_format(arguments: Vec<OsString>) -> (Vec<OsString>, bool) {
    let mut split = Vec::with_capacity(arguments.len());
    let mut separated = false;
    for argument in arguments {
        separated |= argument == "--";
        let format = argument.to_str().and_then(|text| text.strip_prefix("-w"));
        let format = format.map(|format| format.strip_prefix('=').unwrap_or(format));
        match format {
            Some(format @ ("simple" | "table" | "json")) if !separated => {
                split.extend(["-w".into(), format.into()]);
            }
            _ => split.push(argument),
        }
    }
    (split, separated)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: Typed = Typed { key_base64: false, escapes: false };

    #[test]
    fn a_typed_key_is_plain_text_unless_a_flag_says_otherwise() {
        let text = OsStr::new(r"C:\x41");
        assert_eq!(TEXT.key(text).unwrap(), br"C:\x41");
        let escapes = Typed { escapes: true, ..TEXT };
        assert_eq!(escapes.key(text).unwrap(), b"C:A");
        assert_eq!(escapes.key(OsStr::new(r"\q")).unwrap_err().code, ExitCode::Usage);
        let base64 = Typed { key_base64: true, ..TEXT };
        assert_eq!(base64.key(OsStr::new("/wA=")).unwrap(), [0xff, 0]);
        assert_eq!(base64.key(text).unwrap_err().code, ExitCode::Usage);
        assert_eq!(TEXT.key(&conclave_system::process::argument(&[0xff])).unwrap(), [0xff]);
    }

    #[test]
    fn an_output_format_joined_to_its_option_is_not_taken_for_a_value() {
        let words = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        let (split, separated) = split_format(words("put k -wjson v"));
        assert_eq!((split, separated), (words("put k -w json v"), false));
        let (split, separated) = split_format(words("put -- k -wjson"));
        assert_eq!((split, separated), (words("put -- k -wjson"), true));
    }
}
