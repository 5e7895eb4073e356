//! Certificate revocation lists (RFC 5280 §5).
//!
//! A list counts only if a trusted authority has signed it, since another's would revoke nobody. Its age is not checked: a list
//! that is out of date still revokes what it names.

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use std::collections::HashSet;
use x509_cert::Certificate;
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::der::{self, Decode as _, Encode as _, Tag, Tagged as _};
use x509_cert::name::Name;

/// Revoked certificates.
#[derive(Clone, Debug, Default)]
pub struct Revocations {
    /// The issuer and the encoded serial number of each. A name is kept as text, since it has several encodings.
    revoked: HashSet<(String, Vec<u8>)>,
    lists: Vec<SignedList>,
}

/// The parts of a list that show who has issued it.
#[derive(Clone, Debug)]
struct SignedList {
    issuer: String,
    signed: Vec<u8>,
    signature: Vec<u8>,
}

/// A list that no trusted authority has issued.
#[derive(Debug, thiserror::Error)]
#[error(
    "no trusted authority has signed the revocation list of {issuer:?}, so it would revoke nobody; use the list of your present \
     authority, or add an intermediate one that has issued it to the trusted authorities"
)]
pub struct ForeignRevocations {
    issuer: String,
}

/// The reason why a file revokes nothing.
#[derive(Debug, thiserror::Error)]
#[error("it is not a certificate revocation list in PEM or DER")]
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

    /// Checks that each list was issued by one of these authorities.
    pub(crate) fn check_issuers(
        &self,
        authorities: &[CertificateDer<'_>],
    ) -> Result<(), ForeignRevocations> {
        let foreign =
            self.lists.iter().find(|list| !authorities.iter().any(|it| list.is_issued_by(it)));
        foreign.map_or(Ok(()), |list| Err(ForeignRevocations { issuer: list.issuer.clone() }))
    }

    fn add(&mut self, der: &[u8]) -> Result<(), MalformedRevocations> {
        let (list, serials) = parse(der).map_err(|_| MalformedRevocations)?;
        self.revoked.extend(serials.into_iter().map(|serial| (list.issuer.clone(), serial)));
        self.lists.push(list);
        Ok(())
    }
}

impl SignedList {
    /// The name alone would not do, because a renewed authority often keeps it.
    fn is_issued_by(&self, authority: &[u8]) -> bool {
        let Ok(authority) = Certificate::from_der(authority) else { return false };
        let fields = authority.tbs_certificate();
        let key = fields.subject_public_key_info().subject_public_key.raw_bytes();
        let algorithms =
            conclave_crypto::tls_provider::provider().signature_verification_algorithms;
        fields.subject().to_string() == self.issuer
            && algorithms
                .all
                .iter()
                .any(|it| it.verify_signature(key, &self.signed, &self.signature).is_ok())
    }
}

/// A list with the serial numbers that it revokes. This reads the fields by their places, because the library's own type refuses
/// version 1, which `openssl ca` makes by default.
fn parse(list: &[u8]) -> der::Result<(SignedList, Vec<Vec<u8>>)> {
    let malformed = || Tag::Sequence.value_error();
    let [signed, _algorithm, signature] = Vec::<AnyRef<'_>>::from_der(list)?[..] else {
        return Err(malformed().into());
    };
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
    let signature = signature.decode_as::<BitStringRef<'_>>()?.raw_bytes().to_vec();
    let list = SignedList { issuer, signed: signed.to_der()?, signature };
    let Some(entries) = rest.iter().find(|it| it.tag() == Tag::Sequence) else {
        return Ok((list, Vec::new()));
    };
    let serial = |entry: Vec<AnyRef<'_>>| entry.first().ok_or_else(malformed)?.to_der();
    let entries = entries.decode_as::<Vec<Vec<AnyRef<'_>>>>()?.into_iter();
    Ok((list, entries.map(serial).collect::<der::Result<_>>()?))
}
