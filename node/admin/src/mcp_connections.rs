//! Lets people connect their accounts at MCP servers, and end those connections.
//!
//! ```text
//! GET /auth/mcp/connect ─▶ (sign-in) ─▶ the server's provider ─▶ GET /auth/mcp/…/callback ─▶ the console
//! ```
//!
//! Only a person's sign-in session counts, whatever their role. No admin and no token can act for somebody else here.

use std::sync::Arc;

use http::StatusCode;
use serde_json::{Map, Value};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::mcp_connections::{
    McpConnection, McpConnectionList, McpDisconnectRequest, McpDisconnection,
};
use tollgate_crds::ResourceName;
use tollgate_oauth::{Callback, Connection, Disconnected, Error, Link, User};

use super::Admin;
use super::admin_request::AdminRequest;
use super::audit::{self, Operation};
use super::principal::{self, Credential, Principal};
use super::reply::{Json, JsonResult};
use super::sign_in::browser::{Page, login_and_return, parameter};
use super::sign_in::settings;

/// Opens a link. A browser without a session signs in first.
pub(super) async fn connect(AdminRequest { admin, uri, headers, .. }: AdminRequest) -> Page {
    let link = Link::parse(uri.query().unwrap_or_default());
    let principal = principal::of_session_cookie(&admin, &headers);
    let Some(user) = principal.ok().as_ref().and_then(user_of) else {
        return login_and_return(&admin, link.path_and_query()).await;
    };
    match admin.mcp_grants.begin(&user, &link).await {
        Ok(url) => Page::redirect(url),
        Err(error) => Page::failure(&logged(error, admin.mcp_grants.server_name(&link).as_ref())),
    }
}

/// Handles the redirect from a server's provider.
pub(super) async fn callback(request: AdminRequest) -> Page {
    finish(request).await.unwrap_or_else(|error| Page::failure(&error))
}

async fn finish(
    AdminRequest { admin, uri, headers, path, client, .. }: AdminRequest,
) -> Result<Page, ApiError> {
    let sign_in = settings(&admin)?;
    let principal = principal::of_session_cookie(&admin, &headers).ok();
    let Some((user, principal)) = principal.as_ref().and_then(user_of).zip(principal) else {
        return Err(ApiError::forbidden("you are not signed in to Tollgate; open the link again"));
    };
    let server = server_name(&path);
    let [state, code, error, iss] =
        ["state", "code", "error", "iss"].map(|name| parameter(uri.query(), name));
    let callback = Callback { server: server.clone(), state, code, error, iss };
    admin.mcp_grants.finish(&user, callback).await.map_err(|error| logged(error, Some(&server)))?;

    let by = audit::operator(&principal, &headers, client);
    let auditing = Arc::clone(&admin);
    // The write blocks, and this is the admin thread.
    let _failure_is_logged =
        tokio::task::spawn_blocking(move || record(&auditing, by, "connected", &server.name)).await;
    Ok(Page::redirect(format!("{}/?page=connections", sign_in.url)))
}

/// Serves the client ID metadata document that a server's provider fetches.
pub(super) async fn client_metadata(
    AdminRequest { admin, path, .. }: AdminRequest,
) -> JsonResult<Map<String, Value>> {
    let sign_in = settings(&admin)?;
    let name = server_name(&path);
    if !admin.gateway.config.latest().snapshot.http.user_sign_ins().any(|server| server.name == name) {
        return Err(ApiError::not_found("no MCP server with userSignIn has this name"));
    }
    let document = tollgate_oauth::client_metadata(&sign_in, &name);
    Ok(Json(document.as_object().cloned().unwrap_or_default()))
}

/// Handles `/v1/mcp-connections`.
pub(super) async fn list(AdminRequest { admin, principal, .. }: AdminRequest) -> Json<McpConnectionList> {
    let Some(user) = user_of(&principal) else { return Json(McpConnectionList::default()) };
    let describe = |Connection { id, name, url, link, connected_ms, has_expired, scope }| McpConnection {
        id,
        name,
        url,
        connect_url: link,
        connected_ms,
        expired: has_expired,
        scopes: scope.split_whitespace().map(str::to_owned).collect(),
    };
    let connections = admin.mcp_grants.connections(&user).await.into_iter().map(describe).collect();
    Json(McpConnectionList { connections })
}

/// Handles `/v1/mcp-connections/disconnect`.
pub(super) async fn disconnect(
    AdminRequest { admin, principal, operator, body, .. }: AdminRequest,
) -> JsonResult<McpDisconnection> {
    let McpDisconnectRequest { id } = body.json().await?;
    let not_connected = || ApiError::not_found("you have no such connection");
    let user = user_of(&principal).ok_or_else(not_connected)?;
    let disconnected =
        admin.mcp_grants.disconnect(&user, &id).await.map_err(api_error)?.ok_or_else(not_connected)?;
    record(&admin, operator, "disconnected", &disconnected.server);
    Ok(Json(summary(vec![disconnected])))
}

/// Ends all connections of a user, for an offboarding or an erasure.
pub(super) async fn disconnect_all(admin: &Admin, user: &str) -> Result<McpDisconnection, ApiError> {
    admin.mcp_grants.disconnect_all(user).await.map(summary).map_err(api_error)
}

fn summary(all: Vec<Disconnected>) -> McpDisconnection {
    let mut summary = McpDisconnection::default();
    for Disconnected { server, revocation } in all {
        if let Err(error) = revocation {
            summary
                .warnings
                .push(format!("the tokens for {server} are deleted, but not revoked there: {error}"));
        }
        summary.servers.push(server);
    }
    summary
}

fn user_of(principal: &Principal) -> Option<User> {
    let Credential::Session { person, .. } = &principal.credential else { return None };
    Some(User::of_person(person))
}

/// The server that the path's parameters name.
fn server_name(path: &[String]) -> ResourceName {
    ResourceName::new(&*path[0], &*path[1])
}

fn record(admin: &Admin, by: String, action: &str, server: &str) {
    let resource = format!("MCP server {server}");
    audit::record(admin, Operation { by, action, resource: &resource, detail: String::new() });
}

/// Logs what only an operator can repair.
fn logged(error: Error, server: Option<&ResourceName>) -> ApiError {
    if let (Error::Provider(_), Some(server)) = (&error, server) {
        tracing::warn!(%server, %error, "a user cannot connect to an MCP server");
    }
    api_error(error)
}

fn api_error(error: Error) -> ApiError {
    let status = match error {
        Error::NotConnected => StatusCode::NOT_FOUND,
        Error::Denied(_) => StatusCode::FORBIDDEN,
        Error::Provider(_) => StatusCode::BAD_GATEWAY,
        Error::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    ApiError::new(status, error)
}
