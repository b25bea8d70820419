//! Compiles upstream TLS settings from a BackendTLSPolicy or from the `tls` field of an Envoy Gateway Backend.

use std::collections::{BTreeMap, btree_map};

use super::certificates;
use super::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, ProblemKind, excerpt};
use crate::resources::{
    AltName, BackendTls, BackendTlsPolicySpec, ENVOY_GROUP, LocalReference, Validation,
    WellKnownCaCertificates,
};
use crate::snapshot::{ResourceName, Roots, UpstreamTls};

/// The ConfigMap or Secret key that holds CA certificates (Gateway API, `caCertificateRefs`).
const CA_KEY: &str = "ca.crt";

/// The BackendTLSPolicy option that selects the HTTP versions offered through ALPN.
const ALPN: &str = "tollgate.dev/alpn";
const H1: &str = "http/1.1";
const H2: &str = "h2";

/// A policy target: kind (Backend or Service), name and optional section.
pub(super) type Target = (&'static str, ResourceName, Option<String>);

/// A compiled policy. `Err` means that its problems were reported and its targets are disabled.
pub(super) type CompiledTls = Result<UpstreamTls, ()>;

/// Compiles every BackendTLSPolicy, keyed by target. The oldest policy wins a conflict, then the first by name.
pub(super) fn policies(index: &Index<'_>, problems: &mut Vec<Problem>) -> BTreeMap<Target, CompiledTls> {
    let mut by_target = BTreeMap::new();
    for policy in index.tls_policies.oldest_first() {
        let Entry { loaded, spec: BackendTlsPolicySpec { target_refs, validation, options } } = policy;
        let offers_h2 = read_options(loaded, options, problems);
        let outcome = read_validation(index, loaded, validation, problems);
        let outcome = outcome.map(|tls| UpstreamTls { offers_h2, ..tls });
        for (i, target) in target_refs.iter().enumerate() {
            let field = format!("spec.targetRefs[{i}]");
            let kind = match (&*target.group, &*target.kind) {
                (ENVOY_GROUP, "Backend") => "Backend",
                ("", "Service") => "Service",
                (group, kind) => {
                    let expected = ProblemKind::WrongKind.expecting(format!(
                        "a Backend of group {ENVOY_GROUP} or a Service of the core group"
                    ));
                    problems.push(loaded.problem(&field, excerpt(&format!("{kind} of {group:?}")), expected));
                    continue;
                }
            };
            let section = target.section_name.as_ref().map(|section| section.to_string());
            let key = (kind, ResourceName::new(&*loaded.name.namespace, &*target.name), section);
            if let btree_map::Entry::Vacant(vacant) = by_target.entry(key) {
                vacant.insert(outcome.clone());
            } else {
                let expected = Expected::without_another("BackendTLSPolicy");
                problems.push(loaded.problem(&field, excerpt(&target.name), expected));
            }
        }
    }
    by_target
}

/// Reads `options` and returns whether HTTP/2 is offered.
fn read_options(loaded: &Loaded, options: &BTreeMap<String, String>, problems: &mut Vec<Problem>) -> bool {
    let mut offers_h2 = true;
    for (name, value) in options {
        match (name.as_str(), value.as_str()) {
            (ALPN, H1) => offers_h2 = false,
            (ALPN, "h2,http/1.1") => {}
            (_, _) => {
                let expected = format!("{ALPN} set to `{H1}` or `h2,{H1}` (no other option is supported)");
                let problem = loaded.ignored(&format!("spec.options[{name}]"), expected);
                problems.push(Problem { value: excerpt(value), ..problem });
            }
        }
    }
    offers_h2
}

/// Compiles how a BackendTLSPolicy verifies the server. The caller sets `offers_h2` from the policy's options.
fn read_validation(
    index: &Index<'_>,
    loaded: &Loaded,
    validation: &Validation,
    problems: &mut Vec<Problem>,
) -> CompiledTls {
    let Validation { ca_certificate_refs, well_known_ca_certificates, hostname, subject_alt_names } =
        validation;
    let refs = (!ca_certificate_refs.is_empty()).then_some(ca_certificate_refs.as_slice());
    let roots = roots(index, loaded, "spec.validation", refs, *well_known_ca_certificates, problems)?;
    let mut alt_names = Vec::new();
    for (i, name) in subject_alt_names.iter().enumerate() {
        let AltName { name_type: _, hostname, uri } = name;
        let Some(hostname) = hostname else {
            // Skipping the check could accept the wrong server, so the targets are disabled.
            let field = format!("spec.validation.subjectAltNames[{i}]");
            let value = excerpt(uri.as_deref().unwrap_or_default());
            problems.push(loaded.problem(&field, value, "type Hostname (URI is not supported)"));
            return Err(());
        };
        alt_names.push(hostname.to_string());
    }
    let server_name = Some(hostname.to_string());
    Ok(UpstreamTls { server_name, roots, alt_names, skip_verify: false, offers_h2: true })
}

/// Compiles the `tls` field of a Backend.
pub(super) fn read_backend_tls(
    index: &Index<'_>,
    loaded: &Loaded,
    tls: &BackendTls,
    problems: &mut Vec<Problem>,
) -> CompiledTls {
    let BackendTls {
        ca_certificate_refs,
        well_known_ca_certificates,
        insecure_skip_verify,
        sni,
        client_certificate_ref,
        min_version,
        max_version,
        ciphers,
        ecdh_curves,
        signature_algorithms,
        alpn_protocols,
    } = tls;
    let not_configurable = "no value (Tollgate always uses TLS 1.2 or 1.3 with modern cipher suites)";
    let unsupported = [
        (
            "clientCertificateRef",
            client_certificate_ref.is_some(),
            "no client certificate (mTLS to upstreams is not supported)",
        ),
        ("minVersion", min_version.is_some(), not_configurable),
        ("maxVersion", max_version.is_some(), not_configurable),
        ("ciphers", ciphers.is_some(), not_configurable),
        ("ecdhCurves", ecdh_curves.is_some(), not_configurable),
        ("signatureAlgorithms", signature_algorithms.is_some(), not_configurable),
    ];
    for (name, is_set, expected) in unsupported {
        if is_set {
            problems.push(loaded.ignored(&format!("spec.tls.{name}"), expected));
        }
    }
    let offers_h2 = match alpn_protocols {
        Some(offered) => read_alpn(loaded, offered, problems),
        None => true,
    };
    let skip_verify = insecure_skip_verify.unwrap_or(false);
    // Without verification the roots are not used, so any value will do.
    let roots = if skip_verify {
        Roots::System
    } else {
        // Envoy Gateway requires one of the two CA fields. If neither is set, the system roots are the safe default.
        let authorities = match ca_certificate_refs {
            None => Some(WellKnownCaCertificates::System),
            Some(_) => *well_known_ca_certificates,
        };
        roots(index, loaded, "spec.tls", ca_certificate_refs.as_deref(), authorities, problems)?
    };
    let server_name = sni.as_ref().map(|sni| sni.to_string());
    Ok(UpstreamTls { server_name, roots, alt_names: Vec::new(), skip_verify, offers_h2 })
}

/// Reads a Backend's `alpnProtocols` and returns whether HTTP/2 is offered. The list can only turn HTTP/2 off, so one
/// without HTTP/1.1, or with an unknown protocol, gets a warning.
fn read_alpn(loaded: &Loaded, offered: &[String], problems: &mut Vec<Problem>) -> bool {
    let offers = |protocol: &str| offered.iter().any(|name| name == protocol);
    let has_unknown = offered.iter().any(|name| name != H1 && name != H2);
    if has_unknown || !offers(H1) {
        let expected = format!("{H1}, optionally with {H2} (use appProtocols for {H2} only)");
        let problem = loaded.ignored("spec.tls.alpnProtocols", expected);
        problems.push(Problem { value: excerpt(&offered.join(", ")), ..problem });
    }
    offers(H2)
}

/// Returns the trusted CAs: the system's if `well_known` selects them and there are no `refs`, or else those in `refs`.
/// `path` is the field that has both settings.
fn roots(
    index: &Index<'_>,
    loaded: &Loaded,
    path: &str,
    refs: Option<&[LocalReference]>,
    well_known: Option<WellKnownCaCertificates>,
    problems: &mut Vec<Problem>,
) -> Result<Roots, ()> {
    if refs.is_none() && matches!(well_known, Some(WellKnownCaCertificates::System)) {
        return Ok(Roots::System);
    }
    let mut pem = String::new();
    for (i, reference) in refs.into_iter().flatten().enumerate() {
        match ca_certificates(index, &loaded.name.namespace, reference, problems) {
            Ok(text) => {
                pem.push_str(text.trim_end());
                pem.push('\n');
            }
            Err(expected) => {
                let field = format!("{path}.caCertificateRefs[{i}]");
                problems.push(loaded.problem(&field, excerpt(&reference.name), expected));
            }
        }
    }
    // Trusting only some of the listed CAs is safe, but at least one is required.
    if pem.is_empty() {
        let expected = "at least one valid CA certificate (the backends that need it are disabled)";
        problems.push(loaded.problem(&format!("{path}.caCertificateRefs"), "", expected));
        return Err(());
    }
    Ok(Roots::Pem(pem))
}

/// Reads the PEM text in one ConfigMap or Secret. An error describes what was expected.
fn ca_certificates(
    index: &Index<'_>,
    namespace: &str,
    reference: &LocalReference,
    problems: &mut Vec<Problem>,
) -> Result<String, Expected> {
    let LocalReference { group, kind, name } = reference;
    let name = ResourceName::new(namespace, &**name);
    // `loaded` is the ConfigMap or Secret, and `field` is the key's path in it. Invalid content is reported there, and
    // `report_invalid` returns the error text for the reference.
    let (loaded, field, text) = certificates::read_key(index, group, kind, &name, CA_KEY, problems)?;
    if certificates::are_ca_certificates(&text) {
        return Ok(text);
    }
    Err(certificates::report_invalid(loaded, &field, "CA certificates in PEM format", problems))
}
