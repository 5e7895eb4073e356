//! The recipient file, with which an organization tells others its public encryption key.
//!
//! Between its first and its last line stands base64 of the cluster id and the signed [`Recipient`], in canonical encoding. White
//! space and any text around them do not count, so the file survives mail.

use crate::error::ConfigError;
use conclave_crypto::{Digest, Signed};
use conclave_protocol::governance::seals::{Recipient, is_signed_by};
use conclave_protocol::wire;
use data_encoding::{BASE64, BASE64_MIME};
use std::path::Path;

const BEGIN: &str = "-----BEGIN CONCLAVE RECIPIENT-----";
const END: &str = "-----END CONCLAVE RECIPIENT-----";

/// The text of the file.
#[must_use]
pub fn text(recipient: &Signed<Recipient>, cluster: &Digest) -> String {
    let lines = BASE64_MIME.encode(&wire::encode(&(cluster, recipient))).replace('\r', "");
    format!("{BEGIN}\n{lines}{END}\n")
}

/// Reads the text of the file at `path`, and checks its signature. Only the cluster knows whether the signer is an owner.
///
/// # Errors
/// When the text is not that of one recipient file, was altered, or is for another cluster.
pub fn parse(path: &Path, text: &str, cluster: &Digest) -> Result<Signed<Recipient>, ConfigError> {
    let invalid =
        |message: String| ConfigError::Invalid { path: path.to_path_buf(), line: None, message };
    let Some((_, rest)) = text.split_once(BEGIN).filter(|(_, rest)| !rest.contains(BEGIN)) else {
        let why = "this is not one recipient file; an owner writes it with `conclave sealed recipient > FILE`";
        return Err(invalid(why.to_owned()));
    };
    let decode = || {
        let digits = String::from_iter(rest.split_once(END)?.0.split_whitespace());
        let bytes = BASE64.decode(digits.as_bytes()).ok()?;
        let (of, signed): (Digest, Signed<Recipient>) =
            wire::decode(&bytes, wire::CONTROL_BYTES_MAX).ok()?;
        is_signed_by(&signed, &signed.value.owner, &of).then_some((of, signed))
    };
    match decode() {
        Some((of, signed)) if of == *cluster => Ok(signed),
        Some((of, _)) => Err(invalid(format!(
            "this recipient file is of cluster {of}, not of {cluster}; ask its owner for one of this cluster"
        ))),
        None => {
            Err(invalid("this recipient file was cut off or altered; ask for it again".to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::SecretKey;
    use conclave_crypto::encryption_key::EncryptionKey;

    #[test]
    fn a_file_survives_mail_and_no_other_change() {
        let (owner, cluster) = (SecretKey::from_seed([1; 32]), Digest::from_bytes([2; 32]));
        let key = EncryptionKey::of_owner(&owner, &cluster, 1).unwrap();
        let recipient = Recipient::new("Carrier".to_owned(), 1, &key, owner.public());
        let recipient = Signed::sign(recipient, &owner, &cluster);
        let text = text(&recipient, &cluster);
        let read =
            |text: &str, cluster| parse(Path::new("f"), text, cluster).map_err(|it| it.to_string());
        let mailed = format!("Hello,\r\n\r\n{}\r\nRegards", text.replace('\n', " \r\n  "));
        assert_eq!(read(&mailed, &cluster), Ok(recipient));
        for (text, cluster, words) in [
            (text.clone(), &Digest::ZERO, "is of cluster 0202"),
            (text[..500].to_owned(), &cluster, "cut off"),
            (text.replacen('A', "B", 1), &cluster, "not one recipient file"),
            (text.replacen("AgI", "AgM", 1), &cluster, "altered"),
            (text.repeat(2), &cluster, "not one recipient file"),
        ] {
            assert!(read(&text, cluster).unwrap_err().contains(words), "{words}");
        }
    }
}
