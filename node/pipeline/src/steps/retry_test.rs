//! What follows a failed attempt, for each cause and each set of alternatives.

use Cause::{
    Backend, ContextOverflow, Key, KeyInResponse, Request, Returned, Slow, Spilled, Throttled, Transient,
    Unfit,
};

use super::*;

const ALONE: Alternatives = Alternatives {
    current: 0,
    role: Role::Primary,
    avoided: None,
    may_add_load: true,
    max_retries: Some(3),
    has_policy: false,
    may_change_key: true,
    has_other_address: false,
    backend: None,
    larger_context: None,
};
const TWO: Alternatives = Alternatives { backend: Some(1), ..ALONE };
const LARGER: Alternatives = Alternatives { larger_context: Some(2), ..TWO };
const REPLICAS: Alternatives = Alternatives { has_other_address: true, ..TWO };
const LAST_RETRY: Alternatives = Alternatives { max_retries: Some(1), ..REPLICAS };
const BOUND: Alternatives = Alternatives { may_change_key: false, ..ALONE };
const POLICY: Alternatives = Alternatives { has_policy: true, ..ALONE };
const GONE: Alternatives = Alternatives { max_retries: None, ..LARGER };
const NO_RETRIES: Alternatives = Alternatives { max_retries: Some(0), ..LARGER };

#[test]
fn the_first_failure() {
    let cap = |tokens| Some(Remedy::SmallerCap(tokens));
    #[rustfmt::skip]
    let rows = [
        // cause          remedy                     alternatives next                    why
        (Request,         None,                      LARGER,     Next::End,              "no backend takes an invalid request"),
        (Request,         cap(8_192),                TWO,        Next::Cap(4_096),       "the cap was the gateway's"),
        (Request,         cap(1_000_000),            TWO,        Next::Cap(65_536),      "no model writes more"),
        (Request,         cap(1_024),                TWO,        Next::End,              "every model writes that much"),
        (Request,         Some(Remedy::FewerFields(Additions::NONE)), NO_RETRIES, Next::FewerFields,      "the gateway's own fields are no retry"),
        (Backend,         Some(Remedy::ChatApi),     TWO,        Next::ChatApi,          "another API comes before another backend"),
        (Transient,       Some(Remedy::Address),     TWO,        Next::Address,          "so does another address"),
        (Backend,         Some(Remedy::Address),     TWO,        Next::Backend(1),       "but not after a timeout"),
        (Key,             None,                      TWO,        Next::Key,              "and another key"),
        (Key,             None,                      BOUND,      Next::End,              "only this key has the objects"),
        (KeyInResponse,   None,                      TWO,        Next::Again,            "it needs a new reservation"),
        (Backend,         None,                      TWO,        Next::Backend(1),       "failover"),
        (Backend,         None,                      ALONE,      Next::End,              "a rate limit is not retried"),
        (Throttled,       None,                      ALONE,      Next::Again,            "unless the request can wait in a queue"),
        (Throttled,       None,                      TWO,        Next::Backend(1),       "another backend needs no wait"),
        (Spilled,         None,                      NO_RETRIES, Next::Backend(1),       "nothing was sent, so it is no retry"),
        (Transient,       None,                      TWO,        Next::Backend(1),       "failover comes first"),
        (Transient,       None,                      ALONE,      Next::AgainLater,       "the only backend gets a second try"),
        (Transient,       None,                      REPLICAS,   Next::AgainLater,       "another replica comes before a fallback"),
        (Slow,            None,                      REPLICAS,   Next::Again,            "it may be faster"),
        (Transient,       None,                      LAST_RETRY, Next::Backend(1),       "unless the fallback would lose its turn"),
        (Transient,       None,                      NO_RETRIES, Next::End,              "the policy forbids it"),
        (Transient,       None,                      GONE,       Next::End,              "nobody waits for the response"),
        (ContextOverflow, None,                      LARGER,     Next::LargerContext(2), "a larger model"),
        (ContextOverflow, None,                      NO_RETRIES, Next::LargerContext(2), "which is no retry"),
        (ContextOverflow, None,                      GONE,       Next::End,              "nobody waits for it"),
        (ContextOverflow, None,                      TWO,        Next::End,              "the other backend has the same model"),
    ];
    for (cause, remedy, alternatives, next, why) in rows {
        assert_eq!(Retries::default().next(cause, remedy, alternatives), next, "{why}");
    }
}

