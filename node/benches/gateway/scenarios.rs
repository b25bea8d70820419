//! The load settings. Each round runs a setting against all targets in turn, so that background activity on the machine
//! affects them equally.

use std::time::Duration;

use crate::chat::{self, Model};
use crate::comparison::{Comparison, TargetResults, sample};
use crate::gateway;
use crate::load::{self, Expect, Plan};
use crate::measure::{Memory, open_files_limit};
use crate::options::Options;
use crate::report::{self, Column};
use crate::targets::{Launcher, Target, TargetKind};

/// Resident memory is measured up to this many connections. Beyond that, the goal for idle streams applies.
const USUAL_CONNECTIONS: usize = 64;

/// The number of concurrent streams that a gateway must support.
pub(crate) const MANY_STREAMS: usize = 1000;

/// Paced streams start evenly spread over the duration of one stream, so that they stay out of phase.
const STREAM_GAPS: u32 = 20;

/// File descriptors that a process needs besides its connections.
const OTHER_FILES: usize = 200;

/// Runs the load settings. The same target processes are used throughout.
pub(crate) struct Scenarios<'a> {
    pub(crate) options: &'a Options,
    pub(crate) launcher: &'a Launcher,
    pub(crate) targets: &'a [Target],
    /// The memory of each proxy, including its peak, with up to `USUAL_CONNECTIONS` connections.
    pub(crate) resident: Vec<(TargetKind, Memory)>,
    /// Bytes written to Tollgate's access log. `None` until Tollgate has been measured.
    pub(crate) logged: Option<usize>,
}

/// One load setting.
struct Setting {
    title: String,
    model: Model,
    kilobytes: usize,
    connections: usize,
    window: Duration,
}

impl Scenarios<'_> {
    /// Measures non-streamed requests.
    pub(crate) async fn plain(&mut self) -> Vec<Comparison> {
        let shapes = [
            ("1 KB request, small response", Model::Small, 1, &[1, 16, 64][..]),
            ("64 KB request, small response", Model::Small, 64, &[1, 16, 64]),
            ("1 KB request, 64 KB response", Model::Large, 1, &[16]),
            ("Messages API, 1 KB request", Model::Message, 1, &[1, 16]),
            ("Messages API, 64 KB request", Model::Message, 64, &[16]),
        ];
        let window = self.options.durations.plain;
        let mut comparisons = Vec::new();
        for (shape, model, kilobytes, connections) in shapes {
            for &connections in connections {
                let title = format!("{shape}, {}", pluralize(connections, "connection"));
                let setting = Setting { title, model, kilobytes, connections, window };
                comparisons.push(self.compare(setting, report::PLAIN).await);
            }
        }
        comparisons
    }

    /// Measures unpaced streams.
    pub(crate) async fn bursts(&mut self) -> Vec<Comparison> {
        let window = self.options.durations.burst;
        let mut comparisons = Vec::new();
        for (api, model, connections) in
            [("", Model::Stream, 1), ("", Model::Stream, 64), ("Messages API, ", Model::MessageStream, 16)]
        {
            let title = format!("{api}20 chunks without a pause, {}", pluralize(connections, "stream"));
            let setting = Setting { title, model, kilobytes: 1, connections, window };
            comparisons.push(self.compare(setting, report::BURSTS).await);
        }
        comparisons
    }

    /// Measures streams that are paced like a real model's output.
    pub(crate) async fn paced(&mut self) -> Vec<Comparison> {
        let durations = self.options.durations;
        let settings = [
            (Model::Paced10, 1, durations.paced),
            (Model::Paced10, 64, durations.paced),
            (Model::Paced50, streams_that_fit(MANY_STREAMS), durations.many),
        ];
        let mut comparisons = Vec::new();
        for (model, connections, window) in settings {
            let interval_ms = model.chunk_interval().as_millis();
            let title =
                format!("20 chunks, one every {interval_ms} ms, {}", pluralize(connections, "stream"));
            let setting = Setting { title, model, kilobytes: 1, connections, window };
            comparisons.push(self.compare(setting, report::PACED).await);
        }
        comparisons
    }

    /// Measures one setting and prints it immediately, so that an interrupted run still gives results.
    async fn compare(&mut self, setting: Setting, columns: &[Column]) -> Comparison {
        eprintln!("… {}", setting.title); // Progress, kept out of the report.
        let copes = |target: &&Target| {
            target.kind.serves(setting.model) && setting.connections <= target.kind.limits().max_connections
        };
        let targets: Vec<&Target> = self.targets.iter().filter(copes).collect();
        let fresh = |target: &Target| TargetResults { kind: target.kind, samples: Vec::new(), failure: None };
        let mut rows: Vec<TargetResults> = targets.iter().copied().map(fresh).collect();
        for _round in 0..self.options.rounds {
            for (target, row) in targets.iter().zip(&mut rows) {
                if row.failure.is_some() {
                    continue;
                }
                match load::run(plan(&setting, target, self.options), &target.pids()).await {
                    Ok(outcome) => row.samples.push(sample(outcome)),
                    Err(reason) => row.failure = Some(reason),
                }
                tokio::time::sleep(target.kind.limits().drain_time).await;
            }
        }
        self.record_gateway_usage(setting.connections);
        let comparison = Comparison { title: setting.title, rows };
        report::print_comparison(&comparison, columns);
        comparison
    }

    fn record_gateway_usage(&mut self, connections: usize) {
        if self.launcher.gateway.is_none() {
            return;
        }
        let logged = gateway::truncate_access_log(self.launcher);
        self.logged = Some(self.logged.unwrap_or(0) + logged);
        if connections <= USUAL_CONNECTIONS {
            let memory = |target: &Target| Some((target.kind, Memory::total(&target.pids()).ok()??));
            self.resident = self.targets.iter().filter_map(memory).collect();
        }
    }
}

fn plan(setting: &Setting, target: &Target, options: &Options) -> Plan {
    let limits = target.kind.limits();
    let expect = if setting.model.streams() {
        Expect::Stream
    } else if limits.rewrites_responses {
        Expect::Rewritten
    } else {
        Expect::Body { bytes: chat::response_body(setting.model).len() }
    };
    Plan {
        addresses: vec![target.address],
        requests: vec![target.request(setting.model, setting.kilobytes)],
        body: Vec::new(),
        order: vec![0],
        expect,
        connections: setting.connections,
        spread: setting.model.chunk_interval() * STREAM_GAPS,
        interval: None,
        warm_up: options.durations.warm_up,
        window: setting.window.max(limits.min_window),
    }
}

/// Returns how many streams the open file limit allows, up to `wanted`. A proxy needs two connections per stream.
pub(crate) fn streams_that_fit(wanted: usize) -> usize {
    let limit = open_files_limit();
    let fit = limit.saturating_sub(OTHER_FILES) / 2;
    if fit < wanted {
        println!(
            "!!! only {fit} streams instead of {wanted}: a process may open only {limit} files (see `ulimit -n`)"
        );
    }
    wanted.min(fit).max(1)
}

fn pluralize(number: usize, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}
