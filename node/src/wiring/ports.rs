//! Binds the client and admin ports, and starts their servers.

use std::net::SocketAddr;
use std::os::fd::AsFd as _;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tollgate_admin::doctor::Exposure;
use tollgate_admin::port::AdminPort;
use tollgate_admin::starting::StartupServer;
use tollgate_admin::{self as admin, Admin, ClientCalls};

use crate::listen::{self, Address, ListenerContext};
use crate::settings::Run;

/// The client and admin listeners. They are bound first, so that a wrong address fails immediately.
pub(super) struct BoundListeners {
    pub(super) clients: TcpListener,
    pub(super) admin: std::net::TcpListener,
    pub(super) admin_port: AdminPort,
}

impl BoundListeners {
    pub(super) fn bind(settings: &Run) -> Result<Self, String> {
        admin::check_address(settings.admin, settings.loaded.admin_token.as_ref())
            .map_err(|error| error.to_string())?;
        let admin = std::net::TcpListener::bind(settings.admin)
            .map_err(|error| format!("--admin {}: {error}", settings.admin))?;
        let admin_port = settings.network.admin_port().map_err(|error| format!("admin TLS: {error}"))?;
        Ok(Self { clients: bind("--listen", settings.listen())?, admin, admin_port })
    }

    /// Duplicates both sockets for the server that responds while the node starts.
    pub(super) fn starting(&self, settings: &Run) -> std::io::Result<StartupServer> {
        Ok(StartupServer {
            admin: self.admin.try_clone()?,
            clients: self.clients.as_fd().try_clone_to_owned()?.into(),
            token: settings.loaded.admin_token.clone(),
            admin_port: self.admin_port.clone(),
        })
    }
}

pub(super) fn serve_admin(
    listener: std::net::TcpListener,
    admin_state: Admin,
) -> Result<ClientCalls, String> {
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    let scheme = if admin_state.port.certificate().is_some() { "https" } else { "http" };
    let calls = admin::start(listener, admin_state)
        .map_err(|error| format!("cannot start the admin API thread: {error}"))?;
    tracing::info!("admin on {scheme}://{address}");
    Ok(calls)
}

pub(super) fn serve_clients(
    settings: &Run,
    listener: TcpListener,
    context: ListenerContext,
    serving: &watch::Sender<bool>,
) -> Result<(), String> {
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    // Before any client is served, learn from other nodes which keys were revoked while this one was down.
    admin::revocation::peers::fetch_at_startup(&context.gateway.pipeline);
    // Unlike a Gateway's port, the node's own address is closed only by a drain.
    let (_never, closed) = watch::channel(false);
    let spawner = context.spawner.clone();
    let node_address = Address { port: address.port(), is_node_address: true };
    spawner.spawn("listener", listen::serve(listener, node_address, context.clone(), closed));
    let ports =
        if settings.opens_all_ports() { listen::PortPolicy::All } else { listen::PortPolicy::AsNeeded };
    spawner.spawn("gateways", listen::reconcile_gateways(address, ports, context));
    tracing::info!("clients on http://{address}");
    serving.send_replace(true);
    Ok(())
}

pub(super) fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener, String> {
    listen::bind(address).map_err(|error| format!("{flag} {address}: {error}"))
}

pub(super) fn client_port(
    settings: &Run,
    listener: &TcpListener,
) -> std::io::Result<admin::models::ClientPort> {
    let url = settings.network.client_url.clone();
    let port = listener.local_addr()?.port();
    Ok(admin::models::ClientPort { url, port })
}

pub(super) fn exposure(settings: &Run, admin_port: &AdminPort) -> Exposure {
    let has_admin_token = settings.loaded.admin_token.is_some();
    Exposure {
        listen: settings.listen(),
        admin: settings.admin,
        has_admin_token,
        admin_port: admin_port.clone(),
        price_import_failure: std::sync::Arc::default(),
    }
}
