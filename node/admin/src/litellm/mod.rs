//! LiteLLM's calls for keys, users and teams, for programs that were written for it. Each makes the same changes as an
//! operation of the admin API. The sources are in `litellm/proxy` of the Python package `litellm` 1.116.0.
//!
//! | LiteLLM | Tollgate |
//! | --- | --- |
//! | a key, with its `key_alias` | a key, with that ID |
//! | a user | the user's own Consumer, which holds their keys that have no team |
//! | a team | a Team whose name is the `team_id` |

mod fields;
mod keys;
mod members;
mod teams;
mod users;
mod view;

use std::sync::LazyLock;

use http::{Method, StatusCode};
use serde_json::{Value, json};
use tollgate_admin_types::error::ApiError;

use super::route::Access::{Admins, AllRoles, Managers, Readers};
use super::route::Route;

#[rustfmt::skip]
pub(super) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    vec![
        Route::unlisted(Method::POST, "/key/generate",       Managers, keys::generate),
        Route::unlisted(Method::POST, "/key/update",         Managers, keys::update),
        Route::unlisted(Method::POST, "/key/block",          Managers, keys::block),
        Route::unlisted(Method::POST, "/key/unblock",        Managers, keys::unblock),
        Route::unlisted(Method::POST, "/key/delete",         Managers, keys::delete),
        Route::unlisted(Method::GET,  "/key/info",           AllRoles, keys::info),
        Route::unlisted(Method::GET,  "/key/list",           AllRoles, keys::list),
        Route::unlisted(Method::POST, "/user/new",           Admins,   users::create),
        Route::unlisted(Method::POST, "/user/update",        Admins,   users::update),
        Route::unlisted(Method::POST, "/user/delete",        Admins,   users::delete),
        Route::unlisted(Method::GET,  "/user/info",          Readers,  users::info),
        Route::unlisted(Method::GET,  "/v2/user/info",       Readers,  users::info_v2),
        Route::unlisted(Method::GET,  "/user/list",          Readers,  users::list),
        Route::unlisted(Method::POST, "/team/new",           Admins,   teams::create),
        Route::unlisted(Method::POST, "/team/update",        Admins,   teams::update),
        Route::unlisted(Method::POST, "/team/delete",        Admins,   teams::delete),
        Route::unlisted(Method::GET,  "/team/info",          Readers,  teams::info),
        Route::unlisted(Method::GET,  "/team/list",          Readers,  teams::list),
        Route::unlisted(Method::GET,  "/v2/team/list",       Readers,  teams::list_v2),
        Route::unlisted(Method::POST, "/team/member_add",    Admins,   members::add),
        Route::unlisted(Method::POST, "/team/member_update", Admins,   members::update),
        Route::unlisted(Method::POST, "/team/member_delete", Admins,   members::delete),
    ]
});

/// The status and the body of an error, as `ProxyException` in `_types.py` has them.
pub(super) fn render_error(error: &ApiError) -> (StatusCode, Value) {
    let status = if error.has_status(StatusCode::UNPROCESSABLE_ENTITY) {
        StatusCode::BAD_REQUEST
    } else {
        error.status()
    };
    let body = json!({"message": error.message, "type": error.code, "param": null, "code": status.as_str()});
    (status, json!({"error": body}))
}
