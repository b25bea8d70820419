//! Compiles the settings with which a listener validates client certificates (mutual TLS). They come from a Gateway or
//! from a ClientTrafficPolicy. A listener whose settings are invalid is not opened.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::server::{ClientCertVerifierBuilder, WebPkiClientVerifier};

use super::certificates;
use super::grants::{self, Referrer};
use super::index::Index;
use crate::load::Loaded;
use crate::problem::{Expected, Problem, excerpt, report_once};
use crate::resources::{
    AltNamesSpec, ClientValidationSpec, CrlSpec, FrontendMode, FrontendValidation, GatewayListener,
    GatewaySpec, SecretReference, StringMatch, StringMatchType, ValidationMode,
};
use crate::snapshot::{ClientValidation, ResourceName, ValueMatch};

const SHA256_BYTES: usize = 32;

/// The settings are invalid, and their problem has been reported.
pub(super) struct InvalidValidation;

/// Reads the settings at one path of a resource.
pub(super) struct Reader<'a, 'i> {
    pub(super) index: &'a Index<'i>,
    pub(super) loaded: &'a Loaded,
    /// The field path of the settings in the resource `loaded`, such as `spec.tls.clientValidation`.
    pub(super) path: String,
    pub(super) problems: &'a mut Vec<Problem>,
}

/// The validation that a Gateway sets for its listener number `i`, with the path of that field. The listener's own
/// setting comes first, then the Gateway's for that port, then the Gateway's default.
pub(super) fn find<'s>(
    gateway: &'s GatewaySpec,
    i: usize,
    listener: &'s GatewayListener,
) -> Option<(String, &'s FrontendValidation)> {
    if let Some(own) = &listener.tls.as_ref()?.frontend_validation {
        return Some((format!("spec.listeners[{i}].tls.frontendValidation"), own));
    }
    let frontend = gateway.tls.as_ref()?.frontend.as_ref()?;
    let (path, settings) = match frontend.per_port.iter().position(|one| one.port == listener.port) {
        Some(at) => (format!("perPort[{at}].tls"), &frontend.per_port[at].tls),
        None => ("default".to_owned(), &frontend.default),
    };
    Some((format!("spec.tls.frontend.{path}.validation"), settings.validation.as_ref()?))
}

impl Reader<'_, '_> {
    /// Compiles the validation that a Gateway sets.
    pub(super) fn read_gateway(
        mut self,
        spec: &FrontendValidation,
    ) -> Result<Arc<ClientValidation>, InvalidValidation> {
        let FrontendValidation { ca_certificate_refs, mode } = spec;
        let is_strict = *mode != Some(FrontendMode::AllowInsecureFallback);
        let trust = self.trust(ca_certificate_refs, None)?;
        Ok(Arc::new(ClientValidation { is_mandatory: is_strict, accepts_invalid: !is_strict, ..trust }))
    }

    /// Compiles the validation that a ClientTrafficPolicy sets.
    pub(super) fn read_policy(
        mut self,
        spec: &ClientValidationSpec,
    ) -> Result<Arc<ClientValidation>, InvalidValidation> {
        use ValidationMode::{Request, RequireAndVerify, RequireAny, VerifyIfGiven};
        let ClientValidationSpec {
            optional,
            mode,
            ca_certificate_refs,
            spki_hashes,
            certificate_hashes,
            subject_alt_names,
            crl,
        } = spec;

        // The mode decides two things. The `Require` modes make a certificate mandatory, and only the `Verify` modes
        // refuse an invalid one.
        let mode = mode.unwrap_or(if *optional { VerifyIfGiven } else { RequireAndVerify });
        let accepts_invalid = matches!(mode, Request | RequireAny);
        // A mode that accepts unverified certificates needs no CA.
        let trust = if accepts_invalid && ca_certificate_refs.is_empty() {
            ClientValidation::default()
        } else {
            self.trust(ca_certificate_refs, crl.as_ref())?
        };

        // Hashes of public keys (SPKI) and of whole certificates go into one list, because a match with either is
        // enough.
        let mut hashes = self.hashes("spkiHashes", spki_hashes, |text| BASE64_STANDARD.decode(text).ok())?;
        hashes.extend(self.hashes("certificateHashes", certificate_hashes, |text| {
            hex::decode(text.replace(':', "")).ok()
        })?);
        let (dns_names, uris) = match subject_alt_names {
            Some(AltNamesSpec { dns_names, uris }) => {
                (self.names("dnsNames", dns_names)?, self.names("uris", uris)?)
            }
            None => Default::default(),
        };

        let is_mandatory = matches!(mode, RequireAny | RequireAndVerify);
        Ok(Arc::new(ClientValidation { is_mandatory, accepts_invalid, hashes, dns_names, uris, ..trust }))
    }

