//! Parses the command line of `real`.

use std::path::PathBuf;

use super::schedule::{KINDS, Kind, LAST_CALM_MS, Plan};
use crate::sim::dice::Dice;

/// The usage text.
pub(super) const USAGE: &str =
    "real [--nodes N] [--seconds N] [--seed N | --seeds FIRST..LAST [--at-once N]] [--together N]
     [--faults partition,kill,pause,restart,clock,link,disk,torn,members,upgrade | none]
     [--distance MS] [--idle] [--binary PATH] [--older PATH] [--planted FAULT] [--out FOLDER]";

/// The command-line options. Values that are not given are drawn from each seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wish {
    pub(super) nodes: Option<usize>,
    pub(super) seconds: u64,
    /// The seed range, with an exclusive end.
    pub(super) seeds: (u64, u64),
    /// The number of runs in parallel.
    pub(super) at_once: usize,
    pub(super) together: Option<u64>,
    pub(super) faults: Option<Vec<Kind>>,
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

impl Wish {
    pub(super) fn read(words: &[String]) -> Result<Self, String> {
        let mut wish = Self {
            nodes: None,
            seconds: 60,
            seeds: (1, 2),
            at_once: 1,
            together: None,
            faults: None,
            distance_ms: 0,
            is_idle: false,
            binary: None,
            older: None,
            planted: None,
            out: None,
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("expected a value after {word}"));
            match word.as_str() {
                "--nodes" => wish.nodes = Some(size(value()?, 2, 12)?),
                // A shorter run has no time for a fault.
                "--seconds" => wish.seconds = number(value()?, LAST_CALM_MS / 1_000 + 10, 86_400)?,
                "--seed" => {
                    let seed = number(value()?, 0, u64::MAX - 1)?;
                    wish.seeds = (seed, seed + 1);
                }
                "--seeds" => wish.seeds = range(value()?)?,
                "--at-once" => wish.at_once = size(value()?, 1, 64)?,
                "--together" => wish.together = Some(number(value()?, 1, 5)?),
                "--faults" => wish.faults = Some(kinds(value()?)?),
                "--distance" => wish.distance_ms = number(value()?, 0, 300)?,
                "--idle" => (wish.is_idle, wish.faults) = (true, Some(Vec::new())),
                "--binary" => wish.binary = Some(value()?.into()),
                "--older" => wish.older = Some(value()?.into()),
                "--planted" => wish.planted = Some(value()?.clone()),
                "--out" => wish.out = Some(value()?.into()),
                other => return Err(format!("unknown option `{other}`")),
            }
        }
        Ok(wish)
    }

    /// The plan for a seed. `available` lists the fault kinds that this machine supports.
    pub(super) fn plan(&self, seed: u64, possible: &[Kind]) -> Plan {
        let mut dice = Dice::new(seed, u64::MAX);
        let is_mixed = dice.chance(1, 2);
        let alone = if possible.is_empty() { Vec::new() } else { vec![dice.pick(possible)] };
        let nodes = dice.pick(&[3, 3, 5, 7]);
        let together = if is_mixed { dice.between(1, 3) } else { 1 };
        // A single run uses all available kinds by default.
        let is_one = self.seeds.1 - self.seeds.0 == 1;
        let drawn = if is_mixed || is_one { possible.to_vec() } else { alone };
        Plan {
            seed,
            nodes: self.nodes.unwrap_or(if is_one { 3 } else { nodes }),
            seconds: self.seconds,
            kinds: self.faults.clone().unwrap_or(drawn),
            together: self.together.unwrap_or(if is_one { 1 } else { together }),
        }
    }

    /// The command-line arguments that reproduce `plan`.
    pub(super) fn options(&self, plan: &Plan) -> Vec<String> {
        let named = KINDS.iter().filter(|(_, kind)| plan.kinds.contains(kind)).map(|(name, _)| *name);
        let mut options = vec![
            ("--nodes", plan.nodes.to_string()),
            ("--seconds", plan.seconds.to_string()),
            ("--seed", plan.seed.to_string()),
            ("--together", plan.together.to_string()),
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

fn number(text: &str, least: u64, most: u64) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| (least..=most).contains(number));
    number.ok_or_else(|| format!("expected a number from {least} to {most}, got `{text}`"))
}

fn size(text: &str, least: u64, most: u64) -> Result<usize, String> {
    number(text, least, most).map(|number| usize::try_from(number).unwrap_or(usize::MAX))
}

fn range(text: &str) -> Result<(u64, u64), String> {
    let read = || {
        let (first, last) = text.split_once("..")?;
        Some((first.parse().ok()?, last.parse().ok()?))
    };
    read()
        .filter(|(first, last)| first < last)
        .ok_or_else(|| format!("expected a seed range such as 1..100, got `{text}`"))
}

fn kinds(text: &str) -> Result<Vec<Kind>, String> {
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

    fn read(line: &str) -> Result<Wish, String> {
        Wish::read(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn generated_arguments_reproduce_the_plan() {
        let all = KINDS.map(|(_, kind)| kind);
        let wish =
            read("--seeds 7..99 --seconds 90 --binary b/tollgate --planted X").expect("valid arguments");
        for seed in 7..99 {
            let plan = wish.plan(seed, &all);
            let again = Wish::read(&wish.options(&plan)).expect("generated arguments parse");
            assert_eq!(again.plan(seed, &all), plan);
            assert_eq!(
                (again.seeds, &again.binary, &again.planted),
                ((seed, seed + 1), &wish.binary, &wish.planted)
            );
        }
    }

    #[test]
    fn seeds_vary_the_faults_and_the_cluster_size() {
        let all = KINDS.map(|(_, kind)| kind);
        let wish = read("--seeds 0..200").expect("valid arguments");
        let plans: Vec<Plan> = (0..200).map(|seed| wish.plan(seed, &all)).collect();
        for kind in all {
            assert!(plans.iter().any(|plan| plan.kinds == [kind]), "{kind:?} alone");
        }
        assert!([3, 5, 7].iter().all(|nodes| plans.iter().any(|plan| plan.nodes == *nodes)));
        assert!(plans.iter().any(|plan| plan.kinds.len() == all.len() && plan.together == 3));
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
            let problem = read(line).expect_err(line);
            assert!(problem.contains(named), "{line}: {problem}");
        }
    }
}
