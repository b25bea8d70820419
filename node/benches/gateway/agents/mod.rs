//! The load of coding agents: thousands of slow streams with long prompts, each of another user, under budgets.
//!
//! Streams start evenly spread over the duration of one stream, and each is followed by the next at once. Every
//! measurement has a fresh process, so that its peak memory is that of one load.

mod prompt;

use std::fmt::Write as _;
use std::time::Duration;

use crate::chat::{self, CLIENT_KEY, Model};
use crate::load::{self, Expect, Plan};
use crate::measure::{Memory, micros, percentile, to_f64};
use crate::options::Options;
use crate::scenarios::streams_that_fit;
use crate::targets::{Launcher, TargetKind};
use prompt::Dialect;

const STREAMS: usize = 2_000;
const KILOBYTES: usize = 400;
const TEAMS: usize = 20;
/// The smaller loads have this many times fewer streams, or bytes per prompt.
const SCALE: usize = 10;

/// A user's daily budget that can pay for a prompt many times over, even at one token per byte.
const AMPLE: &str = "1000 USD";
/// One that cannot, so that the gateway counts the prompt's tokens.
const SCARCE: &str = "10 USD";

const GUARDRAIL: &str = "---\nkind: Guardrail\nmetadata: {name: all}\nspec: {rules: [{name: all, action: Mask, applyTo: Both, \
    detect: [secrets, email, phone, creditCard, iban, usSsn, ipAddress]}]}\n";

/// One way to reach the provider.
#[derive(Clone, Copy)]
struct Path {
    name: &'static str,
    kind: TargetKind,
    dialect: Dialect,
    user_limit: &'static str,
    /// More resources.
    manifest: &'static str,
}

const DIRECT: Path = Path {
    name: "direct",
    kind: TargetKind::Direct,
    dialect: Dialect::OpenAi,
    user_limit: AMPLE,
    manifest: "",
};
const BARE: Path = Path { name: "bare hyper", kind: TargetKind::Bare, ..DIRECT };
const ENVOY: Path = Path { name: "envoy", kind: TargetKind::Envoy, ..DIRECT };
const AI_GATEWAY: Path = Path { name: "envoy ai gateway", kind: TargetKind::EnvoyAiGateway, ..DIRECT };
const LITELLM: Path = Path { name: "litellm", kind: TargetKind::LiteLlm, ..DIRECT };
const PASSED: Path = Path { name: "tollgate, passed", kind: TargetKind::Tollgate, ..DIRECT };
const TRANSLATED: Path = Path { name: "tollgate, translated", dialect: Dialect::Anthropic, ..PASSED };
const COUNTED: Path = Path { name: "tollgate, tokens counted", user_limit: SCARCE, ..PASSED };
const GUARDED: Path = Path { name: "tollgate, all detectors", manifest: GUARDRAIL, ..PASSED };

#[derive(Clone, Copy)]
struct Load {
    streams: usize,
    kilobytes: usize,
    window: Duration,
}

/// The results of one path under one load.
struct Measured {
    per_second: f64,
    /// The median and the 99th percentile.
    first_token_ms: [f64; 2],
    /// The proxy's CPU time per request and its peak memory. `None` without a proxy.
    cpu_ms_and_mib: Option<(f64, f64)>,
}

