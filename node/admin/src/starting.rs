//! A temporary server for the admin and client ports while startup waits for disk space or a quorum. It reports
//! liveness and the reason for the delay, and lets an operator recover the cluster.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use axum::response::Response;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::{HeaderValue, Method, Request, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tollgate_admin_types::error::ApiError;
use tollgate_cluster::run::Node;

use super::port::AdminPort;
use super::reply::Reply as _;
use super::shared_token::{SharedToken, authenticate};
use super::{ACCEPT_BACKOFF, regions};

/// The duration of a normal startup. Until it elapses, connections wait in the accept queue.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Applies separately to the request headers and the body.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_CONNECTIONS: usize = 256;

/// The node's listeners, before the regular servers take them over.
pub struct StartupServer {
    pub admin: std::net::TcpListener,
    pub clients: std::net::TcpListener,
    /// The admin token, which a recovery request must present.
    pub token: Option<SharedToken>,
    /// The admin port's TLS settings and path prefix.
    pub admin_port: AdminPort,
}

/// The condition that startup is waiting for.
#[derive(Clone, Copy)]
pub enum WaitingFor<'a> {
    DiskSpace,
    Cluster,
    Leader(&'a Node),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    Admin,
    Clients,
}

impl StartupServer {
    /// Serves requests until `step` completes.
    pub async fn during<T>(&self, waiting_for: WaitingFor<'_>, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        if let Ok(done) = timeout(GRACE_PERIOD, &mut step).await {
            return done;
        }
        tracing::warn!("{}", waiting_for.message());
        let (Ok(admin), Ok(clients)) = (listener(&self.admin), listener(&self.clients)) else {
            return step.await;
        };
        let mut open = FuturesUnordered::new();
        let done = loop {
            let (port, accepted) = tokio::select! {
                done = &mut step => break done,
                // Polling `open` serves the connections. This arm is taken when one has ended.
                Some(()) = open.next() => continue,
                // The admin port has a higher limit, so that clients cannot crowd out probes.
                accepted = admin.accept(), if open.len() < 2 * MAX_CONNECTIONS => (Port::Admin, accepted),
                accepted = clients.accept(), if open.len() < MAX_CONNECTIONS => (Port::Clients, accepted),
            };
            match accepted {
                Ok((stream, _peer)) => open.push(self.serve(stream, port, waiting_for)),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection; trying again");
                    sleep(ACCEPT_BACKOFF).await;
                }
            }
        };
        // Let the open connections finish.
        open.count().await;
        done
    }

    /// Serves the single request of a connection.
    async fn serve(&self, stream: TcpStream, port: Port, waiting_for: WaitingFor<'_>) {
        // The default settings, which the client port gets, have no TLS and no path prefix.
        let settings = if port == Port::Admin { self.admin_port.clone() } else { AdminPort::default() };
        let Ok(Some((stream, link))) = timeout(READ_TIMEOUT, settings.accept(stream)).await else { return };
        // `admit` removes the path prefix. If the port has TLS, it also refuses plaintext requests other than probes.
        let service = service_fn(|mut request| async move {
            Ok::<_, Infallible>(match link.admit(&mut request) {
                Ok(()) => self.respond(request, port, waiting_for).await,
                Err(error) => error.into_response(),
            })
        });
        let mut builder = Builder::new();
        builder.keep_alive(false).timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT);
        let _disconnected = builder.serve_connection(TokioIo::new(stream), service).await;
    }

    /// Answers the liveness probe, and recovery requests while the node waits for a leader. Any other request gets a
    /// 503 with the reason for the delay.
    async fn respond(
        &self,
        mut request: Request<Incoming>,
        port: Port,
        waiting_for: WaitingFor<'_>,
    ) -> Response {
        match (port, request.uri().path(), waiting_for) {
            (Port::Admin, "/healthz", _) => return "ok\n".to_owned().into_response(),
            (Port::Admin, regions::RECOVER_PATH, WaitingFor::Leader(node))
                if request.method() == Method::POST =>
            {
                return match authenticate(self.token.as_ref(), &request) {
                    Err(error) => error.into_response(),
                    Ok(()) => regions::recover_node(node, request.uri().query()).await.into_response(),
                };
            }
            _ => {}
        }
        // Closing a connection with unread data resets it, and the client loses the response.
        let read = async { while let Some(Ok(_)) = request.body_mut().frame().await {} };
        let _timed_out = timeout(READ_TIMEOUT, read).await;
        let mut response = ApiError::unavailable(waiting_for.message()).into_response();
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        response
    }
}

impl WaitingFor<'_> {
    fn message(self) -> String {
        let reason = match self {
            Self::DiskSpace => "its disk is full".to_owned(),
            Self::Cluster => "loading data or waiting to join the cluster".to_owned(),
            Self::Leader(node) if node.is_forgotten() => {
                "it was removed from its cluster, and has to join again with an empty data folder".to_owned()
            }
            Self::Leader(node) => node
                .unreachable_reason()
                .or_else(|| node.quorum_problem())
                .unwrap_or_else(|| "no leader has responded".to_owned()),
        };
        format!("this node is starting: {reason}")
    }
}

/// Duplicates a listening socket for this server, so that the original stays open for the regular one.
fn listener(bound: &std::net::TcpListener) -> std::io::Result<TcpListener> {
    bound.set_nonblocking(true)?;
    TcpListener::from_std(bound.try_clone()?)
}
