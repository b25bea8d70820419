//! Builds the [`Connection`] of an Azure, Bedrock or Vertex AI *deployment*, an entry of LiteLLM's `model_list`.
//! `backends::connect` calls these functions, which may also change `model` to the name that the backend expects.
//!
//! Strings are *templates*, which may contain `${NAME}` (see `variables`). `evaluate` gives a template's current value,
//! `escape` makes a template of a literal, and `or_default` gives unset variables a default. An empty `secretRef` is
//! filled in when the backend is written. The Python paths are in LiteLLM's source.

use std::path::Path;

use serde_json::{Value, json};

use super::Import;
use super::backends::{Connection, DeploymentError, address, api_key, base_url, parse_url, with_path};
use super::fields::Fields;
use super::providers::Provider;
use super::variables::{UNSET, escape};

/// `AZURE_DEFAULT_API_VERSION` in `__init__.py`.
const AZURE_VERSION: &str = "2025-02-01-preview";
/// The default in `llms/bedrock/base_aws_llm.py`.
const AWS_REGION: &str = "us-west-2";
/// The default in `llms/vertex_ai/vertex_llm_base.py`.
const VERTEX_REGION: &str = "us-central1";

/// Azure OpenAI (`llms/azure/common_utils.py`).
pub(super) fn azure(
    import: &mut Import<'_>,
    provider: &Provider,
    params: &mut Fields<'_>,
    model: &mut String,
) -> Result<Connection, DeploymentError> {
    strip_routes(model, &["responses/", "o_series/", "gpt5_series/"]);
    let base = base_url(import, provider, params)?;
    let uri = parse_url(import, &base)?;
    let path = uri.path().trim_end_matches('/');
    // A URL that names an Azure deployment overrides the model.
    if let Some(rest) = path.strip_prefix("/openai/deployments/") {
        *model = escape(rest.split('/').next().unwrap_or(rest));
    } else if !path.is_empty() && !path.starts_with("/openai") {
        return Err(DeploymentError::AzureUrlWithPath);
    }

    let version = azure_version(import, params, uri.query());
    let current = import.variables.evaluate(&version).unwrap_or_default();
    // These versions select the v1 API, which has OpenAI's paths.
    let mut spec = if ["v1", "preview", "latest"].contains(&&*current) || path.starts_with("/openai/v1") {
        json!({"url": with_path(import, &base, &uri, "/openai/v1")})
    } else {
        json!({"url": with_path(import, &base, &uri, ""), "schema": {"name": "AzureOpenAI", "version": version}})
    };
    // Microsoft Entra credentials are used only if there is no API key and all three are given.
    let names = ["tenant_id", "client_id", "client_secret"];
    let uses_entra = params.peek("api_key").is_none() && names.iter().all(|name| params.peek(name).is_some());
    if !uses_entra {
        spec["apiKey"] = api_key(import, provider, params).into();
        return Ok(Connection { spec, ..Connection::default() });
    }

    let tenant = required(import, params, "tenant_id");
    let client = required(import, params, "client_id");
    let secret = required(import, params, "client_secret");
    let credentials = json!({"tenantID": tenant, "clientID": client, "clientSecretRef": {}});
    let policy = json!({"type": "AzureCredentials", "azureCredentials": credentials});
    Ok(Connection {
        address: None,
        spec,
        policy: Some(policy),
        secret: Some(json!({"client-secret": secret})),
        is_self_hosted: false,
    })
}

/// The template of the API version: from the parameter, or else from the URL's query, the environment or the default.
fn azure_version(import: &mut Import<'_>, params: &mut Fields<'_>, query: Option<&str>) -> String {
    let in_url = query.and_then(|query| query.split('&').find_map(|pair| pair.strip_prefix("api-version=")));
    let version = params.template("api_version").or(in_url.map(escape));
    let version = version.unwrap_or_else(|| import.variables.first_or(&["AZURE_API_VERSION"], AZURE_VERSION));
    import.variables.or_default(&version, AZURE_VERSION, &mut import.report)
}

/// Azure AI Foundry (`llms/azure_ai/`). A resource serves OpenAI's and Anthropic's APIs under fixed paths.
pub(super) fn azure_ai(
    import: &mut Import<'_>,
    provider: &Provider,
    params: &mut Fields<'_>,
    model: &str,
) -> Result<Connection, DeploymentError> {
    let base = base_url(import, provider, params)?;
    let uri = parse_url(import, &base)?;
    let domains = [".services.ai.azure.com", ".openai.azure.com", ".cognitiveservices.azure.com"];
    let mut spec = if model.contains("claude") {
        json!({"url": with_path(import, &base, &uri, "/anthropic/v1"), "schema": {"name": "Anthropic"}})
    } else if domains.iter().any(|domain| uri.host().is_some_and(|host| host.ends_with(domain))) {
        json!({"url": with_path(import, &base, &uri, "/openai/v1")})
    } else {
        // Any other host gets the URL as it is, with no path appended.
        address(import, &base, "", "OpenAI")?
    };
    spec["apiKey"] = api_key(import, provider, params).into();
    Ok(Connection { spec, ..Connection::default() })
}

