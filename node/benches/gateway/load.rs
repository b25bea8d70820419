//! A closed-loop load generator: each connection has one request in flight and sends the next when the response is
//! complete. It checks each response's status and body length, or a stream's chunk count and final event. Any mismatch
//! stops the measurement with an error, so that a failing proxy gets no result.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::chat::{self, CHUNKS};
use crate::http1::{Connection, find};
use crate::measure::{Cpu, micros};

/// The time that in-flight requests get to finish after the window.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The distance between the connections' starting positions in `Plan::order`.
const START_OFFSET: usize = 997;

/// The load for one measurement of one target.
pub(crate) struct Plan {
    /// Connections are distributed over these addresses.
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) requests: Vec<Vec<u8>>,
    /// Sent after each of `requests`, which then have only headers. Thousands of users can share one large body.
    pub(crate) body: Vec<u8>,
    /// Indexes into `requests`. Each connection cycles through them from a different starting position.
    pub(crate) order: Vec<usize>,
    pub(crate) expect: Expect,
    pub(crate) connections: usize,
    /// Connection starts are spread evenly over this time, so that paced streams are not synchronized.
    pub(crate) spread: Duration,
    /// The minimum interval between the starts of two requests on a connection. `None` sends them back to back.
    pub(crate) interval: Option<Duration>,
    /// The time under load before the measurement window opens.
    pub(crate) warm_up: Duration,
    pub(crate) window: Duration,
}

/// The expected response.
#[derive(Clone, Copy)]
pub(crate) enum Expect {
    /// A JSON body that the proxy has serialized again, so its length is unknown.
    Rewritten,
    Body {
        bytes: usize,
    },
    Stream,
}

/// The results of one measurement window.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) window: Duration,
    /// Requests that completed in the window.
    pub(crate) finished: usize,
    /// Stream chunks that arrived in the window.
    pub(crate) chunks: usize,
    /// The CPU time of the measured processes.
    pub(crate) cpu: Option<Duration>,
    /// Time from the first request byte to the last response byte.
    pub(crate) total_us: Vec<f64>,
    /// Time from the first request byte to the first text of a stream.
    pub(crate) first_token_us: Vec<f64>,
    /// Time from the provider sending a chunk to the client receiving it.
    pub(crate) delay_us: Vec<f64>,
}

/// State that the clients of one measurement share. Both flags are false during the warm-up.
#[derive(Default)]
struct SharedState {
    /// The window is open.
    measuring: AtomicBool,
    /// The window has closed.
    done: AtomicBool,
    finished: AtomicUsize,
    chunks: AtomicUsize,
}

impl SharedState {
    fn measuring(&self) -> bool {
        self.measuring.load(Ordering::Relaxed)
    }

    fn done(&self) -> bool {
        self.done.load(Ordering::Relaxed)
    }
}

/// Runs the load, and measures the CPU time of `processes` in the same window.
pub(crate) async fn run(plan: Plan, processes: &[u32]) -> Result<Outcome, String> {
    let plan = Arc::new(plan);
    let state = Arc::new(SharedState::default());
    let mut clients = JoinSet::new();
    for number in 0..plan.connections {
        let plan = Arc::clone(&plan);
        let state = Arc::clone(&state);
        clients.spawn(async move { client(number, &plan, &state).await });
    }
    sleep(plan.spread + plan.warm_up).await;
    let mut outcome = measure(&plan, &state, processes).await?;
    loop {
        let ended = timeout(DRAIN_TIMEOUT, clients.join_next()).await;
        match ended.map_err(|_| format!("no response within {} s", DRAIN_TIMEOUT.as_secs()))? {
            None => break,
            Some(client) => {
                let partial = client.map_err(|error| format!("a load client failed: {error}"))??;
                outcome.total_us.extend(partial.total_us);
                outcome.first_token_us.extend(partial.first_token_us);
                outcome.delay_us.extend(partial.delay_us);
            }
        }
    }
    if outcome.finished == 0 {
        return Err(format!("no request completed within {} ms", outcome.window.as_millis()));
    }
    Ok(outcome)
}

async fn measure(plan: &Plan, state: &SharedState, processes: &[u32]) -> Result<Outcome, String> {
    let cpu = || processes.iter().map(|process| Cpu::of(*process)).collect::<Result<Vec<Cpu>, String>>();
    let before = cpu()?;
    let start = Instant::now();
    state.measuring.store(true, Ordering::Relaxed);
    sleep(plan.window).await;
    state.measuring.store(false, Ordering::Relaxed);
    state.done.store(true, Ordering::Relaxed);
    let window = start.elapsed();
    let after = cpu()?;
    Ok(Outcome {
        window,
        finished: state.finished.load(Ordering::Relaxed),
        chunks: state.chunks.load(Ordering::Relaxed),
        cpu: (!after.is_empty())
            .then(|| after.iter().zip(before).map(|(after, before)| after.since(before)).sum()),
        ..Outcome::default()
    })
}

