//! Certificate revocation lists (RFC 5280 §5).
//!
//! As in etcd, the operator vouches for a list by naming its file, so neither its signature nor its age is checked. A list that is
//! out of date still revokes what it names.

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject as _;
use std::collections::HashSet;
use x509_cert::Certificate;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{self, Decode as _, Encode as _, Tag, Tagged as _};
use x509_cert::name::Name;

/// Revoked certificates.
#[derive(Clone, Debug, Default)]
pub struct Revocations {
    /// The issuer and the encoded serial number of each. A name is kept as text, since it has several encodings.
    revoked: HashSet<(String, Vec<u8>)>,
}

/// The reason why a file revokes nothing.
#[derive(Debug, thiserror::Error)]
#[error("it is not a certificate revocation list in PEM or DER")]
#[non_exhaustive]
pub struct MalformedRevocations;

impl Revocations {
    /// Adds a list in DER. `pem` is the same file as text, which may instead have several lists.
    ///
    /// # Errors
    /// If the file has no list, or a malformed one.
    pub fn add_file(&mut self, der: &[u8], pem: &[u8]) -> Result<(), MalformedRevocations> {
        if self.add_pem(pem)? > 0 { Ok(()) } else { self.add(der) }
    }

    /// Adds all lists of a text in PEM, and returns their number.
    ///
    /// # Errors
    /// If one of them is malformed.
    pub fn add_pem(&mut self, pem: &[u8]) -> Result<usize, MalformedRevocations> {
        CertificateRevocationListDer::pem_slice_iter(pem).try_fold(0, |count, list| {
            self.add(&list.map_err(|_| MalformedRevocations)?).map(|()| count + 1)
        })
    }

    /// Whether this certificate is revoked. One that cannot be read may be any of them.
    pub(crate) fn may_contain(&self, certificate: &[u8]) -> bool {
        let Ok(certificate) = Certificate::from_der(certificate) else {
            return !self.revoked.is_empty();
        };
        let fields = certificate.tbs_certificate();
        let serial = fields.serial_number().to_der().unwrap_or_default();
        self.revoked.contains(&(fields.issuer().to_string(), serial))
    }

    fn add(&mut self, der: &[u8]) -> Result<(), MalformedRevocations> {
        self.revoked.extend(revoked_by(der).map_err(|_| MalformedRevocations)?);
        Ok(())
    }
}

/// Reads the fields by their places, because the library's own type refuses version 1, which `openssl ca` makes by default.
fn revoked_by(list: &[u8]) -> der::Result<Vec<(String, Vec<u8>)>> {
    let malformed = || Tag::Sequence.value_error();
    let signed = *Vec::<AnyRef<'_>>::from_der(list)?.first().ok_or_else(malformed)?;
    let fields = signed.decode_as::<Vec<AnyRef<'_>>>()?;
    let has_version = fields.first().is_some_and(|it| it.tag() == Tag::Integer);
    let [_algorithm, issuer, this_update, rest @ ..] = &fields[usize::from(has_version)..] else {
        return Err(malformed().into());
    };
    // A certificate has its period of validity in this place.
    if !matches!(this_update.tag(), Tag::UtcTime | Tag::GeneralizedTime) {
        return Err(malformed().into());
    }
    let issuer = Name::from_der(&issuer.to_der()?)?.to_string();
    let Some(entries) = rest.iter().find(|it| it.tag() == Tag::Sequence) else {
        return Ok(Vec::new());
    };
    let serial = |entry: Vec<AnyRef<'_>>| entry.first().ok_or_else(malformed)?.to_der();
    let entries = entries.decode_as::<Vec<Vec<AnyRef<'_>>>>()?.into_iter();
    entries.map(|entry| Ok((issuer.clone(), serial(entry)?))).collect()
}
