//! `tollgate rotate`: replaces the cluster's join token or gossip key.

use std::process::ExitCode;

use http::Method;

use super::admin_client::call_admin;
use super::output::print_result;
use crate::settings::RotateCommand;

pub(crate) fn run(command: &RotateCommand) -> ExitCode {
    match command {
        RotateCommand::JoinToken { valid_hours, target } => {
            let query = valid_hours.map(|hours| format!("?valid_hours={hours}")).unwrap_or_default();
            print_result(call_admin(target, Method::POST, &format!("/v1/cluster/join-token{query}")))
        }
        RotateCommand::GossipKey(target) => {
            print_result(call_admin(target, Method::POST, "/v1/cluster/gossip-key"))
        }
    }
}
