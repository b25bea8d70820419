//! Tells callers their own role and scope.

use tollgate_admin_types::tokens::Me;

use super::admin_request::AdminRequest;
use super::principal::Credential;
use super::reply::Json;

/// Handles `/v1/me`.
pub(super) async fn me(AdminRequest { principal, .. }: AdminRequest) -> Json<Me> {
    let name = principal.verified_name();
    let (teams, expires_ms) = match principal.credential {
        Credential::Session { teams, expires_ms, .. } => (teams, Some(expires_ms)),
        Credential::None | Credential::SharedToken | Credential::Token { .. } => (Vec::new(), None),
    };
    Json(Me { name, grant: principal.grant.into(), teams, expires_ms })
}
