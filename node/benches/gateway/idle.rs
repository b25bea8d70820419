//! Measures the memory of an idle stream. A fresh process is warmed up with a few requests. Its resident memory is then
//! compared before and after opening many streams that stall after their first chunk.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::chat::{self, Model};
use crate::http1::Connection;
use crate::load::{self, Expect, Plan, expect_success};
use crate::measure::{Memory, to_f64};
use crate::targets::{Launcher, Target, TargetKind};

/// Keeps lazy initialization by the first requests from being attributed to the streams.
const WARM_UP: Duration = Duration::from_secs(1);

/// The wait before each memory reading.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// The max time for one proxy, including its start.
const TIMEOUT: Duration = Duration::from_mins(2);

/// The result for one proxy.
pub(crate) struct IdleResult {
    pub(crate) kind: TargetKind,
    pub(crate) memory: Result<IdleMemory, String>,
}

/// A proxy's resident memory before and after the streams were opened.
pub(crate) struct IdleMemory {
    pub(crate) streams: usize,
    pub(crate) before_kib: f64,
    pub(crate) after_kib: f64,
}

impl IdleMemory {
    pub(crate) fn per_stream_kib(&self) -> f64 {
        (self.after_kib - self.before_kib) / to_f64(self.streams)
    }
}

/// Measures each proxy with `streams` idle streams.
pub(crate) async fn run(launcher: &Launcher, streams: usize) -> Vec<IdleResult> {
    eprintln!("… {streams} idle streams"); // Progress, kept out of the report.
    let mut all = Vec::new();
    let is_measured =
        |kind: &TargetKind| *kind != TargetKind::Direct && streams <= kind.limits().max_connections;
    for kind in launcher.kinds().into_iter().filter(is_measured) {
        let memory = timeout(TIMEOUT, measure(launcher, kind, streams)).await;
        let memory = memory.unwrap_or_else(|_| Err(format!("timed out after {TIMEOUT:?}")));
        all.push(IdleResult { kind, memory });
    }
    all
}

async fn measure(launcher: &Launcher, kind: TargetKind, streams: usize) -> Result<IdleMemory, String> {
    let target = launcher.start(kind).await?;
    let memory =
        || Memory::total(&target.pids())?.ok_or_else(|| "the target has no proxy process".to_owned());
    warm_up(&target).await?;
    sleep(SETTLE_TIME).await;
    let before = memory()?;
    let request = chat::request(target.address, Model::Idle, 1);
    let mut open = Vec::with_capacity(streams);
    for _ in 0..streams {
        let mut connection = Connection::connect(target.address).await?;
        connection.send(&request).await?;
        let mut body = expect_success(&mut connection).await?;
        if connection.next_data(&mut body).await?.is_none() {
            return Err("the stream ended before its first chunk".to_owned());
        }
        open.push(connection);
    }
    sleep(SETTLE_TIME).await;
    let after = memory()?;
    Ok(IdleMemory { streams: open.len(), before_kib: before.now_kib, after_kib: after.now_kib })
}

async fn warm_up(target: &Target) -> Result<(), String> {
    let plan = Plan {
        addresses: vec![target.address],
        requests: vec![chat::request(target.address, Model::Stream, 1)],
        body: Vec::new(),
        order: vec![0],
        expect: Expect::Stream,
        connections: 4,
        spread: Duration::ZERO,
        interval: None,
        warm_up: Duration::ZERO,
        window: WARM_UP,
    };
    load::run(plan, &[]).await.map(|_outcome| ())
}
