//! Parses the command line of `real`.

use std::path::PathBuf;

use super::schedule::{FINAL_QUIET_MS, FaultKind, KINDS, Plan};
use crate::world::rng::Rng;

/// The usage text.
pub(super) const USAGE: &str =
    "real [--nodes N] [--seconds N] [--seed N | --seeds FIRST..END [--at-once N]] [--together N]
     [--faults partition,kill,pause,restart,clock,link,disk,slow,torn,members,upgrade,boot,firewall | none]
     [--distance MS] [--idle] [--binary PATH] [--older PATH] [--planted FAULT] [--out FOLDER]";
/// A run ends with a period without faults. A shorter run than this has no time for a fault before that.
const MIN_SECONDS: u64 = FINAL_QUIET_MS / 1_000 + 10;
const MAX_SECONDS: u64 = 86_400;
/// Selects the sequence of random numbers for the plan. The fault schedule and the clients use the low numbers.
const PLAN_SEQUENCE: u64 = u64::MAX;

/// The command-line options. `nodes`, `max_concurrent` and `faults` are `None` if they were not given, and
/// [`Options::plan`] then chooses them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) nodes: Option<usize>,
    pub(super) seconds: u64,
    /// The seed range, with an exclusive end.
    pub(super) seeds: (u64, u64),
    /// The number of runs in parallel.
    pub(super) parallel_runs: usize,
    /// The maximum number of simultaneous faults (`--together`).
    pub(super) max_concurrent: Option<u64>,
    pub(super) faults: Option<Vec<FaultKind>>,
    /// The constant one-way latency between regions. Nodes are assigned to three regions round-robin.
    pub(super) distance_ms: u64,
    /// Whether to run without client requests and configuration changes.
    pub(super) is_idle: bool,
    /// The binary under test. The default is the `tollgate` next to this program.
    pub(super) binary: Option<PathBuf>,
    /// An older binary that nodes run until they are upgraded.
    pub(super) older: Option<PathBuf>,
    /// The planted fault (a deliberate bug) to enable. The binary must be built with `planted-faults`.
    pub(super) planted: Option<String>,
    /// The directory for the history, logs and report. The default is a new temporary directory.
    pub(super) out: Option<PathBuf>,
}

impl Options {
    pub(super) fn parse(args: &[String]) -> Result<Self, String> {
        let mut options = Self { seconds: 60, seeds: (1, 2), parallel_runs: 1, ..Self::default() };
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("expected a value after {arg}"));
            match arg.as_str() {
                "--nodes" => options.nodes = Some(parse_size(value()?, 2, 12)?),
                "--seconds" => options.seconds = parse_number(value()?, MIN_SECONDS, MAX_SECONDS)?,
                "--seed" => {
                    let seed = parse_number(value()?, 0, u64::MAX - 1)?;
                    options.seeds = (seed, seed + 1);
                }
                "--seeds" => options.seeds = parse_range(value()?)?,
                "--at-once" => options.parallel_runs = parse_size(value()?, 1, 64)?,
                "--together" => options.max_concurrent = Some(parse_number(value()?, 1, 5)?),
                "--faults" => options.faults = Some(parse_kinds(value()?)?),
                "--distance" => options.distance_ms = parse_number(value()?, 0, 300)?,
                "--idle" => {
                    options.is_idle = true;
                    options.faults = Some(Vec::new());
                }
                "--binary" => options.binary = Some(value()?.into()),
                "--older" => options.older = Some(value()?.into()),
                "--planted" => options.planted = Some(value()?.clone()),
                "--out" => options.out = Some(value()?.into()),
                other => return Err(format!("unknown option `{other}`")),
            }
        }
        Ok(options)
    }

    /// The plan for a seed. `available` lists the fault kinds that this machine supports.
    ///
    /// Options that were given always apply. Otherwise, a single run has three nodes and all kinds of fault, one at a
    /// time. In a range of seeds, each seed draws its own values.
    pub(super) fn plan(&self, seed: u64, available: &[FaultKind]) -> Plan {
        let is_single_run = self.seeds.1 - self.seeds.0 == 1;
        let default = if is_single_run {
            Shape { nodes: 3, kinds: available.to_vec(), max_concurrent: 1 }
        } else {
            Shape::draw(seed, available)
        };
        Plan {
            seed,
            nodes: self.nodes.unwrap_or(default.nodes),
            distance_ms: self.distance_ms,
            seconds: self.seconds,
            kinds: self.faults.clone().unwrap_or(default.kinds),
            max_concurrent: self.max_concurrent.unwrap_or(default.max_concurrent),
        }
    }

    /// The command-line arguments that reproduce `plan`.
    pub(super) fn to_args(&self, plan: &Plan) -> Vec<String> {
        let enabled = KINDS.iter().filter(|(_, kind)| plan.kinds.contains(kind));
        let names: Vec<&str> = enabled.map(|(name, _)| *name).collect();
        let faults = if plan.kinds.is_empty() { "none".to_owned() } else { names.join(",") };
        let mut options = vec![
            ("--nodes", plan.nodes.to_string()),
            ("--seconds", plan.seconds.to_string()),
            ("--seed", plan.seed.to_string()),
            ("--together", plan.max_concurrent.to_string()),
            ("--faults", faults),
        ];
        if self.distance_ms > 0 {
            options.push(("--distance", self.distance_ms.to_string()));
        }
        if let Some(binary) = &self.binary {
            options.push(("--binary", binary.display().to_string()));
        }
        if let Some(older) = &self.older {
            options.push(("--older", older.display().to_string()));
        }
        if let Some(planted) = &self.planted {
            options.push(("--planted", planted.clone()));
        }

        let mut args: Vec<String> =
            options.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect();
        if self.is_idle {
            args.push("--idle".to_owned());
        }
        args
    }
}

