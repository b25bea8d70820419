//! Parses the command line of `real`.

use std::path::PathBuf;

use super::schedule::{FINAL_QUIET_MS, FaultKind, KINDS, Plan};
use crate::world::rng::Rng;

/// The usage text.
pub(super) const USAGE: &str =
    "real [--nodes N] [--seconds N] [--seed N | --seeds FIRST..END [--at-once N]] [--together N]
     [--faults partition,kill,pause,restart,clock,link,disk,slow,torn,members,upgrade,boot | none]
     [--distance MS] [--idle] [--binary PATH] [--older PATH] [--planted FAULT] [--out FOLDER]";

/// The command-line options. Values that are not given are drawn from each seed.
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
    /// The planted fault to enable. The binary must be built with `planted-faults`.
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
                // A shorter run has no time for a fault.
                "--seconds" => options.seconds = parse_number(value()?, FINAL_QUIET_MS / 1_000 + 10, 86_400)?,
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
    pub(super) fn plan(&self, seed: u64, available: &[FaultKind]) -> Plan {
        let mut rng = Rng::new(seed, u64::MAX);
        let is_mixed = rng.chance(1, 2);
        let single_kind = if available.is_empty() { Vec::new() } else { vec![rng.pick(available)] };
        let nodes = rng.pick(&[3, 3, 5, 7]);
        let max_concurrent = if is_mixed { rng.between(1, 3) } else { 1 };
        // A single run uses all available kinds by default.
        let is_single_run = self.seeds.1 - self.seeds.0 == 1;
        let drawn = if is_mixed || is_single_run { available.to_vec() } else { single_kind };
        Plan {
            seed,
            nodes: self.nodes.unwrap_or(if is_single_run { 3 } else { nodes }),
            distance_ms: self.distance_ms,
            seconds: self.seconds,
            kinds: self.faults.clone().unwrap_or(drawn),
            max_concurrent: self.max_concurrent.unwrap_or(if is_single_run { 1 } else { max_concurrent }),
        }
    }

    /// The command-line arguments that reproduce `plan`.
    pub(super) fn to_args(&self, plan: &Plan) -> Vec<String> {
        let named = KINDS.iter().filter(|(_, kind)| plan.kinds.contains(kind)).map(|(name, _)| *name);
        let mut options = vec![
            ("--nodes", plan.nodes.to_string()),
            ("--seconds", plan.seconds.to_string()),
            ("--seed", plan.seed.to_string()),
            ("--together", plan.max_concurrent.to_string()),
            ("--faults", named.chain(plan.kinds.is_empty().then_some("none")).collect::<Vec<_>>().join(",")),
        ];
        options.extend((self.distance_ms > 0).then(|| ("--distance", self.distance_ms.to_string())));
        let path = |path: &PathBuf| path.display().to_string();
        options.extend(self.binary.as_ref().map(|binary| ("--binary", path(binary))));
        options.extend(self.older.as_ref().map(|binary| ("--older", path(binary))));
        options.extend(self.planted.clone().map(|fault| ("--planted", fault)));
        options
            .into_iter()
            .flat_map(|(name, value)| [name.to_owned(), value])
            .chain(self.is_idle.then(|| "--idle".to_owned()))
            .collect()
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
    let read = || {
        let (first, last) = text.split_once("..")?;
        Some((first.parse().ok()?, last.parse().ok()?))
    };
    read()
        .filter(|(first, last)| first < last)
        .ok_or_else(|| format!("expected a seed range such as 1..100, got `{text}`"))
}

fn parse_kinds(text: &str) -> Result<Vec<FaultKind>, String> {
    let one = |name: &str| {
        let known = KINDS.iter().find(|(known, _)| *known == name);
        let names = KINDS.map(|(name, _)| name).join(", ");
        known.map(|(_, kind)| *kind).ok_or_else(|| format!("unknown fault `{name}`; expected {names}"))
    };
    text.split(',').filter(|name| !["", "none"].contains(name)).map(one).collect()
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
