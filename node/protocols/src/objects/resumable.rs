//! Google's resumable uploads. An authenticated request starts one and gets a URL for the content. The SDKs send no key
//! to that URL, so its ID authorizes the upload, as it does at Google.
//!
//! An `Origin` is an object's owner and provider account. It is encrypted into the ID.

use http::{HeaderMap, HeaderName, HeaderValue, Method, Response};
use tollgate_crds::ObjectPolicy;
use tollgate_identity::consumer::Consumer;
use tollgate_pipeline::call::headers::hop;
use tollgate_pipeline::call::{Call, Ingress};
use tollgate_pipeline::driver::Upload;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::relay::filter;
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_pipeline::state::objects::ids::Origin;
use tollgate_pipeline::state::objects::scope::{OwnIds, Scope};
use tollgate_pipeline::{AccountRequest, Checked, ResponseBody};
use tollgate_telemetry::context::RequestContext;

const UPLOAD_URL: HeaderName = HeaderName::from_static("x-goog-upload-url");

/// Points the upload URL in a provider's response at the gateway. The ID in the new URL is the encrypted query string
/// of the provider's URL, followed by the gateway's `own_parameters`, which come back with each part.
pub(super) fn rewrite_url(
    headers: &mut HeaderMap,
    gateway: &Gateway,
    call: &Call,
    origin: Origin,
    own_parameters: &str,
) {
    // These headers would reveal the provider's own upload URL and ID.
    headers.remove("x-goog-upload-control-url");
    headers.remove("x-guploader-uploadid");
    let Some(url) = headers.remove(UPLOAD_URL) else { return };
    let Some((_, query)) = url.to_str().unwrap_or_default().split_once('?') else { return };

    let id = gateway.cipher().encrypt(origin, &[query, own_parameters].concat());
    if let Ok(url) =
        HeaderValue::try_from(format!("{}/upload/v1beta/files/{id}", call.base_url()).into_bytes())
    {
        headers.insert(UPLOAD_URL, url);
    }
}

/// Forwards a part of the upload `id`.
pub(super) async fn proceed(
    ingress @ Ingress { gateway, .. }: Ingress<'_>,
    id: &str,
    mut call: Call,
    context: &mut RequestContext,
) -> Result<Checked<Response<ResponseBody>>, Refusal> {
    "/upload/v1beta/files".clone_into(&mut context.path); // The ID is a credential, so it must not be logged.
    let (mut authorized, origin, query) = ingress.authorize_upload_part(&mut call, id, context).await?;
    let upload =
        Upload::unchanged(gateway, call.take_body()?).check(&call.headers, &mut authorized, context).await?;
    let admitted = authorized.admit(context).await?;
    let account = admitted.account(origin.account.key, context);

    let query: Vec<_> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let request = |payload| AccountRequest {
        method: Method::POST,
        segments: &["upload", "files"],
        query: &query,
        payload,
    };
    // The name prefix is empty, because the file was named when the upload started.
    let (head, body) = match upload.send("", |payload| account.send(request(payload))).await {
        Ok(response) => response.into_parts(),
        Err(refusal) => return admitted.response_steps(context).apply(Err(refusal)).await,
    };

    let mut response = Response::new(ResponseBody::from_bytes(account.collect(body).await?));
    response
        .headers_mut()
        .extend(hop::client_visible(&head.headers).map(|(name, value)| (name.clone(), value.clone())));
    // The parameters name the upload's Guardrails, which later parts can find only through the ID.
    rewrite_url(response.headers_mut(), gateway, &call, origin, &admitted.upload_parameters());
    let response = admitted.response_steps(context).apply(Ok(response)).await?;
    // The request has no credentials. The IDs in the response get their owner from `origin`.
    let scope = Scope::new(gateway.cipher(), &Consumer::Anonymous, ObjectPolicy::default());
    Ok(response.map(|response| filter::with_ids(response, scope.into_rewriter(origin, OwnIds::Stored))))
}
