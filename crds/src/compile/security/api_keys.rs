//! Compiles `apiKeyAuth`, which reads client names and their API keys from Secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::{HeaderName, header};

use crate::compile::certificates::{self, secret};
use crate::compile::grants::Referrer;
use crate::compile::index::Index;
use crate::compile::tenants;
use crate::load::Loaded;
use crate::problem::{Expected, Problem, excerpt};
use crate::resources::{ApiKeyAuth, ENVOY_GROUP, ExtractFrom};
use crate::snapshot::{
    Allowlist, ApiKeyAccess, Consumer, ConsumerTable, Digest, DuplicateCredential, KeyRecord, KeySource,
    ResourceName,
};

/// The prefix that is stripped from a key in the `Authorization` header.
pub(super) const BEARER: &str = "Bearer ";

/// Compiles the clients of a policy. Returns `None` if a Secret cannot be read.
pub(super) fn compile(
    index: &Index<'_>,
    loaded: &Loaded,
    auth: &ApiKeyAuth,
    problems: &mut Vec<Problem>,
) -> Option<ApiKeyAccess> {
    let ApiKeyAuth { credential_refs, extract_from, forward_client_id_header, sanitize } = auth;
    let from = Referrer::new(ENVOY_GROUP, "SecurityPolicy", loaded.name.namespace.as_str());
    let mut clients = ConsumerTable::default();
    let mut seen: BTreeSet<&str> = BTreeSet::new();
    for (i, reference) in credential_refs.iter().enumerate() {
        let field = format!("spec.apiKeyAuth.credentialRefs[{i}]");
        let problem = |expected: Expected| loaded.problem(&field, excerpt(&reference.name), expected);
        let found = match secret(index, from, reference) {
            Ok(found) => found,
            Err(expected) => {
                problems.push(problem(expected));
                return None;
            }
        };
        // Each entry of the Secret has a client's name as its key, and that client's API key as its value.
        for client in found.spec.keys() {
            if !seen.insert(client) {
                continue; // As in Envoy Gateway, the first entry for a client applies.
            }
            let key = match certificates::text(found, client, problems) {
                Ok(key) => key,
                Err(expected) => {
                    problems.push(problem(expected));
                    return None;
                }
            };
            let record = key_record(index, loaded, client);
            clients.add(&record.consumer);
            let digest = Digest::of(key.expose().as_bytes());
            if let Err(DuplicateCredential { owner }) = clients.add_key(digest, record) {
                let expected = format!("a unique key for each client ({client} has the same key as {owner})");
                problems.push(problem(expected.into()));
            }
        }
    }
    let header = |name: &str| HeaderName::from_bytes(name.as_bytes()).ok();
    Some(ApiKeyAccess {
        clients,
        sources: extract_from.iter().flat_map(sources).collect(),
        client_header: forward_client_id_header.as_ref().and_then(|name| header(name)),
        sanitize: *sanitize,
    })
}

/// Builds a consumer for a client in a Secret, which has no Consumer resource. The client's name is also its user.
fn key_record(index: &Index<'_>, loaded: &Loaded, client: &str) -> KeyRecord {
    let full_name = format!("{}/{client}", loaded.name);
    let consumer = Consumer {
        name: ResourceName::new(&*loaded.name.namespace, client),
        full_name: full_name.clone(),
        organization: None,
        team: None,
        // In a tenant's namespace, the user gets that namespace as a prefix, so that tenants do not share buckets.
        user: Some(tenants::qualify(index, loaded, client)),
        labels: BTreeMap::new(),
        trusted_for_end_users: false,
        model_aliases: [].into(),
        allowlist: Allowlist::default(),
        bound_by: None,
        key_successors: crate::KeySuccessors::default(),
        end_user: None,
        // `identity` tells a Consumer resource from a deleted one of the same name. This client has no resource.
        identity: 0,
        is_tenant: index.is_tenant(loaded),
    };
    KeyRecord { key: full_name.into(), ..KeyRecord::keyless(Arc::new(consumer)) }
}

/// Converts `extractFrom` to the places in a request where the key is looked for.
fn sources(ExtractFrom { headers, params, cookies }: &ExtractFrom) -> impl Iterator<Item = KeySource> {
    let header = |name: &crate::resources::HeaderName| {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        let prefix = if name == header::AUTHORIZATION { BEARER } else { "" };
        Some(KeySource::Header { name, prefix: prefix.into() })
    };
    let headers: Vec<KeySource> = headers.iter().filter_map(header).collect();
    let params = params.iter().cloned().map(KeySource::Query);
    headers.into_iter().chain(params).chain(cookies.iter().cloned().map(KeySource::Cookie))
}
