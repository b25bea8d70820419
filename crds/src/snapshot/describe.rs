//! Formats a snapshot as text, for golden tests and for inspecting the compiled configuration. Secrets are redacted.

use std::fmt::{self, Display};

use super::cost::Measure;
use super::security::describe::write_identities;
use super::{
    ApiKey, Aws, AwsSource, AzureApp, AzureAppCredential, Backend, BetaFilter, Candidate, Cost, Egress,
    Google, GoogleAccount, GoogleFederation, HeaderEdits, Listener, LoadBalancing, OidcClient, Picker,
    PickerFailureMode, Roots, Rule, ServiceAccount, Snapshot, UpstreamTls,
};

impl Display for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (listener_id, listener) in self.listeners.iter().enumerate() {
            write!(f, "listener {listener_id}: ")?;
            write_listener(f, listener)?;
        }
        for backend in &*self.backends {
            write_backend(f, backend)?;
        }
        for rule in self.routes.rules() {
            write_rule(f, rule)?;
        }
        for (host, lines) in self.routes.patterns() {
            for line in lines {
                writeln!(f, "{host}: {line}")?;
            }
        }
        for line in self.http.lines() {
            writeln!(f, "{line}")?;
        }
        write_identities(f, &self.consumers, &self.issuers)?;
        self.quota.fmt(f)
    }
}

fn write_listener(f: &mut fmt::Formatter<'_>, listener: &Listener) -> fmt::Result {
    let Listener {
        gateway,
        name,
        port,
        address,
        protocol,
        hostname,
        certificates,
        forward_proxy,
        max_body_bytes,
        address_detection,
        client_validation,
        health_path,
        early_headers,
        attached_routes: _,
    } = listener;
    write!(f, "{gateway} {name}, {protocol} on {port}")?;
    if let super::ListenerAddress::Own(Some(own)) = address {
        write!(f, " (node port {own})")?;
    }
    write_optional(f, " for ", hostname.as_ref())?;
    if !certificates.is_empty() {
        write!(f, ", {} certificate(s)", certificates.len())?;
    }
    write_optional(f, ", via proxy ", forward_proxy.as_ref())?;
    if let Some(bytes) = max_body_bytes {
        write!(f, ", bodies of at most {bytes} bytes")?;
    }
    if let Some(detection) = address_detection {
        write!(f, ", client address by {detection:?}")?;
    }
    if let Some(validation) = client_validation {
        write!(f, ", {} client certificate", if validation.is_mandatory { "required" } else { "optional" })?;
    }
    if early_headers.is_some() {
        f.write_str(", early header changes")?;
    }
    write_optional(f, ", health at ", health_path.as_ref())?;
    writeln!(f)
}

fn write_backend(f: &mut fmt::Formatter<'_>, backend: &Backend) -> fmt::Result {
    let Backend { name, schema, version, prefix, endpoints, tls, h2, .. } = backend;
    write!(f, "backend {name}: {schema:?}")?;
    write_optional(f, " version ", version.as_ref())?;
    write_optional(f, " prefix ", prefix.as_ref())?;
    f.write_str(" at")?;
    for endpoint in endpoints {
        write!(f, " {endpoint}")?;
    }
    if *h2 {
        f.write_str(", h2")?;
    }
    if let Some(tls) = tls {
        write_tls(f, tls)?;
    }
    write_load_balancing(f, &backend.load_balancing)?;
    if let Some(credential) = &backend.credential {
        write!(f, ", credential {:?}", credential.kind)?;
        for ApiKey { number, secret } in &credential.keys {
            if *number > 1 {
                write!(f, ", {number}:")?;
            }
            write!(f, " {secret}")?;
        }
    }
    write_identity(f, backend)?;
    if let Some(credential_override) = &backend.credential_override {
        let missing = if credential_override.fall_back { "or the configured one" } else { "(required)" };
        write!(f, ", client credential from {} {missing}", credential_override.header)?;
    }
    if backend.egress != Egress::Direct {
        write!(f, ", via proxy {}", backend.egress)?;
    }
    for betas in &backend.beta_filters {
        match betas {
            BetaFilter::Allow(flags) => write!(f, ", allowed betas {flags:?}")?,
            BetaFilter::Deny(flags) => write!(f, ", denied betas {flags:?}")?,
        }
    }
    writeln!(f)
}

/// Writes the backend's cloud identity.
fn write_identity(f: &mut fmt::Formatter<'_>, backend: &Backend) -> fmt::Result {
    if let Some(Google { project, region, account }) = &backend.google {
        write!(f, ", in {project} at {region}")?;
        match account {
            GoogleAccount::Key(ServiceAccount { client_email, private_key_id, private_key, token_uri }) => {
                let key_id = private_key_id.as_deref().unwrap_or("unnamed");
                write!(f, " as {client_email} by key {key_id} {private_key} of {token_uri}")?;
            }
            GoogleAccount::ApplicationDefault => f.write_str(" by default credentials")?,
            GoogleAccount::Federated(federation) => {
                let GoogleFederation { audience, client, service_account } = &**federation;
                write_optional(f, " as ", service_account.as_ref())?;
                write!(f, " by {audience} for ")?;
                write_client(f, client)?;
            }
        }
    }
    if let Some(AzureApp { tenant, client_id, credential }) = &backend.azure {
        write!(f, ", as {client_id} of {tenant} by ")?;
        match credential {
            AzureAppCredential::Secret(secret) => write!(f, "{secret}")?,
            AzureAppCredential::Node => f.write_str("the node's identity")?,
            AzureAppCredential::Federated(client) => write_client(f, client)?,
        }
    }
    if let Some(Aws { region, service: _, source }) = &backend.aws {
        write!(f, ", signed for {region}")?;
        match source {
            AwsSource::Keys(keys) => {
                let token = if keys.session_token.is_some() { " with session token" } else { "" };
                write!(f, " by {} {}{token}", keys.access_key_id, keys.secret_access_key)?;
            }
            AwsSource::DefaultChain => f.write_str(" by default credentials")?,
            AwsSource::Role(role) => write!(f, " by {}", role.arn)?,
            AwsSource::Federated(federation) => {
                write!(f, " by {} for ", federation.role_arn)?;
                write_client(f, &federation.client)?;
            }
        }
    }
    Ok(())
}

