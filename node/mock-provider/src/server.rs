//! Accepts connections, serves HTTP/1.1 and HTTP/2 on them, and holds the state that requests share.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant, SystemTime};

use hyper::service::service_fn;
use hyper_util::rt::TokioExecutor;
use hyper_util::server::conn::auto;
use parking_lot::{Mutex, RwLock};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::accounts::Accounts;
use super::batches::Batches;
use super::bill::Bill;
use super::canned::Canned;
use super::connection::{ResetFlag, ResettableStream};
use super::options::{Behaviour, Dialects, Options, ResponseMode, StartError};
use super::rate_limit::RateLimiter;
use super::respond::respond;
use super::script::Schedule;
use super::stats::Stats;
use super::tokens::PrefixCache;

/// The delay after a failed accept (usually caused by a lack of file descriptors), to avoid a busy loop.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// Max concurrent HTTP/2 streams per connection, which is more than any load test opens.
const MAX_H2_STREAMS: u32 = 10_000;

/// The state that all requests share.
pub(crate) struct Server {
    pub(crate) behaviour: Behaviour,
    pub(crate) canned: Option<Canned>,
    pub(crate) stats: Stats,
    pub(crate) accounts: Option<Accounts>,
    pub(crate) batches: Batches,
    pub(crate) bill: Option<Bill>,
    pub(crate) rate_limiter: Option<Mutex<RateLimiter>>,
    pub(crate) cache: Mutex<PrefixCache>,
    schedule: RwLock<Arc<Schedule>>,
    pub(crate) next_request_number: AtomicU64,
    pub(crate) started: Instant,
    pub(crate) started_unix_s: u64,
}

/// Runs `tollgate simulate-provider`: prints the listening address and serves until SIGINT or SIGTERM.
pub async fn run(options: Options) -> Result<(), StartError> {
    let failed = |what: &str, error: io::Error| StartError(format!("simulate-provider: {what}: {error}"));
    let listener = TcpListener::bind(&options.listen)
        .await
        .map_err(|error| failed(&format!("cannot listen on {}", options.listen), error))?;
    let address = listener.local_addr().map_err(|error| failed("cannot read the local address", error))?;
    let stop = shutdown_signal().map_err(|error| failed("cannot install signal handlers", error))?;
    let server = Server::new(Behaviour::from(&options)).map_err(|error| failed("cannot start", error))?;
    let dialects = match options.dialect {
        Dialects::Openai => "openai",
        Dialects::Anthropic => "anthropic",
        Dialects::Gemini => "gemini",
        Dialects::Bedrock => "bedrock",
        Dialects::All => "openai, anthropic, gemini, bedrock",
    };
    println!(
        "simulate-provider listening on http://{address} ({dialects}; {} tokens per response; seed {})",
        options.tokens, options.seed
    );
    let server = Arc::new(server);
    accept(listener, server.clone(), stop).await;
    if options.stats {
        println!("{:#}", server.stats.to_json());
    }
    Ok(())
}

/// Serves until `stop` completes, then closes all connections immediately.
pub async fn serve(
    listener: TcpListener,
    behaviour: Behaviour,
    stop: impl Future<Output = ()>,
) -> io::Result<()> {
    let server = Server::new(behaviour)?;
    accept(listener, Arc::new(server), stop).await;
    Ok(())
}

impl Server {
    fn new(behaviour: Behaviour) -> io::Result<Self> {
        let canned = match behaviour.mode {
            ResponseMode::Generated => None,
            ResponseMode::Canned => {
                Some(Canned::new(&behaviour.generation).map_err(|error| io::Error::other(error.message))?)
            }
        };
        let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        Ok(Self {
            canned,
            stats: Stats::default(),
            accounts: behaviour.has_accounts.then(Accounts::default),
            batches: Batches::default(),
            bill: behaviour.keeps_bill.then(Bill::default),
            rate_limiter: behaviour.rate_limit.map(|limit| Mutex::new(RateLimiter::new(limit))),
            cache: Mutex::default(),
            schedule: RwLock::new(Arc::new(Schedule::new(behaviour.script.clone()))),
            next_request_number: AtomicU64::new(1),
            started: Instant::now(),
            // A clock set before 1970 only makes the response timestamps wrong.
            started_unix_s: since_epoch.map_or(0, |since| since.as_secs()),
            behaviour,
        })
    }

    pub(crate) fn schedule(&self) -> Arc<Schedule> {
        self.schedule.read().clone()
    }

    /// Clears the prefix cache and the stats, and replaces the schedule.
    pub(crate) fn restart(&self, schedule: Schedule) {
        *self.schedule.write() = Arc::new(schedule);
        *self.cache.lock() = PrefixCache::default();
        self.stats.reset();
    }
}

async fn accept(listener: TcpListener, server: Arc<Server>, stop: impl Future<Output = ()>) {
    let mut stop = pin!(stop);
    // Dropping the set closes all open connections. Hanging requests would otherwise never end.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = &mut stop => return,
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    connections.spawn(serve_connection(stream, server.clone()));
                }
                Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
            },
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
}

/// Serves one connection until it closes.
async fn serve_connection(stream: TcpStream, server: Arc<Server>) {
    // Fails only if the socket is already closed.
    let _ = stream.set_nodelay(true);
    let reset_flag = ResetFlag::default();
    let service = service_fn({
        let reset_flag = reset_flag.clone();
        move |request| respond(server.clone(), reset_flag.clone(), request)
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http2().max_concurrent_streams(MAX_H2_STREAMS);
    // An error is a client disconnect or a scripted failure. Both are counted in the stats.
    let _ = builder.serve_connection(ResettableStream::new(stream, reset_flag), service).await;
}

/// Returns a future that completes on SIGINT or SIGTERM.
fn shutdown_signal() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
