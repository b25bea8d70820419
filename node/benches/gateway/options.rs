//! Command-line arguments, and the options that are derived from them.

use std::time::Duration;

use clap::{Parser, ValueEnum};

use crate::targets::TargetKind;

const DESCRIPTION: &str = "Benchmarks Tollgate against a bare hyper proxy, Envoy, Envoy AI Gateway, LiteLLM and direct requests to the provider.";

const USAGE: &str = "cargo bench -p tollgate --bench gateway -- [OPTIONS]";

/// The raw command-line arguments.
#[derive(Debug, Parser)]
#[command(about = DESCRIPTION, override_usage = USAGE, after_help = AFTER_HELP)]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
struct Arguments {
    /// Run one short round, for rough results only
    #[arg(long)]
    quick: bool,

    /// Run only these parts
    #[arg(long, value_delimiter = ',', value_name = "PART,…")]
    only: Vec<Section>,

    /// Rounds per measurement; the report shows medians [default: 3, or 1 with --quick]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    rounds: Option<u8>,

    /// Multiply the duration of each measurement by this factor
    #[arg(long, value_name = "FACTOR", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    longer: u32,

    /// Worker threads for the provider and for each proxy
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..))]
    workers: u16,

    /// Do not install or measure Envoy and Envoy AI Gateway
    #[arg(long)]
    no_envoy: bool,

    /// Do not install or measure LiteLLM
    #[arg(long)]
    no_litellm: bool,

    /// Passed by `cargo bench`. Without it nothing runs, so that `cargo test --all-targets` stays fast
    #[arg(long, hide = true)]
    bench: bool,
}

const AFTER_HELP: &str = "\
Reading the report: `vs bare` is the ratio to the bare hyper proxy, and `added` is the difference from direct requests to
the provider. Both are computed per round, and the median is shown. `CPU` covers only the proxy's processes, so it is the most
reliable number on a busy machine. Requests per second are for one machine that the load, the provider and the proxy share.

Set TOLLGATE_BENCH_GATEWAY, TOLLGATE_BENCH_ENVOY or TOLLGATE_BENCH_LITELLM to measure a program other than the
one from cargo or pip.";

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Section {
    /// Non-streamed requests and responses
    Plain,
    /// Streams of 20 chunks, unpaced and paced
    Stream,
    /// Memory usage of idle streams
    Idle,
    /// 2,000 concurrent streams with 400 KB prompts, under budgets
    Agents,
    /// Small requests beside 3 MB prompts under a Guardrail
    Neighbours,
    /// A three-node cluster, with and without API keys and budgets
    Cluster,
    /// Changes of keys on three nodes with 10, 10,000 and 100,000 keys
    Keys,
}

/// The resolved options.
pub(crate) struct Options {
    pub(crate) parts: Vec<Section>,
    pub(crate) rounds: usize,
    pub(crate) workers: usize,
    /// The targets that are neither installed nor measured.
    pub(crate) skipped: Vec<TargetKind>,
    pub(crate) durations: Durations,
}

/// The durations of the measurement windows.
#[derive(Clone, Copy)]
pub(crate) struct Durations {
    pub(crate) warm_up: Duration,
    pub(crate) plain: Duration,
    /// For unpaced streams.
    pub(crate) burst: Duration,
    /// For paced streams, which take 0.2 s each.
    pub(crate) paced: Duration,
    /// For the largest number of paced streams, which take 1 s each.
    pub(crate) many: Duration,
    /// For the streams of agents, after all have started.
    pub(crate) agents: Duration,
    /// For each cluster measurement.
    pub(crate) cluster: Duration,
}

const FULL: Durations = Durations {
    warm_up: Duration::from_millis(150),
    plain: Duration::from_millis(1100),
    burst: Duration::from_secs(1),
    paced: Duration::from_millis(1200),
    many: Duration::from_secs(2),
    agents: Duration::from_secs(6),
    cluster: Duration::from_secs(6),
};

const QUICK: Durations = Durations {
    warm_up: Duration::from_millis(100),
    plain: Duration::from_millis(300),
    burst: Duration::from_millis(300),
    paced: Duration::from_millis(600),
    many: Duration::from_secs(1),
    agents: Duration::from_secs(2),
    cluster: Duration::from_secs(2),
};

/// Parses the command line. Returns `None` unless the program was started by `cargo bench`.
pub(crate) fn read() -> Option<Options> {
    let arguments = Arguments::parse();
    if !arguments.bench {
        return None;
    }
    let durations = if arguments.quick { QUICK } else { FULL };
    let default_rounds = if arguments.quick { 1 } else { 3 };
    let all = || Section::value_variants().to_vec();
    let flags = [
        (TargetKind::Envoy, arguments.no_envoy),
        (TargetKind::EnvoyAiGateway, arguments.no_envoy),
        (TargetKind::LiteLlm, arguments.no_litellm),
    ];
    Some(Options {
        parts: if arguments.only.is_empty() { all() } else { arguments.only },
        rounds: arguments.rounds.unwrap_or(default_rounds).into(),
        workers: arguments.workers.into(),
        skipped: flags.into_iter().filter_map(|(kind, is_skipped)| is_skipped.then_some(kind)).collect(),
        durations: Durations {
            warm_up: durations.warm_up,
            plain: durations.plain * arguments.longer,
            burst: durations.burst * arguments.longer,
            paced: durations.paced * arguments.longer,
            many: durations.many * arguments.longer,
            agents: durations.agents * arguments.longer,
            cluster: durations.cluster * arguments.longer,
        },
    })
}