    /// Returns a validation that only checks certificates against the referenced CAs and revocation lists.
    fn trust(
        &mut self,
        references: &[SecretReference],
        crl: Option<&CrlSpec>,
    ) -> Result<ClientValidation, InvalidValidation> {
        let authorities: Vec<CertificateDer<'static>> =
            self.pem("caCertificateRefs", references, "ca.crt")?;
        let mut roots = RootCertStore::empty();
        let (_added, invalid) = roots.add_parsable_certificates(authorities.iter().cloned());
        if invalid > 0 || roots.is_empty() {
            let expected = "at least one CA certificate, and only valid ones";
            return Err(self.report("caCertificateRefs", "", expected));
        }

        let provider = crate::tls_provider();
        let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), provider);
        let builder = self.with_revocations(builder, crl)?;
        let verifier =
            builder.build().map_err(|error| self.report("crl.refs", "", format!("valid lists ({error})")))?;
        Ok(ClientValidation { authorities, verifier: Some(verifier), ..ClientValidation::default() })
    }

    /// Adds the certificate revocation lists (CRLs), if there are any.
    fn with_revocations(
        &mut self,
        builder: ClientCertVerifierBuilder,
        crl: Option<&CrlSpec>,
    ) -> Result<ClientCertVerifierBuilder, InvalidValidation> {
        let Some(CrlSpec { refs, only_verify_leaf_certificate }) = crl else { return Ok(builder) };
        let lists: Vec<CertificateRevocationListDer<'static>> = self.pem("crl.refs", refs, "ca.crl")?;
        let builder = builder.with_crls(lists).enforce_revocation_expiration();
        Ok(if *only_verify_leaf_certificate { builder.only_check_end_entity_revocation() } else { builder })
    }

    /// The PEM objects under `key` in all of `references`.
    fn pem<T: PemObject>(
        &mut self,
        field: &str,
        references: &[SecretReference],
        key: &str,
    ) -> Result<Vec<T>, InvalidValidation> {
        let mut all = Vec::new();
        for (i, reference) in references.iter().enumerate() {
            match self.read_pem(reference, key) {
                Ok(objects) => all.extend(objects),
                Err(expected) => {
                    return Err(self.report(&format!("{field}[{i}]"), &reference.name, expected));
                }
            }
        }
        Ok(all)
    }

    /// Reads the PEM objects under `key` in one Secret or ConfigMap. An error is the `expected` text of a problem.
    fn read_pem<T: PemObject>(&mut self, reference: &SecretReference, key: &str) -> Result<Vec<T>, Expected> {
        let SecretReference { group, kind, name, namespace } = reference;
        let own = &self.loaded.name.namespace;
        let target = ResourceName::new(namespace.as_deref().unwrap_or(own), &**name);
        let from = Referrer::new(self.loaded.group(), self.loaded.kind, own);
        // A reference to another namespace needs a ReferenceGrant.
        grants::check(self.index, from, group, kind, &target)?;
        // `holder` is the Secret or ConfigMap, and `field` is the key's path in it. Invalid content is reported there,
        // and `report_invalid` returns the error text for the reference.
        let (holder, field, text) =
            certificates::read_key(self.index, group, kind, &target, key, self.problems)?;

        match T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<T>, _>>() {
            Ok(objects) if !objects.is_empty() => Ok(objects),
            Ok(_) | Err(_) => {
                Err(certificates::report_invalid(holder, &field, "text in PEM format", self.problems))
            }
        }
    }

    /// Decodes a list of SHA-256 hashes.
    fn hashes(
        &mut self,
        field: &str,
        texts: &[String],
        decode: fn(&str) -> Option<Vec<u8>>,
    ) -> Result<Vec<Vec<u8>>, InvalidValidation> {
        let read = |(i, text): (usize, &String)| {
            let hash = decode(text).filter(|hash| hash.len() == SHA256_BYTES);
            hash.ok_or_else(|| self.report(&format!("{field}[{i}]"), text, "a SHA-256 hash"))
        };
        texts.iter().enumerate().map(read).collect()
    }

    /// Compiles the conditions on one kind of subject alternative name.
    fn names(&mut self, field: &str, all: &[StringMatch]) -> Result<Vec<ValueMatch>, InvalidValidation> {
        let read = |(i, StringMatch { match_type, value }): (usize, &StringMatch)| {
            let matched = match match_type.unwrap_or(StringMatchType::Exact) {
                StringMatchType::Exact => Ok(ValueMatch::Exact(value.clone())),
                StringMatchType::Prefix => ValueMatch::pattern(&format!("{}.*", regex::escape(value))),
                StringMatchType::Suffix => ValueMatch::pattern(&format!(".*{}", regex::escape(value))),
                StringMatchType::RegularExpression => ValueMatch::pattern(value),
            };
            matched.map_err(|error| {
                self.report(
                    &format!("subjectAltNames.{field}[{i}].value"),
                    value,
                    format!("a regular expression ({error})"),
                )
            })
        };
        all.iter().enumerate().map(read).collect()
    }

    /// Reports a problem at `field`, which is below the reader's path.
    fn report(&mut self, field: &str, value: &str, expected: impl Into<Expected>) -> InvalidValidation {
        let field = format!("{}.{field}", self.path);
        report_once(self.problems, self.loaded.problem(&field, excerpt(value), expected));
        InvalidValidation
    }
}
