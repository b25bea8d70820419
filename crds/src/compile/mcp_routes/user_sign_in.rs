//! Compiles the settings of an MCP server at which each user signs in with their own account.

use std::sync::Arc;

use crate::compile::certificates;
use crate::compile::grants::Referrer;
use crate::compile::index::Index;
use crate::compile::roles::{is_base_url, is_secure_url};
use crate::load::Loaded;
use crate::problem::{FieldError, excerpt};
use crate::resources::{AI_GROUP, McpBackendRef, McpBackendSecurity, McpUserSignIn, SecretReference};
use crate::snapshot::{Backend, Endpoint, McpServer, McpTransport, ResourceName, Sensitive, UserSignIn};

/// The path of the settings within a server's entry, for errors.
const PATH: &str = ".securityPolicy.userSignIn";

/// Returns `None` if the entry has no `userSignIn`. `server` has the entry's other settings.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    reference: &McpBackendRef,
    (server, backend): (&McpServer, &Arc<Backend>),
) -> Result<Option<UserSignIn>, FieldError> {
    let Some(policy) = &reference.security_policy else { return Ok(None) };
    let Some(spec) = &policy.user_sign_in else { return Ok(None) };
    let McpUserSignIn { issuer, client_id, client_secret_ref, scopes, resource, omit_resource } = spec;
    // The Secret is read before any error is returned, so that the index records that the route refers to it.
    let client_secret = client_secret_ref.as_ref().map(|secret| read_secret(index, loaded, secret));
    check_entry(index, loaded, policy, server)?;

    if let Some(issuer) = issuer
        && !(is_secure_url(issuer) && is_base_url(issuer))
    {
        let expected = "an https:// URL without a query, or an http:// URL of a loopback address";
        return Err(FieldError::new(format!("{PATH}.issuer"), excerpt(issuer), expected));
    }
    if client_id.is_some() && issuer.is_none() {
        let expected = "the issuer at which clientID is registered, so that no other gets its secret";
        return Err(FieldError::new(format!("{PATH}.issuer"), "", expected));
    }
    if client_secret.is_some() && client_id.is_none() {
        return Err(FieldError::new(
            format!("{PATH}.clientID"),
            "",
            "the ID that belongs to clientSecretRef",
        ));
    }

    // A Service's endpoints are pods, whose addresses change.
    let is_backend = reference.kind.as_deref() == Some("Backend");
    let derived = if is_backend { url_of(backend, &server.path) } else { None };
    let address = derived.clone().unwrap_or_else(|| format!("{}{}", backend.name, server.path));
    let Some(resource) = resource.clone().or(derived).filter(|url| is_base_url(url)) else {
        let value = excerpt(resource.as_deref().unwrap_or_default());
        return Err(FieldError::new(format!("{PATH}.resource"), value, "the server's URL, without a query"));
    };
    Ok(Some(UserSignIn {
        name: ResourceName::new(&*backend.name.namespace, &*server.name),
        backend: Arc::clone(backend),
        path: server.path.clone(),
        address,
        resource,
        omits_resource: *omit_resource,
        issuer: issuer.clone(),
        client_id: client_id.clone(),
        client_secret: client_secret.transpose()?,
        scopes: scopes.clone(),
    }))
}

/// Checks that the route and the rest of the server's entry allow a sign-in.
fn check_entry(
    index: &Index<'_>,
    loaded: &Loaded,
    policy: &McpBackendSecurity,
    server: &McpServer,
) -> Result<(), FieldError> {
    let McpBackendSecurity { api_key, token_exchange, aws_credentials, user_sign_in: _ } = policy;
    let expected = if index.is_tenant(loaded) {
        "a route in a platform namespace (a tenant must not ask the company's users for their accounts)"
    } else if index.sign_ins.oldest_first().is_empty() {
        "a SignIn resource (it verifies who opens a link)"
    } else if api_key.is_some() || token_exchange.is_some() || aws_credentials.is_some() {
        "no apiKey, tokenExchange or awsCredentials beside it"
    } else if server.transport == McpTransport::Stdio {
        "an HTTP server"
    } else {
        return Ok(());
    };
    Err(FieldError::new(PATH, "", expected))
}

/// The canonical URL of the server at `path` of a backend (MCP, Authorization, "Canonical Server URI").
fn url_of(backend: &Backend, path: &str) -> Option<String> {
    let endpoint @ Endpoint::Host { port, .. } = backend.endpoints.first()? else { return None };
    let name = backend.tls.as_ref().and_then(|tls| tls.server_name.as_ref());
    let address = name.map_or_else(|| endpoint.to_string(), |name| format!("{name}:{port}"));
    let (scheme, default_port) = if backend.tls.is_some() { ("https", ":443") } else { ("http", ":80") };
    let address = address.strip_suffix(default_port).unwrap_or(&address);
    let path = path.split('?').next().unwrap_or_default();
    Some(format!("{scheme}://{address}{path}"))
}

/// The problems of the Secret itself are discarded, and the error is reported on the route.
fn read_secret(
    index: &Index<'_>,
    loaded: &Loaded,
    reference: &SecretReference,
) -> Result<Sensitive, FieldError> {
    let from = Referrer::new(AI_GROUP, "MCPRoute", loaded.name.namespace.as_str());
    let path = format!("{PATH}.clientSecretRef");
    let secret = certificates::secret(index, from, reference)
        .map_err(|expected| FieldError::new(path.clone(), excerpt(&reference.name), expected))?;
    certificates::text(secret, "clientSecret", &mut Vec::new()).map_err(|_| {
        FieldError::new(path, excerpt(&reference.name), "a Secret with a value under the key clientSecret")
    })
}