/// The parts of a plan that a seed chooses if they are not given.
struct Shape {
    nodes: usize,
    kinds: Vec<FaultKind>,
    max_concurrent: u64,
}

impl Shape {
    /// Half of the seeds mix all kinds of fault, up to three at a time. The others have one kind, one fault at a time.
    fn draw(seed: u64, available: &[FaultKind]) -> Self {
        let mut rng = Rng::new(seed, PLAN_SEQUENCE);
        let is_mixed = rng.chance(1, 2);
        let single_kind = if available.is_empty() { Vec::new() } else { vec![rng.pick(available)] };
        let nodes = rng.pick(&[3, 3, 5, 7]);
        if is_mixed {
            Self { nodes, kinds: available.to_vec(), max_concurrent: rng.between(1, 3) }
        } else {
            Self { nodes, kinds: single_kind, max_concurrent: 1 }
        }
    }
}

fn parse_number(text: &str, min: u64, max: u64) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| (min..=max).contains(number));
    number.ok_or_else(|| format!("expected a number from {min} to {max}, got `{text}`"))
}

fn parse_size(text: &str, min: u64, max: u64) -> Result<usize, String> {
    parse_number(text, min, max).map(|number| usize::try_from(number).unwrap_or(usize::MAX))
}

fn parse_range(text: &str) -> Result<(u64, u64), String> {
    let invalid = || format!("expected a seed range such as 1..100, got `{text}`");
    let (first, end) = text.split_once("..").ok_or_else(invalid)?;
    match (first.parse::<u64>(), end.parse::<u64>()) {
        (Ok(first), Ok(end)) if first < end => Ok((first, end)),
        _ => Err(invalid()),
    }
}

/// Parses a list such as `kill,pause`. `none` is the empty list.
fn parse_kinds(text: &str) -> Result<Vec<FaultKind>, String> {
    let parse_kind = |name: &str| {
        let known = KINDS.iter().find(|(known, _)| *known == name);
        let names = KINDS.map(|(name, _)| name).join(", ");
        known.map(|(_, kind)| *kind).ok_or_else(|| format!("unknown fault `{name}`; expected {names}"))
    };
    text.split(',').filter(|name| !["", "none"].contains(name)).map(parse_kind).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, String> {
        Options::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn generated_arguments_reproduce_the_plan() {
        let all = KINDS.map(|(_, kind)| kind);
        let options =
            read("--seeds 7..99 --seconds 90 --binary b/tollgate --planted X").expect("valid arguments");
        for seed in 7..99 {
            let plan = options.plan(seed, &all);
            let again = Options::parse(&options.to_args(&plan)).expect("generated arguments parse");
            assert_eq!(again.plan(seed, &all), plan);
            assert_eq!(
                (again.seeds, &again.binary, &again.planted),
                ((seed, seed + 1), &options.binary, &options.planted)
            );
        }
    }

    #[test]
    fn seeds_vary_the_faults_and_the_cluster_size() {
        let all = KINDS.map(|(_, kind)| kind);
        let options = read("--seeds 0..200").expect("valid arguments");
        let plans: Vec<Plan> = (0..200).map(|seed| options.plan(seed, &all)).collect();
        for kind in all {
            assert!(plans.iter().any(|plan| plan.kinds == [kind]), "{kind:?} alone");
        }
        assert!([3, 5, 7].iter().all(|nodes| plans.iter().any(|plan| plan.nodes == *nodes)));
        assert!(plans.iter().any(|plan| plan.kinds.len() == all.len() && plan.max_concurrent == 3));
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, named) in [
            ("--nodes 1", "from 2 to 12"),
            ("--seconds 5", "from 35"),
            ("--faults fire", "unknown fault `fire`"),
            ("--seeds 5..3", "got `5..3`"),
            ("--seed", "a value after --seed"),
            ("--speed 3", "unknown option `--speed`"),
        ] {
            let error = read(line).expect_err(line);
            assert!(error.contains(named), "{line}: {error}");
        }
    }
}