fn write_client(f: &mut fmt::Formatter<'_>, client: &OidcClient) -> fmt::Result {
    let OidcClient { issuer, token_endpoint, client_id, client_secret, scopes, audience } = client;
    write!(f, "{client_id} {client_secret} of {issuer}")?;
    write_optional(f, " at ", token_endpoint.as_ref())?;
    if !scopes.is_empty() {
        write!(f, " with scopes {}", scopes.join(" "))?;
    }
    write_optional(f, " audience ", audience.as_ref())
}

fn write_load_balancing(f: &mut fmt::Formatter<'_>, load_balancing: &LoadBalancing) -> fmt::Result {
    let Picker { endpoints, tls, failure_mode } = match load_balancing {
        LoadBalancing::RoundRobin => return Ok(()),
        LoadBalancing::ByLoad => return f.write_str(", picked by load"),
        LoadBalancing::External(picker) => picker,
    };
    f.write_str(", endpoint picker at")?;
    for endpoint in endpoints {
        write!(f, " {endpoint}")?;
    }
    if let Some(tls) = tls {
        write_tls(f, tls)?;
    }
    f.write_str(match failure_mode {
        PickerFailureMode::FailClose => " (fail closed)",
        PickerFailureMode::FailOpen => " (fail open)",
    })
}

fn write_tls(f: &mut fmt::Formatter<'_>, tls: &UpstreamTls) -> fmt::Result {
    let UpstreamTls { server_name, roots, alt_names, skip_verify, offers_h2 } = tls;
    write!(f, ", TLS name {}", server_name.as_deref().unwrap_or("the endpoint's name"))?;
    match roots {
        Roots::System => f.write_str(" with system CAs")?,
        Roots::Pem(pem) => {
            write!(f, " with custom CAs ({} certificates)", pem.matches("BEGIN CERTIFICATE").count())?;
        }
    }
    if !alt_names.is_empty() {
        write!(f, " alt names {alt_names:?}")?;
    }
    if *skip_verify {
        f.write_str(" UNVERIFIED")?;
    }
    if !*offers_h2 {
        f.write_str(" HTTP/1.1 only")?;
    }
    Ok(())
}

fn write_rule(f: &mut fmt::Formatter<'_>, rule: &Rule) -> fmt::Result {
    write!(f, "rule {}: {}", rule.index, rule.route)?;
    write_optional(f, " ", rule.name.as_ref())?;
    write!(f, " at {}", rule.gateway)?;
    let timeouts = [
        ("request", rule.request_timeout),
        ("attempt", rule.attempt_timeout),
        ("idle", rule.stream_idle_timeout),
    ];
    for (name, timeout) in timeouts {
        match timeout {
            Some(timeout) => write!(f, ", {name} {timeout:?}")?,
            None => write!(f, ", {name} none")?,
        }
    }
    writeln!(f)?;
    if let Some(access) = &rule.access {
        writeln!(f, "  authentication {access}")?;
    }
    for candidate in &rule.candidates {
        write_candidate(f, candidate)?;
    }
    for cost in &rule.costs {
        writeln!(f, "  cost {cost}")?;
    }
    Ok(())
}

fn write_candidate(f: &mut fmt::Formatter<'_>, candidate: &Candidate) -> fmt::Result {
    let Candidate { backend, model_override, weight, priority, is_context_fallback, headers, body } =
        candidate;
    write!(f, "  priority {priority} weight {weight}: {}", backend.name)?;
    write_optional(f, " as ", model_override.as_ref())?;
    if *is_context_fallback {
        write!(f, ", context window fallback")?;
    }
    let HeaderEdits { set, remove } = headers;
    for (name, value) in set {
        write!(f, ", set {name}: {}", String::from_utf8_lossy(value.as_bytes()))?;
    }
    for name in remove {
        write!(f, ", remove {name}")?;
    }
    if !body.is_empty() {
        write!(f, ", {body:?}")?;
    }
    writeln!(f)
}

/// Writes the label and the value, if there is a value.
fn write_optional(f: &mut fmt::Formatter<'_>, label: &str, value: Option<&impl Display>) -> fmt::Result {
    value.map_or(Ok(()), |value| write!(f, "{label}{value}"))
}

impl Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match &self.measure {
            Measure::Input => "InputToken",
            Measure::Output => "OutputToken",
            Measure::Total => "TotalToken",
            Measure::CachedInput => "CachedInputToken",
            Measure::CacheCreationInput => "CacheCreationInputToken",
            Measure::Reasoning => "ReasoningToken",
            Measure::Cel(expression) => &format!("CEL {}", expression.text),
        };
        write!(f, "{} = {name}", self.metadata_key)
    }
}