/// Bedrock's Converse API (`llms/bedrock/base_aws_llm.py`).
pub(super) fn bedrock(
    import: &mut Import<'_>,
    provider: &Provider,
    params: &mut Fields<'_>,
    model: &mut String,
) -> Result<Connection, DeploymentError> {
    strip_routes(model, &["converse/", "invoke/", "converse_like/"]);
    // The region, if the model's name starts with one.
    let mut in_name = None;
    if let Some(id) = params.text("model_id") {
        *model = id;
    } else if let Some((region, name)) = model.split_once('/')
        && is_aws_region(region)
    {
        // `bedrock/eu-central-1/MODEL` (`llms/bedrock/chat/converse_handler.py`).
        in_name = Some(region.to_owned());
        *model = name.to_owned();
    }
    let variables = import.variables;

    // The region is the fourth field of an ARN: `arn:aws:bedrock:REGION:…`.
    let in_arn = model.strip_prefix("arn:").and_then(|arn| arn.split(':').nth(2)).map(str::to_owned);
    let region =
        params.template("aws_region_name").or(in_name).or(in_arn).filter(|region| !region.is_empty());
    let region = region.unwrap_or_else(|| variables.first_or(&["AWS_REGION_NAME", "AWS_REGION"], AWS_REGION));
    let region = variables.or_default(&region, AWS_REGION, &mut import.report);

    let standard = format!("https://bedrock-runtime.{region}.amazonaws.com");
    // A custom endpoint takes precedence over the region's standard one.
    let own = params.template("aws_bedrock_runtime_endpoint").or_else(|| params.template("api_base"));
    let own = own.or_else(|| variables.first_set(&provider.url_variables));
    let default = variables.evaluate(&standard).unwrap_or_default();
    let url = own.map_or(standard, |url| variables.or_default(&url, &default, &mut import.report));
    let uri = parse_url(import, &url)?;
    if uri.path() != "/" || uri.query().is_some() {
        return Err(DeploymentError::BedrockUrlWithPath);
    }

    let mut spec = json!({"url": url, "schema": {"name": "AWSBedrock"}});
    if params.peek("api_key").is_some() || variables.first_set(&provider.key_variables).is_some() {
        spec["apiKey"] = api_key(import, provider, params).into();
        return Ok(Connection { spec, ..Connection::default() });
    }
    let secret = aws_keys(import, params).map(|file| json!({"credentials": file}));
    // Without a credentials file, the node uses AWS's default credential chain.
    let file = secret.as_ref().map(|_| json!({"secretRef": {}}));
    let policy =
        json!({"type": "AWSCredentials", "awsCredentials": {"region": region, "credentialsFile": file}});
    Ok(Connection { address: None, spec, policy: Some(policy), secret, is_self_hosted: false })
}

/// Whether a name looks like a region, such as `eu-central-1` or `us-gov-west-1`.
fn is_aws_region(name: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase());
    let parts: Vec<&str> = name.split('-').collect();
    let [area, words @ .., number] = &parts[..] else { return false };
    area.len() == 2
        && is_word(area)
        && !words.is_empty()
        && words.iter().all(|word| is_word(word))
        && number.parse::<u8>().is_ok()
}

/// Returns a credentials file, or `None` if the node's default credential chain finds the same keys.
fn aws_keys(import: &mut Import<'_>, params: &mut Fields<'_>) -> Option<String> {
    let id = AwsKey::read(import, params, "aws_access_key_id");
    let secret = AwsKey::read(import, params, "aws_secret_access_key");
    let token = AwsKey::read(import, params, "aws_session_token");
    if id.is_standard && secret.is_standard {
        return None;
    }

    let mut file = vec!["[default]".to_owned(), id.line(import, UNSET), secret.line(import, UNSET)];
    if !token.is_standard {
        file.push(token.line(import, ""));
    }
    Some(file.join("\n"))
}

/// One part of a deployment's AWS credentials.
struct AwsKey {
    name: &'static str,
    template: String,
    /// Whether the value is empty, or is the environment variable that AWS's SDKs read anyway.
    is_standard: bool,
}

impl AwsKey {
    fn read(import: &Import<'_>, params: &mut Fields<'_>, name: &'static str) -> Self {
        let variable = name.to_ascii_uppercase();
        let template = params.template(name).unwrap_or_else(|| import.variables.reference(&variable));
        let is_standard = template == format!("${{{variable}}}") || template.is_empty();
        Self { name, template, is_standard }
    }

    /// The line in a credentials file. `default` stands in for an unset variable.
    fn line(&self, import: &mut Import<'_>, default: &str) -> String {
        let value = import.variables.or_default(&self.template, default, &mut import.report);
        format!("{} = {value}", self.name)
    }
}

