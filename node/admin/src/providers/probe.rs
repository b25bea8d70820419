//! Tests a provider's connection and credential by listing its models. No request of a test is billed.
//!
//! Each API has its own function. Where a list is missing, or does not check the credential, the test posts `{}` to a
//! real operation: a validation error then shows that the URL and the credential were accepted.

use std::collections::BTreeSet;
use std::time::Duration;

use http::StatusCode;
use serde_json::Value;
use tollgate_admin_types::providers::ConnectionTest;
use tollgate_api::endpoint::Schema;
use tollgate_api::exchange::effective_status;
use tollgate_crds::Google;
use tollgate_crds::catalog::claims::newest_model;
use tollgate_crds::providers::bedrock_region;

use super::client::{Client, Reply, Subject};
use super::failure::{Cause, Failure};
use super::presets;

/// The time limit of a whole test.
const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_PAGES: usize = 10;
const MAX_MODELS: usize = 5_000;
const MAX_NAME_BYTES: usize = 256;

/// The time limit for a host that model requests do not need. A firewall may drop its packets.
const OPTIONAL_HOST_TIMEOUT: Duration = Duration::from_secs(5);

/// What a test has found out about a provider that it does not refuse.
#[derive(Default)]
struct Findings {
    /// `None` if the provider does not list its models.
    models: Option<Vec<String>>,
    /// Why the test cannot tell whether the credential works.
    doubt: Option<&'static str>,
}

/// The names of a provider's models. `None` if it works, but does not list them.
type Listed = Result<Option<Vec<String>>, Failure>;

/// How an API lists models.
struct ListFormat {
    /// The field with the list.
    items: &'static str,
    /// The field with an item's name.
    name: &'static str,
    /// `None` if only the first page is read.
    next: Option<Paging>,
}

/// How an API continues a list.
#[derive(Clone, Copy)]
struct Paging {
    /// The response field with the token of the next page.
    field: &'static str,
    /// The query parameter that takes the token.
    parameter: &'static str,
}

const OPENAI_LIST: ListFormat = ListFormat { items: "data", name: "id", next: None };
const GOOGLE_PAGES: Option<Paging> = Some(Paging { field: "nextPageToken", parameter: "pageToken" });