async fn client(number: usize, plan: &Plan, state: &SharedState) -> Result<Outcome, String> {
    if !plan.spread.is_zero() {
        let share = u32::try_from(number).unwrap_or(0);
        let all = u32::try_from(plan.connections).unwrap_or(u32::MAX);
        sleep(plan.spread / all * share).await;
    }
    let mut connection = Connection::connect(plan.addresses[number % plan.addresses.len()]).await?;
    let mut partial = Outcome::default();
    let mut position = number * START_OFFSET;
    let mut ticker = plan.interval.map(interval);
    if let Some(ticker) = &mut ticker {
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    }
    while !state.done() {
        if let Some(ticker) = &mut ticker {
            ticker.tick().await;
        }
        let request = &plan.requests[plan.order[position % plan.order.len()]];
        position += 1;
        exchange(&mut connection, (plan, request), state, &mut partial).await?;
    }
    Ok(partial)
}

async fn exchange(
    connection: &mut Connection,
    (plan, request): (&Plan, &[u8]),
    state: &SharedState,
    partial: &mut Outcome,
) -> Result<(), String> {
    let start = Instant::now();
    connection.send(request).await?;
    connection.send(&plan.body).await?;
    let ended = match plan.expect {
        Expect::Body { bytes } => {
            read_body(connection, bytes..=bytes).await?;
            true
        }
        Expect::Rewritten => {
            read_body(connection, 1..=usize::MAX).await?;
            true
        }
        Expect::Stream => read_stream(connection, state, (start, partial)).await?,
    };
    if ended && state.measuring() {
        state.finished.fetch_add(1, Ordering::Relaxed);
        partial.total_us.push(micros(start.elapsed()));
    }
    Ok(())
}

async fn read_body(connection: &mut Connection, expected: RangeInclusive<usize>) -> Result<(), String> {
    let mut body = expect_success(connection).await?;
    let mut count = 0;
    while let Some(data) = connection.next_data(&mut body).await? {
        count += data.len();
    }
    if expected.contains(&count) {
        Ok(())
    } else {
        Err(format!("expected the provider's response of {} bytes, got {count}", expected.start()))
    }
}

/// Returns false if the measurement ended before the stream did.
async fn read_stream(
    connection: &mut Connection,
    state: &SharedState,
    (start, partial): (Instant, &mut Outcome),
) -> Result<bool, String> {
    let mut body = expect_success(connection).await?;
    let mut events = EventParser::default();
    while let Some(data) = connection.next_data(&mut body).await? {
        if state.done() {
            return Ok(false);
        }
        if state.measuring() {
            let chunks_before = events.chunks;
            events.feed(data, Some(&mut partial.delay_us));
            state.chunks.fetch_add(events.chunks - chunks_before, Ordering::Relaxed);
            if chunks_before == 0 && events.chunks > 0 {
                partial.first_token_us.push(micros(start.elapsed()));
            }
        } else {
            events.feed(data, None);
        }
    }
    if events.chunks != CHUNKS || !events.ended {
        let end = if events.ended { "[DONE]" } else { "no [DONE]" };
        return Err(format!(
            "expected a stream of {CHUNKS} chunks and [DONE], got {} and {end}",
            events.chunks
        ));
    }
    Ok(true)
}

/// Reads the response headers, and fails unless the status is 200.
pub(crate) async fn expect_success(connection: &mut Connection) -> Result<crate::http1::BodyState, String> {
    let head = connection.read_head().await?.ok_or("the connection closed before a response")?;
    let mut body = head.body;
    if head.status == 200 {
        return Ok(body);
    }
    let mut text = Vec::new();
    while let Some(data) = connection.next_data(&mut body).await? {
        text.extend_from_slice(data);
    }
    let text = String::from_utf8_lossy(&text);
    Err(format!("expected status 200, got {}: {}", head.status, text.trim_end()))
}

/// An incremental parser for server-sent events.
#[derive(Default)]
struct EventParser {
    buffer: Vec<u8>,
    chunks: usize,
    ended: bool,
}

impl EventParser {
    fn feed(&mut self, data: &[u8], mut delays_us: Option<&mut Vec<f64>>) {
        let now_us = chat::now_us();
        self.buffer.extend_from_slice(data);
        let mut used = 0;
        while let Some(length) = find(&self.buffer[used..], b"\n\n") {
            let event = &self.buffer[used..used + length];
            if let Some(sent_us) = chat::sent_us(event) {
                self.chunks += 1;
                if let Some(delays) = &mut delays_us {
                    delays.push(micros(Duration::from_micros(now_us.saturating_sub(sent_us))));
                }
            }
            self.ended |= chat::is_end(event);
            used += length + 2;
        }
        self.buffer.drain(..used);
    }
}