/// Measures each load along each path, and prints the results.
pub(crate) async fn compare(options: &Options, launcher: &Launcher) {
    let full =
        Load { streams: streams_that_fit(STREAMS), kilobytes: KILOBYTES, window: options.durations.agents };
    let loads = [
        (full, &[DIRECT, BARE, ENVOY, PASSED, TRANSLATED][..]),
        (
            Load { streams: full.streams.div_ceil(SCALE), ..full },
            &[DIRECT, AI_GATEWAY, LITELLM, PASSED, TRANSLATED, COUNTED, GUARDED],
        ),
        (Load { kilobytes: KILOBYTES / SCALE, ..full }, &[DIRECT, PASSED, TRANSLATED]),
    ];
    for (load, paths) in loads {
        println!(
            "\nagents: {} streams of 10 s with {} KB prompts, first token after 1 s",
            load.streams, load.kilobytes
        );
        println!(
            "  {:<25} {:>9} {:>12} {:>12} {:>11} {:>9}",
            "", "req/s", "added p50 ms", "added p99 ms", "CPU ms/req", "peak MiB"
        );
        let mut direct_ms = [f64::NAN; 2];
        for path in paths.iter().filter(|path| launcher.kinds().contains(&path.kind)) {
            match measure(launcher, *path, load).await {
                Ok(measured) => {
                    if path.kind == TargetKind::Direct {
                        direct_ms = measured.first_token_ms;
                    }
                    measured.print(path.name, direct_ms);
                }
                Err(reason) => println!("  !!! {} FAILED: {reason}", path.name),
            }
        }
    }
}

async fn measure(launcher: &Launcher, path: Path, load: Load) -> Result<Measured, String> {
    let manifest = users_and_budgets(load.streams, path.user_limit) + path.manifest;
    let target = launcher.start_with(path.kind, &manifest).await?;
    let body = path.dialect.body(load.kilobytes);
    let head = |user| chat::head(target.address, (path.dialect.path(), &key(user)), body.len());
    let plan = Plan {
        addresses: vec![target.address],
        requests: (0..load.streams).map(head).collect(),
        body,
        order: (0..load.streams).collect(),
        expect: Expect::Stream,
        connections: load.streams,
        spread: Model::Agent.duration(),
        interval: None,
        // Until then, the first tokens are those of requests on new connections.
        warm_up: Model::Agent.first_chunk_delay(),
        window: load.window,
    };
    let mut outcome = load::run(plan, &target.pids()).await?;
    let mut first_token_ms = [0.0; 2];
    for (ms, percent) in first_token_ms.iter_mut().zip([50, 99]) {
        *ms = percentile(&mut outcome.first_token_us, percent).ok_or("no stream started")? / 1000.0;
    }
    let requests = to_f64(outcome.finished);
    let memory = Memory::total(&target.pids())?;
    let usage = outcome.cpu.zip(memory);
    Ok(Measured {
        per_second: requests / outcome.window.as_secs_f64(),
        first_token_ms,
        cpu_ms_and_mib: usage
            .map(|(cpu, memory)| (micros(cpu) / 1000.0 / requests, memory.peak_kib / 1024.0)),
    })
}

impl Measured {
    fn print(&self, name: &str, direct_ms: [f64; 2]) {
        let [p50, p99] = [0, 1].map(|index| self.first_token_ms[index] - direct_ms[index]);
        let usage = self
            .cpu_ms_and_mib
            .map(|(cpu_ms, mib)| format!("{p50:>+12.1} {p99:>+12.1} {cpu_ms:>11.2} {mib:>9.0}"));
        println!("  {name:<25} {:>9.1} {}", self.per_second, usage.unwrap_or_default());
    }
}

/// A consumer for each user, and cost budgets for the organization, each team and each user.
fn users_and_budgets(users: usize, user_limit: &str) -> String {
    let mut text = String::new();
    let mut resource = |kind: &str, name: &str, spec: &str| {
        writeln!(text, "---\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}")
            .expect("writing to a string cannot fail");
    };
    for user in 0..users {
        let spec =
            format!("team: team-{}, user: user-{user}, apiKeys: [{{key: {}}}]", user % TEAMS, key(user));
        resource("Consumer", &format!("user-{user}"), &spec);
    }
    resource("Budget", "organization", "limit: 10000000 USD, window: {every: month}");
    resource("Budget", "team", "per: [team], limit: 500000 USD, window: {every: month}");
    resource("Budget", "user", &format!("per: [user], limit: {user_limit}, window: {{every: day}}"));
    text
}

/// The first user has the key with which the launcher checks that a target serves requests.
fn key(user: usize) -> String {
    if user == 0 { CLIENT_KEY.to_owned() } else { format!("sk-agent-{user}") }
}
