//! Compiles the MCP server credentials that are computed per request: exchanged user tokens and AWS signatures.

use std::time::Duration;

use crate::compile::endpoints::Upstream;
use crate::compile::grants::Referrer;
use crate::compile::index::Index;
use crate::compile::{aws, certificates};
use crate::load::Loaded;
use crate::problem::{FieldError, excerpt};
use crate::resources::{
    AI_GROUP, AwsCredentials, McpActorJwt, McpActorToken, McpAwsCredentials, McpClientAuth, McpRouteSpec,
    McpTokenExchange, SecretReference, SigningAlgorithm,
};
use crate::snapshot::{Actor, Aws, Endpoint, Sensitive, TokenExchange};

const ACCESS_TOKEN_TYPE: &str = "urn:ietf:params:oauth:token-type:access_token";
/// The path of the token exchange settings within a server's entry, for errors.
const EXCHANGE_PATH: &str = ".securityPolicy.tokenExchange";
/// The default lifetime of an actor JWT that the gateway signs.
const DEFAULT_LIFETIME_S: u32 = 300;

/// Compiles the OAuth token exchange (RFC 8693) for an MCP server.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    spec: &McpRouteSpec,
    exchange: &McpTokenExchange,
) -> Result<TokenExchange, FieldError> {
    if spec.security_policy.as_ref().is_none_or(|policy| policy.oauth.is_none()) {
        let expected = "securityPolicy.oauth on the route (it provides the user token to exchange)";
        return Err(FieldError::new(EXCHANGE_PATH, "", expected));
    }
    let McpTokenExchange {
        sts_endpoint,
        subject_token_type,
        requested_token_type,
        audience,
        resource,
        scopes,
        actor_token,
        client_auth,
        cache,
    } = exchange;
    let client = match client_auth {
        Some(McpClientAuth { client_id, client_secret_ref }) => {
            let secret =
                read_secret(index, loaded, "clientAuth.clientSecretRef", client_secret_ref, "clientSecret");
            secret.map(|secret| Some((client_id.clone(), secret)))
        }
        None => Ok(None),
    };
    // Both are read before an error is returned, so that the index records all Secrets that the route refers to.
    let actor = actor_token.as_ref().map(|token| read_actor(index, loaded, token)).transpose();

    let token_type = |value: &Option<String>| value.clone().unwrap_or_else(|| ACCESS_TOKEN_TYPE.to_owned());
    // The form fields of the exchange request that are the same for all users.
    let mut fields = vec![
        ("subject_token_type", token_type(subject_token_type)),
        ("requested_token_type", token_type(requested_token_type)),
    ];
    if let Some(audience) = audience {
        fields.push(("audience", audience.clone()));
    }
    if let Some(resource) = resource {
        fields.push(("resource", resource.clone()));
    }
    if !scopes.is_empty() {
        fields.push(("scope", scopes.join(" ")));
    }

    Ok(TokenExchange {
        endpoint: sts_endpoint.clone(),
        client: client?,
        fields,
        actor: actor?,
        cache_ttl: cache.as_ref().map(|cache| cache.ttl.to_duration()),
    })
}

/// Compiles the actor token, which identifies the gateway as it acts for the user. It is a stored token, or a JWT that
/// the gateway signs.
fn read_actor(index: &Index<'_>, loaded: &Loaded, token: &McpActorToken) -> Result<Actor, FieldError> {
    let McpActorToken { secret_ref, client_assertion_jwt } = token;
    if let Some(reference) = secret_ref {
        return read_secret(index, loaded, "actorToken.secretRef", reference, "token").map(Actor::Token);
    }

    let field = "actorToken.clientAssertionJWT";
    let Some(jwt) = client_assertion_jwt else {
        return Err(FieldError::new(format!("{EXCHANGE_PATH}.{field}"), "", "a token"));
    };
    let McpActorJwt { issuer, subject, private_key_ref, signing_algorithm, lifetime } = jwt;
    let algorithm = signing_algorithm.unwrap_or(SigningAlgorithm::RS256);
    if algorithm == SigningAlgorithm::ES512 {
        let expected = "another algorithm (ES512 is not supported)".to_owned();
        return Err(FieldError::new(format!("{EXCHANGE_PATH}.{field}.signingAlgorithm"), "ES512", expected));
    }
    Ok(Actor::Signed {
        issuer: issuer.clone(),
        subject: subject.clone(),
        key: read_secret(index, loaded, &format!("{field}.privateKeyRef"), private_key_ref, "privateKey")?,
        algorithm: format!("{algorithm:?}"),
        lifetime: Duration::from_secs(lifetime.unwrap_or(DEFAULT_LIFETIME_S).into()),
    })
}

/// Reads `key` of the Secret that the exchange's `field` refers to. The problems of the Secret itself are discarded,
/// and the error is reported on the route.
fn read_secret(
    index: &Index<'_>,
    loaded: &Loaded,
    field: &str,
    reference: &SecretReference,
    key: &str,
) -> Result<Sensitive, FieldError> {
    let from = Referrer::new(AI_GROUP, "MCPRoute", loaded.name.namespace.as_str());
    let secret = certificates::secret(index, from, reference);
    let text = secret.and_then(|secret| certificates::text(secret, key, &mut Vec::new()));
    text.map_err(|expected| {
        FieldError::new(format!("{EXCHANGE_PATH}.{field}"), excerpt(&reference.name), expected)
    })
}

/// Compiles the request signing settings for an MCP server hosted by AWS.
pub(super) fn aws_signing(
    index: &Index<'_>,
    loaded: &Loaded,
    credentials: &McpAwsCredentials,
    upstream: &Upstream,
) -> Result<Aws, FieldError> {
    let McpAwsCredentials { region, service, credentials_file, .. } = credentials;
    let path = ".securityPolicy.awsCredentials";
    // The settings are converted to those of a BackendSecurityPolicy, to reuse its compiler. Its last problem becomes
    // the error.
    let spec = AwsCredentials {
        region: region.clone(),
        credentials_file: credentials_file.clone(),
        oidc_exchange_token: None,
    };
    let mut problems = Vec::new();
    let aws = aws::read(index, loaded, Some(&spec), &mut problems).ok_or_else(|| {
        let expected = problems.pop().map_or_else(String::new, |problem| problem.expected);
        FieldError::new(format!("{path}.credentialsFile"), "", expected)
    })?;
    // The default service is the first label of the host, such as `aws-mcp` in `aws-mcp.us-east-1.api.aws`.
    let from_host = upstream.endpoints.iter().find_map(|endpoint| match endpoint {
        Endpoint::Host { host, .. } => Some(host.split('.').next()?.to_owned()),
        Endpoint::Unix { .. } => None,
    });
    Ok(Aws { service: service.clone().or(from_host), ..aws })
}
