//! Coverage-guided fuzz targets for the parsers that read bytes from clients, providers, disks and clouds.
//!
//! A target is a check that panics if a parser breaks one of its rules. The first byte of an input is a *variant*,
//! which selects among the parser's settings, such as the endpoint and the provider. The rest is the parser's input.

mod bills;
#[path = "../../../api/tests/slow/hostile/corpus.rs"]
#[expect(clippy::unwrap_used, reason = "the file is test code")]
mod corpus;
mod event_streams;
#[path = "../../../api/tests/slow/hostile/exchanges.rs"]
#[expect(clippy::unwrap_used, reason = "the file is test code")]
mod exchanges;
mod forms;
mod journals;
mod json;
mod responses;
mod samples;
mod sse;

/// One parser, with valid inputs from which the fuzzer starts.
pub struct Target {
    /// The name that `run` takes.
    pub name: &'static str,
    samples: fn() -> Vec<Vec<u8>>,
    /// Panics if the parser misbehaves. Returns whether it accepted the input under this variant.
    check: fn(u8, &[u8]) -> bool,
}

/// Every target.
pub static TARGETS: [Target; 6] = [
    Target { name: "json", samples: json::samples, check: json::check },
    Target { name: "sse", samples: sse::samples, check: sse::check },
    Target { name: "event-streams", samples: event_streams::samples, check: event_streams::check },
    Target { name: "forms", samples: forms::samples, check: forms::check },
    Target { name: "journals", samples: journals::samples, check: journals::check },
    Target { name: "bills", samples: bills::samples, check: bills::check },
];

impl Target {
    /// Checks one input, and returns whether the parser accepted it.
    pub fn run(&self, input: &[u8]) -> bool {
        input.split_first().is_some_and(|(variant, rest)| (self.check)(*variant, rest))
    }

    /// The samples that the parser accepts, each after a variant that fits it.
    pub fn seeds(&self) -> Vec<Vec<u8>> {
        self.seeds_from((self.samples)())
    }

    fn seeds_from(&self, samples: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        // Each search continues where the last one ended, so that the seeds use many variants.
        let mut variants = (0..=u8::MAX).cycle();
        let seeds = samples.into_iter().filter_map(|sample| {
            let variant = variants.by_ref().take(256).find(|variant| (self.check)(*variant, &sample))?;
            Some([vec![variant], sample].concat())
        });
        seeds.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fuzzer whose seeds are all refused would test only the first error message.
    #[test]
    fn each_parser_accepts_most_of_its_samples() {
        for target in &TARGETS {
            // The search for a variant is slow in an unoptimized build, so a few dozen samples stand for all.
            let all = (target.samples)();
            let samples: Vec<Vec<u8>> = all.iter().step_by(all.len().div_ceil(30)).cloned().collect();
            let count = samples.len();
            let accepted = target.seeds_from(samples).len();
            assert!(accepted * 2 > count, "{} accepts {accepted} of {count}", target.name);
        }
    }

    #[test]
    fn inputs_that_once_broke_a_parser_pass() {
        for target in &TARGETS {
            for input in samples::files(&format!("regressions/{}", target.name)) {
                target.run(&input);
            }
        }
    }
}