/// Gemini and Claude on Vertex AI (`llms/vertex_ai/vertex_llm_base.py`).
pub(super) fn vertex(
    import: &mut Import<'_>,
    params: &mut Fields<'_>,
    model: &mut String,
) -> Result<Connection, DeploymentError> {
    strip_routes(model, &["gemini/"]);
    if model.contains('/') || ["mistral", "codestral", "jamba"].iter().any(|maker| model.starts_with(maker)) {
        return Err(DeploymentError::UnsupportedVertexModel);
    }
    let variables = import.variables;
    let project = vertex_setting(import, params, "project");
    let region = vertex_setting(import, params, "location");
    let credentials = vertex_setting(import, params, "credentials");
    let key_file = credentials.as_ref().and_then(|credentials| find_key_file(import, credentials));
    if credentials.is_some() && key_file.is_none() {
        let reason = "No service account key was found here, so nodes use Google's default credentials";
        import.report.changed(params.path_of("vertex_credentials"), reason);
    }

    // The project that the service account key names. It is used if no parameter or Vertex variable sets one.
    let in_file = key_file.as_ref().and_then(|file| {
        let file: Value = serde_json::from_str(&variables.evaluate(file)?).ok()?;
        file["project_id"].as_str().map(escape)
    });
    let project = project.or(in_file).or_else(|| variables.first_set(&["GOOGLE_CLOUD_PROJECT"]));
    let project =
        variables.or_default(project.as_deref().unwrap_or("${VERTEXAI_PROJECT}"), UNSET, &mut import.report);
    let region =
        variables.or_default(region.as_deref().unwrap_or(VERTEX_REGION), VERTEX_REGION, &mut import.report);
    // The host depends on the region, so a later change of the variable must not affect only one of them.
    let region = variables.freeze(&region).unwrap_or(region);

    let standard = vertex_url(&region);
    let url =
        params.template("api_base").map(|url| variables.or_default(&url, &standard, &mut import.report));
    let url = url.unwrap_or(standard);
    // Keep only the URL's origin.
    let url = with_path(import, &url, &parse_url(import, &url)?, "");

    let schema = if model.starts_with("claude") { "GCPAnthropic" } else { "GCPVertexAI" };
    let file = key_file.as_ref().map(|_| json!({"secretRef": {}}));
    let credentials = json!({"projectName": project, "region": region, "credentialsFile": file});
    Ok(Connection {
        address: None,
        spec: json!({"url": url, "schema": {"name": schema}}),
        policy: Some(json!({"type": "GCPCredentials", "gcpCredentials": credentials})),
        secret: key_file.map(|file| json!({"service_account.json": file})),
        is_self_hosted: false,
    })
}

/// The template of a Vertex AI setting, which has two spellings as a parameter and two as an environment variable.
fn vertex_setting(import: &Import<'_>, params: &mut Fields<'_>, name: &str) -> Option<String> {
    let upper = name.to_ascii_uppercase();
    let own =
        params.template(&format!("vertex_{name}")).or_else(|| params.template(&format!("vertex_ai_{name}")));
    own.or_else(|| import.variables.first_set(&[&format!("VERTEXAI_{upper}"), &format!("VERTEX_{upper}")]))
}

/// A region's standard URL (`get_vertex_base_url` in `llms/vertex_ai/common_utils.py`).
fn vertex_url(region: &str) -> String {
    match region {
        "global" => "https://aiplatform.googleapis.com".to_owned(),
        // A multi-region: `us` or `eu`.
        area if !area.contains('-') => format!("https://aiplatform.{area}.rep.googleapis.com"),
        _ => format!("https://{region}-aiplatform.googleapis.com"),
    }
}

/// The template of a service account key. `credentials` is its JSON, or its path, which may be relative to the LiteLLM
/// configuration file.
fn find_key_file(import: &Import<'_>, credentials: &str) -> Option<String> {
    let value = import.variables.evaluate(credentials)?;
    if tollgate_crds::google_account(&value).is_ok() {
        return Some(credentials.to_owned());
    }
    let file =
        (import.input.read_file)(&import.input.config.with_file_name("").join(Path::new(&value))).ok()?;
    tollgate_crds::google_account(&file).is_ok().then(|| escape(&file))
}

/// The template of a parameter that must have a value. A missing one gets a placeholder.
fn required(import: &mut Import<'_>, params: &mut Fields<'_>, name: &str) -> String {
    let template = params.template(name).unwrap_or_else(|| UNSET.to_owned());
    import.variables.or_default(&template, UNSET, &mut import.report)
}

/// Removes the prefixes that select one of LiteLLM's code paths.
fn strip_routes(model: &mut String, routes: &[&str]) {
    for route in routes {
        if let Some(name) = model.strip_prefix(route) {
            *model = name.to_owned();
        }
    }
}
