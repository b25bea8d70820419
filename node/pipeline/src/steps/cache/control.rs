//! Reads a request's `Cache-Control` (RFC 9111, section 5.2.1).

use std::time::Duration;

use http::{HeaderMap, header};

/// A larger number of seconds is read as this one (RFC 9111, section 1.2.2).
const MAX_SECONDS: u64 = 1 << 31;

/// The directives that apply. `max-stale` does not, because expired entries are deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CacheControl {
    pub(crate) no_cache: bool,
    pub(crate) no_store: bool,
    pub(crate) only_if_cached: bool,
    pub(crate) max_age: Option<Duration>,
    pub(crate) min_fresh: Duration,
}

impl CacheControl {
    /// Of repeated directives, the strictest applies. An invalid number asks for a fresh response.
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let mut control = Self::default();
        for value in headers.get_all(header::CACHE_CONTROL) {
            let text = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
            // Only a comma separates directives, but people also type a semicolon.
            for directive in text.split([',', ';']) {
                let (name, argument) = directive.split_once('=').unwrap_or((directive, ""));
                control.apply(name.trim(), argument.trim().trim_matches('"'));
            }
        }
        control
    }

    fn apply(&mut self, name: &str, argument: &str) {
        match (name, seconds(argument)) {
            ("no-cache", _) | ("max-age" | "min-fresh", None) => self.no_cache = true,
            ("no-store", _) => self.no_store = true,
            ("only-if-cached", _) => self.only_if_cached = true,
            ("max-age", Some(age)) => self.max_age = Some(self.max_age.map_or(age, |other| other.min(age))),
            ("min-fresh", Some(time)) => self.min_fresh = self.min_fresh.max(time),
            _ => {}
        }
    }
}

fn seconds(text: &str) -> Option<Duration> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| Duration::from_secs(text.parse().unwrap_or(MAX_SECONDS).min(MAX_SECONDS)))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use rand::rngs::StdRng;
    use rand::seq::{IndexedRandom as _, SliceRandom as _};
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    fn read(lines: &[&[u8]]) -> CacheControl {
        let values = lines.iter().map(|line| (header::CACHE_CONTROL, HeaderValue::from_bytes(line).unwrap()));
        CacheControl::of(&values.collect())
    }

    #[test]
    fn an_unreadable_age_asks_for_a_fresh_response() {
        for line in ["max-age", "max-age=", "max-age=-1", "max-age=1.5", "max-age=5s", "min-fresh=soon"] {
            assert!(read(&[line.as_bytes()]).no_cache, "{line}");
        }
        assert_eq!(
            read(&[b"max-age=99999999999999999999999"]).max_age,
            Some(Duration::from_secs(MAX_SECONDS))
        );
    }

    #[test]
    fn order_case_spaces_and_unknown_directives_change_nothing() {
        for seed in 0..2_000 {
            let mut random = StdRng::seed_from_u64(seed);
            let age = random.random_range(0..1_000);
            let want = CacheControl {
                no_cache: random.random(),
                no_store: random.random(),
                only_if_cached: random.random(),
                max_age: Some(Duration::from_secs(age)),
                min_fresh: Duration::from_secs(7),
            };
            let flags = [
                (want.no_cache, "no-cache"),
                (want.no_store, "no-store"),
                (want.only_if_cached, "only-if-cached"),
            ];
            let mut directives = vec![format!("max-age={age}"), format!("max-age=\"{}\"", age + 1)];
            directives.extend(["min-fresh=7", "max-stale", "", "no-storé", "x=no-cache"].map(str::to_owned));
            directives.extend(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, name)| (*name).to_owned()));
            directives.shuffle(&mut random);

            let mut text = String::new();
            for directive in directives {
                text += &if random.random() { directive.to_ascii_uppercase() } else { directive };
                text += [",", " , ", ",\t", "; ", "\n"].choose(&mut random).unwrap();
            }
            let lines: Vec<_> = text.lines().map(str::as_bytes).collect();
            assert_eq!(read(&lines), want, "seed {seed}: {text}");
        }
    }
}