#[test]
fn a_failed_fallback_takes_nothing_from_the_primary() {
    type Row = (Cause, &'static [Cause], Alternatives, &'static [usize], &'static str);
    let no_budget = Alternatives { may_add_load: false, ..ALONE };
    let no_retry = Alternatives { max_retries: Some(0), ..POLICY };
    let one_retry = Alternatives { max_retries: Some(1), ..POLICY };
    #[rustfmt::skip]
    let rows: [Row; 14] = [
        // primary  fallbacks           settings   candidates tried
        (Transient, &[Transient],       ALONE,     &[0, 1, 0, 1],    "the primary keeps its retry, and both get one"),
        (Transient, &[Unfit],           ALONE,     &[0, 1, 0],       "also if the fallback cannot take the request"),
        (Transient, &[ContextOverflow], ALONE,     &[0, 1, 0],       "or has a smaller context window"),
        (Transient, &[Request; 2],      ALONE,     &[0, 1, 2, 0],    "a fallback's rejection is not final"),
        (Transient, &[Transient; 4],    ALONE,     &[0, 1, 2, 3, 0], "fallbacks cannot use up the retry"),
        (Transient, &[Transient],       no_budget, &[0, 1],          "the retry budget still applies"),
        (Transient, &[Transient],       POLICY,    &[0, 1, 0, 1],    "both share a policy's retries"),
        (Transient, &[Transient],       one_retry, &[0, 1],          "a policy's maximum holds"),
        (Transient, &[Unfit],           one_retry, &[0, 1, 0],       "but counts only what was sent"),
        (Backend,   &[Transient],       ALONE,     &[0, 1, 1],       "a rate limit is not retried"),
        (Throttled, &[Unfit],           ALONE,     &[0, 1, 0, 0, 0], "unless the request can queue"),
        (Spilled,   &[Backend],         ALONE,     &[0, 1, 0],       "the request waits after all"),
        (Spilled,   &[Unfit],           no_retry,  &[0, 1, 0],       "which is no retry"),
        (Slow,      &[Transient],       ALONE,     &[0, 1, 0, 1],    "the primary gets its full timeout"),
    ];
    for (primary, fallbacks, settings, expected, why) in rows {
        let mut retries = Retries::default();
        let mut tried = vec![0];
        while tried.len() < 10 {
            let current = tried[tried.len() - 1];
            let role = if current == 0 { Role::Primary } else { Role::Fallback };
            let backend = (1..=fallbacks.len()).find(|index| !tried.contains(index));
            let cause = match role {
                // These two causes need a backend that has not been tried.
                Role::Primary if matches!(primary, Spilled | Slow) && backend.is_none() => Backend,
                Role::Primary => primary,
                Role::Fallback => fallbacks[current - 1],
            };
            let next = retries.next(cause, None, Alternatives { current, role, backend, ..settings });
            if next == Next::End {
                break;
            }
            tried.push(next.candidate().unwrap_or(current));
        }
        assert_eq!(tried, expected, "{why}");
    }
}

#[test]
fn returns_to_a_failing_primary_leave_the_full_fallback_an_attempt() {
    for (max_retries, expected_returns) in [(0, 0), (1, 1), (3, 3)] {
        for (has_policy, failure) in [(false, Throttled), (true, Throttled), (true, Transient)] {
            let primary = Alternatives { max_retries: Some(max_retries), has_policy, ..ALONE };
            let fallback = Alternatives { current: 1, role: Role::Fallback, ..primary };
            let mut retries = Retries::default();
            assert_eq!(
                retries.next(Spilled, None, Alternatives { backend: Some(1), ..primary }),
                Next::Backend(1)
            );

            let mut returns = 0;
            while retries.origin(primary.max_retries) == Some(0) {
                returns += 1;
                assert_eq!(retries.next(Returned, None, fallback), Next::Back(0));
                assert_eq!(
                    retries.next(failure, None, primary),
                    Next::Back(1),
                    "{failure:?} under {primary:?}"
                );
            }
            // After an error, the primary is no longer short of capacity alone.
            let expected = if failure == Transient { expected_returns.min(1) } else { expected_returns };
            assert_eq!(returns, expected, "{failure:?} under {primary:?}");
        }
    }
}

#[test]
fn a_repeated_failure_ends() {
    #[rustfmt::skip]
    let rows = [
        // cause          remedy                     alternatives sends  why
        (Backend,         None,                      TWO,        4,     "three retries"),
        (Transient,       None,                      ALONE,      2,     "one retry at the same backend"),
        (Transient,       None,                      POLICY,     4,     "or as many as a policy asks for"),
        (KeyInResponse,   None,                      ALONE,      2,     "one retry with another key"),
        (Key,             None,                      ALONE,      8,     "eight keys"),
        (Key,             None,                      TWO,        32,    "eight keys at each of four backends"),
        (Request,         Some(Remedy::FewerFields(Additions::NONE)), TWO,        9,     "eight sets of fields"),
        (ContextOverflow, None,                      LARGER,     5,     "the fallbacks have retries of their own"),
    ];
    for (cause, remedy, alternatives, sends, why) in rows {
        let mut retries = Retries::default();
        let last = (1..100).find(|_| retries.next(cause, remedy, alternatives) == Next::End);
        assert_eq!(last, Some(sends), "{why}");
    }
}
