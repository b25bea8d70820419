//! Compiles an MCPRoute's own authentication: OAuth access tokens or API keys.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::{api_keys, tokens};
use crate::compile::endpoints::UpstreamResolver;
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::{FieldError, Problem};
use crate::resources::{McpJwks, McpOauth, McpSecurityPolicy, ResourceMetadata};
use crate::snapshot::{Access, Issuer, Jwks, JwtAccess};

/// The policy cannot be enforced, and its problem has been reported.
pub(in crate::compile) struct Unenforceable;

/// Compiles the route's authentication, if it has any. On an error, the route must not be served.
pub(in crate::compile) fn access(
    index: &Index<'_>,
    upstreams: &UpstreamResolver<'_, '_>,
    loaded: &Loaded,
    policy: &McpSecurityPolicy,
    problems: &mut Vec<Problem>,
) -> Result<Option<Access>, Unenforceable> {
    let McpSecurityPolicy { oauth, api_key_auth, ext_auth, authorization: _, merge_type: _ } = policy;
    let external = match ext_auth {
        Some(spec) => {
            let path = "spec.securityPolicy.extAuth";
            Some(
                super::ext_auth::compile(index, upstreams, loaded, path, spec, problems)
                    .ok_or(Unenforceable)?,
            )
        }
        None => None,
    };
    let jwt = match oauth {
        Some(oauth) => {
            let issuer = issuer(index, loaded, oauth, problems).ok_or(Unenforceable)?;
            Some(JwtAccess { issuers: vec![Arc::new(issuer)], optional: false })
        }
        None => None,
    };
    let api_keys = match api_key_auth {
        Some(auth) => Some(api_keys::compile(index, loaded, auth, problems).ok_or(Unenforceable)?),
        None => None,
    };

    let policy = loaded.name.to_string();
    let has_auth = jwt.is_some() || api_keys.is_some() || external.is_some();
    Ok(has_auth.then_some(Access {
        policy,
        resources: vec![format!("{} {}", loaded.kind, loaded.name)],
        jwt,
        api_keys,
        external,
        cors: None,
        authorization: None,
        csrf: None,
    }))
}

/// Compiles the issuer whose access tokens the route accepts. Its key set (JWKS) is remote, local, or else discovered
/// from the issuer's metadata. Returns `None` and reports a problem if a setting is invalid.
fn issuer(
    index: &Index<'_>,
    loaded: &Loaded,
    oauth: &McpOauth,
    problems: &mut Vec<Problem>,
) -> Option<Issuer> {
    let McpOauth {
        issuer,
        audiences: _,
        jwks,
        authorization_server_metadata_url: _,
        protected_resource_metadata: _,
        claim_to_headers,
    } = oauth;
    let path = "spec.securityPolicy.oauth";
    let jwks = match jwks {
        Some(McpJwks { remote_jwks: Some(remote), .. }) => {
            tokens::read_remote_jwks(loaded, path, remote, problems)
        }
        Some(McpJwks { local_jwks: Some(local), .. }) => {
            match tokens::read_local_jwks(index, loaded, local) {
                Ok(jwks) => jwks,
                Err(FieldError { field, value, expected }) => {
                    problems.push(loaded.problem(&format!("{path}.jwks.{field}"), value, expected));
                    return None;
                }
            }
        }
        Some(_) | None => discovered_jwks(oauth),
    };
    let claims = match tokens::claims(claim_to_headers) {
        Ok(claims) => claims,
        Err(FieldError { field, value, expected }) => {
            problems.push(loaded.problem(&format!("{path}.{field}"), value, expected));
            return None;
        }
    };
    Some(Issuer {
        name: format!("{}/oauth", loaded.name),
        issuer: Some(issuer.clone()),
        audiences: audiences(oauth),
        jwks,
        claims,
        // MCP requires the token in the `Authorization` header, which is the first default source, and forbids it in
        // the query.
        sources: tokens::default_sources().into_iter().take(1).collect(),
    })
}

/// The accepted audiences. Without `audiences`, a token must name the resource (MCP, "Authorization", "Token
/// handling"). It may do so with or without a trailing slash. The result is empty if no resource is set either.
pub(in crate::compile) fn audiences(oauth: &McpOauth) -> Vec<String> {
    match &oauth.protected_resource_metadata.resource {
        Some(resource) if oauth.audiences.is_empty() => {
            let resource = resource.trim_end_matches('/');
            vec![resource.to_owned(), format!("{resource}/")]
        }
        Some(_) | None => oauth.audiences.clone(),
    }
}

/// A key set that is discovered through the issuer's metadata.
pub(in crate::compile) fn discovered_jwks(oauth: &McpOauth) -> Jwks {
    let configured = oauth.authorization_server_metadata_url.clone();
    Jwks::Discovered { metadata: configured.map_or_else(|| well_known(&oauth.issuer), |url| vec![url]) }
}

/// The possible URLs of an issuer's metadata. RFC 8414, section 3, puts the issuer's path after the well-known part,
/// and OpenID Connect Discovery puts it before.
fn well_known(issuer: &str) -> Vec<String> {
    let issuer = issuer.trim_end_matches('/');
    let after_scheme = issuer.find("://").map_or(0, |at| at + "://".len());
    let host_end = issuer[after_scheme..].find('/').map_or(issuer.len(), |at| after_scheme + at);
    let (host, path) = issuer.split_at(host_end);
    vec![
        format!("{host}/.well-known/oauth-authorization-server{path}"),
        format!("{issuer}/.well-known/openid-configuration"),
    ]
}

/// The protected resource metadata document (RFC 9728, section 2). If no `resource` is set, it is the route's `path`,
/// to which the node adds the request's origin.
pub(in crate::compile) fn resource_metadata(
    McpOauth { issuer, protected_resource_metadata, .. }: &McpOauth,
    path: &str,
) -> String {
    let ResourceMetadata {
        resource,
        resource_name,
        scopes_supported,
        resource_signing_alg_values_supported,
        resource_documentation,
        resource_policy_uri,
    } = protected_resource_metadata;
    let mut document = Map::new();
    document.insert("resource".to_owned(), json!(resource.as_deref().unwrap_or(path)));
    document.insert("authorization_servers".to_owned(), json!([issuer]));
    document.insert("bearer_methods_supported".to_owned(), json!(["header"]));
    let optional = [
        ("resource_name", json!(resource_name)),
        ("scopes_supported", json!(scopes_supported)),
        ("resource_signing_alg_values_supported", json!(resource_signing_alg_values_supported)),
        ("resource_documentation", json!(resource_documentation)),
        ("resource_policy_uri", json!(resource_policy_uri)),
    ];
    let is_set = |value: &Value| !value.is_null() && value.as_array().is_none_or(|list| !list.is_empty());
    for (name, value) in optional {
        if is_set(&value) {
            document.insert(name.to_owned(), value);
        }
    }
    Value::Object(document).to_string()
}

#[cfg(test)]
mod tests {
    use super::well_known;

    #[test]
    fn the_issuer_path_follows_the_well_known_prefix() {
        let rows = [
            ("https://a.example", "https://a.example/.well-known/oauth-authorization-server"),
            (
                "https://a.example/realms/x/",
                "https://a.example/.well-known/oauth-authorization-server/realms/x",
            ),
        ];
        for (issuer, first) in rows {
            assert_eq!(well_known(issuer)[0], first);
        }
    }
}
