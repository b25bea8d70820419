//! Routes an authorized MCP message to one of its MCPRoute's servers. Each server has a rule of its own, so selecting
//! a tool also selects the budgets and policies that apply to the call.

use std::sync::Arc;

use tollgate_crds::McpEndpoint;

use super::{Authorized, State};
use crate::steps::send::tool_server::ToolServers;

impl Authorized {
    /// The servers of the MCPRoute that the call matched.
    pub fn tool_servers(&self) -> Option<ToolServers> {
        let Some(McpEndpoint::Servers(route)) = &self.http_rule()?.rule.mcp else { return None };
        Some(ToolServers(Arc::clone(route)))
    }

    /// Turns the message into a call of `tool` at server number `index`.
    pub fn select_tool(&mut self, servers: &ToolServers, index: usize, tool: &str) {
        let State { call, plan, .. } = &mut *self.0;
        plan.rule = Arc::clone(&servers.route().rules[index]);
        call.select_tool(tool);
    }
}