pub(super) async fn run(subject: Subject<'_>) -> ConnectionTest {
    let timed_out =
        || Cause::Unreachable.because(format!("The provider did not respond within {TIMEOUT:?}."));
    let listed = tokio::time::timeout(TIMEOUT, list(subject)).await;
    let Findings { models: names, doubt } = match listed.unwrap_or_else(|_| Err(timed_out())) {
        Ok(findings) => findings,
        Err(failure) => return failed(failure),
    };

    let lists_models = names.is_some();
    let is_name =
        |name: &String| (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    let sorted: BTreeSet<String> = names.into_iter().flatten().filter(is_name).collect();
    let models: Vec<String> = sorted.into_iter().take(MAX_MODELS).collect();
    let mut message = match models.len() {
        _ if !lists_models => {
            "Connected. The provider does not list its models, so enter their names.".to_owned()
        }
        1 => "Connected. The provider lists 1 model.".to_owned(),
        count => format!("Connected. The provider lists {count} models."),
    };
    if let Some(doubt) = doubt {
        message = format!("{message} The test cannot tell whether the credential works, because {doubt}.");
    }
    ConnectionTest { is_ok: true, cause: None, message, models, lists_models }
}

pub(super) fn failed(Failure { cause, message }: Failure) -> ConnectionTest {
    ConnectionTest { cause: Some(cause.name().to_owned()), message, ..ConnectionTest::default() }
}

async fn list(subject: Subject<'_>) -> Result<Findings, Failure> {
    let backend = subject.backend;
    let mut client = Client::connect(subject).await?;
    let prefix = |default: &str| presets::prefix(backend).unwrap_or_else(|| default.to_owned());
    let listed = match (backend.schema, &backend.google) {
        (Schema::OpenAi, _) => return openai(&client, &prefix("/v1")).await,
        (Schema::AzureOpenAi, _) => azure(&client).await,
        (Schema::AwsBedrock | Schema::AwsAnthropic | Schema::AwsOpenAi, _) => bedrock(client).await,
        (Schema::GcpVertexAi | Schema::GcpAnthropic, Some(google)) => return vertex(&client, google).await,
        // Anthropic, "List Models": a page has at most 1,000.
        (Schema::Anthropic, _) => {
            client.add_header("anthropic-version", "2023-06-01");
            let path = format!("{}/models?limit=1000", prefix("/v1"));
            list_or_check(&client, &path, &format!("{}/messages", prefix("/v1"))).await
        }
        // Gemini API, "models.list": a name is `models/NAME`.
        (Schema::GcpVertexAi, None) => {
            let format = ListFormat { items: "models", name: "name", next: GOOGLE_PAGES };
            let names =
                pages(&client, &format!("{}/models?pageSize=1000", prefix("/v1beta")), &format).await?;
            Ok(Some(last_segments(&names)))
        }
        // Cohere, "List Models", which version 2 of its API lacks.
        (Schema::Cohere, _) => {
            let next = Some(Paging { field: "next_page_token", parameter: "page_token" });
            let format = ListFormat { items: "models", name: "name", next };
            let path = format!("{}/v1/models?page_size=1000", prefix("").trim_end_matches("/v2"));
            pages(&client, &path, &format).await.map(Some)
        }
        (Schema::GcpAnthropic | Schema::TypeSafe, _) => {
            return Ok(Findings { models: None, doubt: Some("this API has no free request") });
        }
    };
    Ok(Findings { models: listed?, doubt: None })
}

async fn openai(client: &Client<'_>, prefix: &str) -> Result<Findings, Failure> {
    let path = |operation: &str| client.backend.operation_path(format!("{prefix}/{operation}"));
    let models = path("models");
    let chat = path("chat/completions");
    let is_not_found =
        |listed: &Listed| listed.as_ref().is_err_and(|failure| failure.cause == Cause::NotFound);
    let mut listed = list_or_check(client, &models, &chat).await;
    // Voyage has neither a list nor chat.
    if is_not_found(&listed) {
        listed = check(client, &path("embeddings")).await;
    }
    if is_not_found(&listed) {
        return Err(wrong_path(client, prefix).await);
    }
    let mut findings = Findings { models: listed?, doubt: None };
    // A list that anybody can read says nothing about the key, so the chat operation checks it. llama.cpp has such a
    // list (`public_endpoints` in its server), and so has NVIDIA, which rejects a key with 403.
    let is_list_public = findings.models.is_some()
        && (!client.has_credential() || client.get_without_credential(&models).await?.status.is_success());
    if is_list_public {
        let reply = client.post_nothing(&chat).await?;
        if matches!(effective_status(reply.status, &reply.body).as_u16(), 401 | 403) {
            return Err(refusal(client, &chat, &reply));
        }
        if client.has_credential()
            && !matches!(client.post_without_credential(&chat).await?.status.as_u16(), 401 | 403)
        {
            findings.doubt = Some("the server responds alike without it");
        }
    }
    Ok(findings)
}

/// Lists the models in OpenAI's format. Without a list, an empty request to `operation` checks the URL and the key.
async fn list_or_check(client: &Client<'_>, models: &str, operation: &str) -> Listed {
    let reply = client.get(models).await?;
    // A restricted key of OpenAI may call models without the scope to list them.
    let has_no_list = matches!(reply.status.as_u16(), 404 | 405) || reply.mentions("api.model.read");
    if !has_no_list {
        return names(client, models, &reply, &OPENAI_LIST).map(Some);
    }
    check(client, operation).await
}

/// Checks the URL and the key with an empty request to `operation`.
async fn check(client: &Client<'_>, operation: &str) -> Listed {
    let reply = client.post_nothing(operation).await?;
    let is_key_rejected = effective_status(reply.status, &reply.body) == StatusCode::UNAUTHORIZED;
    if matches!(reply.status.as_u16(), 400 | 422) && reply.json().is_object() && !is_key_rejected {
        return Ok(None);
    }
    Err(refusal(client, operation, &reply))
}

/// Looks for the API at the paths that the operator may have meant.
async fn wrong_path(client: &Client<'_>, prefix: &str) -> Failure {
    let url = |path: &str| tollgate_crds::redact_url(&format!("{}{path}", client.origin));
    let mut advice = "Check the URL's path, which usually ends with /v1.".to_owned();
    for guess in [format!("{prefix}/v1"), "/v1".to_owned()].into_iter().filter(|guess| guess != prefix) {
        let reply = client.get(&format!("{guess}/models")).await;
        if reply.is_ok_and(|reply| reply.json()["data"].is_array()) {
            advice = format!("Use {} instead.", url(&guess));
            break;
        }
    }
    Cause::NotFound.because(format!("The server has no OpenAI-compatible API at {}. {advice}", url(prefix)))
}

/// Lists Azure's deployments, which requests name instead of models. Only API version 2022-12-01 lists them for an API
/// key ("Deployments - List"). Where that is gone, the catalog of base models ("Models - List") still checks the key.
async fn azure(client: &Client<'_>) -> Listed {
    let deployments = "/openai/deployments?api-version=2022-12-01";
    let reply = client.get(deployments).await?;
    if !matches!(reply.status.as_u16(), 400 | 404 | 410) {
        return names(client, deployments, &reply, &OPENAI_LIST).map(Some);
    }
    pages(client, "/openai/models?api-version=2024-10-21", &OPENAI_LIST).await?;
    Ok(None)
}

/// Amazon Bedrock, "ListFoundationModels" and "ListInferenceProfiles". They belong to the control plane, whose host is
/// `bedrock.REGION` instead of `bedrock-runtime.REGION`. Many models can be called only through a profile.
async fn bedrock(mut client: Client<'_>) -> Listed {
    let runtime = client.origin.clone();
    let is_public = bedrock_region(&runtime).is_some();
    let path = "/foundation-models?byInferenceType=ON_DEMAND";
    let reply = if is_public {
        client.switch_to(runtime.replacen("bedrock-runtime", "bedrock", 1))?;
        // A VPC endpoint or a proxy may lead only to the runtime.
        let Ok(Ok(reply)) = tokio::time::timeout(OPTIONAL_HOST_TIMEOUT, client.get(path)).await else {
            client.switch_to(runtime)?;
            return bedrock_runtime(&client).await;
        };
        reply
    } else {
        client.get(path).await?
    };
    // IAM has recognized the keys, whose policy may allow only calls to models.
    if reply.status == StatusCode::FORBIDDEN && reply.mentions("is not authorized to perform") {
        return Ok(None);
    }
    // A private endpoint serves only the runtime.
    if reply.status == StatusCode::NOT_FOUND && !is_public {
        return bedrock_runtime(&client).await;
    }

    let mut models =
        names(&client, path, &reply, &ListFormat { items: "modelSummaries", name: "modelId", next: None })?;
    let next = Some(Paging { field: "nextToken", parameter: "nextToken" });
    let profiles = ListFormat { items: "inferenceProfileSummaries", name: "inferenceProfileId", next };
    // Profiles need a permission of their own.
    models.extend(pages(&client, "/inference-profiles?maxResults=1000", &profiles).await.unwrap_or_default());
    Ok(Some(models))
}

/// Checks the credential at Bedrock's runtime, where "ListAsyncInvokes" is free.
async fn bedrock_runtime(client: &Client<'_>) -> Listed {
    let path = "/async-invoke?maxResults=1";
    let reply = client.get(path).await?;
    let is_recognized = reply.status.is_success() || reply.mentions("is not authorized to perform");
    if is_recognized { Ok(None) } else { Err(refusal(client, path, &reply)) }
}

/// Vertex AI, "publishers.models.list", which only v1beta1 has. It says nothing about a project, so an empty request to
/// count tokens checks the account's access to that.
async fn vertex(client: &Client<'_>, Google { project, region, .. }: &Google) -> Result<Findings, Failure> {
    let is_claude = client.backend.schema == Schema::GcpAnthropic;
    let publisher = if is_claude { "anthropic" } else { "google" };
    let format = ListFormat { items: "publisherModels", name: "name", next: GOOGLE_PAGES };
    let list = format!("/v1beta1/publishers/{publisher}/models?pageSize=100");
    let mut models = match pages(client, &list, &format).await {
        Ok(listed) => Some(last_segments(&listed)),
        // A person's credentials need a quota project for the list, but not for model requests.
        Err(_) if client.get(&list).await?.status == StatusCode::FORBIDDEN => None,
        Err(failure) => return Err(failure),
    };
    // Model Garden also lists models that must be deployed first.
    if let Some(names) = &mut models {
        names.retain(|name| {
            ["gemini", "claude", "text-embedding"].iter().any(|family| name.starts_with(family))
        });
    }

    let listed = models.iter().flatten().next().map(String::as_str);
    let first = listed.or_else(|| newest_model("google", "gemini-", "-flash")).unwrap_or_default();
    let operation =
        if is_claude { "count-tokens:rawPredict".to_owned() } else { format!("{first}:countTokens") };
    let path = format!("/v1/projects/{project}/locations/{region}/publishers/{publisher}/models/{operation}");
    let status = client.post_nothing(&path).await?.status;
    if matches!(status.as_u16(), 401 | 403) {
        return Err(Cause::Credential.because(format!(
            "Vertex AI denied access to the project {project} ({status}). Check the project ID, that its Vertex AI \
             API is enabled, and that the account has the role Vertex AI User."
        )));
    }
    Ok(Findings { models, doubt: None })
}

/// Reads all pages of a list. `path` has a query.
async fn pages(client: &Client<'_>, path: &str, format: &ListFormat) -> Result<Vec<String>, Failure> {
    let mut all = Vec::new();
    let mut page = path.to_owned();
    for _ in 0..MAX_PAGES {
        let reply = client.get(&page).await?;
        all.extend(names(client, path, &reply, format)?);
        let Some(Paging { field, parameter }) = format.next else { break };
        let body = reply.json();
        let Some(token) = body[field].as_str().filter(|token| !token.is_empty()) else { break };
        let token: String = form_urlencoded::byte_serialize(token.as_bytes()).collect();
        page = format!("{path}&{parameter}={token}");
    }
    Ok(all)
}

/// The model names in one page of a list. Fails if the reply is an error or no list.
fn names(
    client: &Client<'_>,
    path: &str,
    reply: &Reply,
    format: &ListFormat,
) -> Result<Vec<String>, Failure> {
    if !reply.status.is_success() {
        return Err(refusal(client, path, reply));
    }
    let body = reply.json();
    // Together AI sends a bare list. Ollama sends null if it has no model.
    let items = match body.get(format.items).unwrap_or(&body) {
        Value::Array(items) => items.as_slice(),
        Value::Null if body.is_object() => &[],
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Object(_) => {
            return Err(refusal(client, path, reply));
        }
    };
    Ok(items.iter().filter_map(|item| item[format.name].as_str()).map(str::to_owned).collect())
}

fn last_segments(names: &[String]) -> Vec<String> {
    names.iter().filter_map(|name| name.rsplit('/').next()).map(str::to_owned).collect()
}

/// Explains a response that is not the expected one.
fn refusal(client: &Client<'_>, path: &str, reply: &Reply) -> Failure {
    let path = path.split('?').next().unwrap_or(path);
    let url = tollgate_crds::redact_url(&format!("{}{path}", client.origin));
    let status = reply.status;
    // Google and xAI reject a key with 400.
    let is_bad_key = status == StatusCode::BAD_REQUEST && reply.mentions("API key");
    let is_denied = is_bad_key || matches!(status.as_u16(), 401 | 403);
    match status.as_u16() {
        400 if reply.mentions("anthropic-workspace-id") => Cause::Credential.because(
            "This key is for several workspaces, so requests must name one. Use a key of one workspace, or set the \
             header anthropic-workspace-id in the backend's headerMutation.",
        ),
        _ if is_denied && !client.has_credential() => {
            Cause::Credential.because(format!("The server requires an API key ({status}), and none was given."))
        }
        403 => Cause::Credential.because(format!(
            "The provider rejected the credential ({status}). Check the key, its permissions and its allowed networks."
        )),
        _ if is_denied => Cause::Credential
            .because(format!("The provider rejected the key ({status}). Check that it is complete and still active.")),
        402 => Cause::Credential.because(format!("The provider's account has no credit left ({status}).")),
        404 | 405 => Cause::NotFound.because(format!("The server has no API at {url} ({status}). Check the URL.")),
        429 => Cause::RateLimited.because(format!("The provider limits this key's requests ({status}). Try again.")),
        200..300 => Cause::UnexpectedResponse
            .because(format!("{url} responded, but not with a list of models. Check that the URL is that of the API.")),
        300..400 => Cause::UnexpectedResponse
            .because(format!("{url} redirects ({status}), which Tollgate does not follow. Enter the final URL.")),
        _ => Cause::UnexpectedResponse.because(format!("{url} responded with {status}.")),
    }
}
