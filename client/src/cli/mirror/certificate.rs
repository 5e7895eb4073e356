//! Lets webpki check the server certificates that PostgreSQL's manual makes, and that libpq accepts.
//!
//! Those have X.509 version 1 or call themselves an authority, and name their host only in the common name. webpki refuses all
//! three. So it gets a copy in today's form, and checks the issuer's signature against the original. All other checks stay its own.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName,
    SignatureVerificationAlgorithm, UnixTime,
};
use std::net::IpAddr;
use x509_cert::der::asn1::{Any, Ia5String, OctetString};
use x509_cert::der::oid::AssociatedOid as _;
use x509_cert::der::{self, Decode as _, Encode as _, Tag, TagNumber, Tagged as _};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, SubjectAltName};
use x509_cert::{Certificate, TbsCertificate, Version};

const VERSION: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };

/// A server's certificate in today's form.
#[derive(Debug)]
pub(super) struct Modernized {
    pub(super) certificate: CertificateDer<'static>,
    /// The part that a signature covers, in the copy and in the original.
    signed: Vec<u8>,
    original: Vec<u8>,
}

/// An algorithm that takes a signature of the original for one of the copy.
#[derive(Debug)]
pub(super) struct OfOriginal<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    of: &'a Modernized,
}

impl Modernized {
    /// `host` is the name that will be checked. A certificate that cannot be read stays as it is.
    pub(super) fn of(certificate: &[u8], host: Option<&ServerName<'_>>) -> Self {
        let unchanged = |_| Self {
            certificate: certificate.to_vec().into(),
            signed: Vec::new(),
            original: Vec::new(),
        };
        Self::rewrite(certificate, host).unwrap_or_else(unchanged)
    }

    pub(super) fn with_original_signature<'a>(
        &'a self,
        algorithm: &'a dyn SignatureVerificationAlgorithm,
    ) -> OfOriginal<'a> {
        OfOriginal { algorithm, of: self }
    }

    fn rewrite(certificate: &[u8], host: Option<&ServerName<'_>>) -> der::Result<Self> {
        let extensions = extensions(Certificate::from_der(certificate)?.tbs_certificate(), host)?;
        // It has been parsed, so it has three parts.
        let mut parts = Vec::<Any>::from_der(certificate)?;
        let original = parts[0].to_der()?;
        let mut fields = parts[0].decode_as::<Vec<Any>>()?;
        fields.retain(|field| ![VERSION, EXTENSIONS].contains(&field.tag()));
        fields.insert(0, Any::new(VERSION, Version::V3.to_der()?)?);
        if !extensions.is_empty() {
            fields.push(Any::new(EXTENSIONS, extensions.to_der()?)?);
        }
        parts[0] = Any::encode_from(&fields)?;
        Ok(Self { certificate: parts.to_der()?.into(), signed: parts[0].to_der()?, original })
    }
}

/// Whether a trusted certificate may sign others now. webpki takes that for granted, and libpq does not.
pub(super) fn is_authority(certificate: &[u8], now: UnixTime) -> bool {
    has(certificate, |fields| {
        let (validity, now) = (fields.validity(), now.as_secs());
        let [first, last] =
            [validity.not_before, validity.not_after].map(|it| it.to_unix_duration().as_secs());
        let usage = fields.get_extension::<KeyUsage>()?.map(|(_, it)| it.key_cert_sign());
        let is_marked = fields.get_extension::<BasicConstraints>()?.map(|(_, it)| it.ca);
        let is_old_root = fields.version() == Version::V1 && fields.issuer() == fields.subject();
        let signs = is_marked.or(usage).unwrap_or(is_old_root);
        Ok((first..=last).contains(&now) && signs && usage != Some(false))
    })
}

/// Whether a certificate's key may be used for TLS. webpki checks only the extended usage.
pub(super) fn is_for_tls(certificate: &[u8]) -> bool {
    has(certificate, |fields| {
        Ok(fields.get_extension::<KeyUsage>()?.is_none_or(|(_, it)| {
            it.digital_signature() || it.key_encipherment() || it.key_agreement()
        }))
    })
}

/// A certificate that cannot be read is left to webpki.
fn has(certificate: &[u8], property: impl Fn(&TbsCertificate) -> der::Result<bool>) -> bool {
    Certificate::from_der(certificate).and_then(|it| property(it.tbs_certificate())).unwrap_or(true)
}

/// The extensions of the copy. As in libpq, the common name counts only if no alternative name is of the host's kind.
fn extensions(
    fields: &TbsCertificate,
    host: Option<&ServerName<'_>>,
) -> der::Result<Vec<Extension>> {
    let mut extensions = fields.extensions().cloned().unwrap_or_default();
    extensions.retain(|it| it.extn_id != BasicConstraints::OID);
    let mut names =
        fields.get_extension::<SubjectAltName>()?.map(|(_, it)| it.0).unwrap_or_default();
    let Some(host) = host else { return Ok(extensions) };
    let common =
        fields.subject().common_name()?.map(|it| it.value().into_owned()).unwrap_or_default();
    let added = match (host, common.parse::<IpAddr>()) {
        (ServerName::DnsName(_), Err(_)) if !common.is_empty() => {
            Ia5String::new(&common).ok().map(GeneralName::DnsName)
        }
        (ServerName::IpAddress(_), Ok(address)) => Some(address.into()),
        _ => None,
    };
    let added = added.filter(|added| names.iter().all(|it| it.tag() != added.tag()));
    // libpq also compares an address with the DNS names, as text.
    let is_spelled =
        |it: &GeneralName| matches!(it, GeneralName::DnsName(it) if it.as_str() == host.to_str());
    let spelled = host.to_str().parse::<IpAddr>().ok().filter(|_| names.iter().any(is_spelled));
    if let Some(added) = spelled.map(GeneralName::from).or(added) {
        names.push(added);
        extensions.retain(|it| it.extn_id != SubjectAltName::OID);
        let extn_value = OctetString::new(SubjectAltName(names).to_der()?)?;
        extensions.push(Extension { extn_id: SubjectAltName::OID, critical: false, extn_value });
    }
    Ok(extensions)
}

impl SignatureVerificationAlgorithm for OfOriginal<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let message = if message == self.of.signed { &self.of.original } else { message };
        self.algorithm.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
