//! Acquires the reservation for one candidate, and waits if other requests have reserved the quota.
//!
//! ```text
//! budgets are ample ─▶ reserve the max cost
//!        │ no
//!        ▼
//! count the input ─▶ choose a length ─▶ reserve ─┬▶ grow with the response
//!                           ▲                    │ exhausted for this window
//!                           └─ a shorter length ─┘
//! ```

use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_ratelimit::budget::OnExhausted;
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{Refused, Why};

use super::decision::{Try, Way};
use super::estimate::{Stage, USUAL, Weight, account};
use super::held::Held;
use crate::quota::{self, Account, Left, Share};
use crate::request::gateway::Gateway;
use crate::request::refusal::Refusal;
use crate::request::refusal::budget_state::BudgetState;
use crate::request::refusal::unpaid::Unpaid;
use crate::request::route::Routed;

/// While waiting for other requests to release quota, the backoff is 1/N of the time waited so far. Jitter scales it to
/// 50-100%.
const PAUSE_PART: u32 = 8;
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// A request waits at least this long for the cluster to register a new budget.
const LEAST_KNOWN: Duration = Duration::from_secs(1);

/// A failed reservation: the refusal, and whether to try another candidate.
pub(super) struct No {
    pub(super) refusal: Refusal,
    pub(super) then: OnExhausted,
    /// The budget that refused.
    pub(super) by: Option<Share>,
}

impl From<Unpaid> for No {
    fn from(unpaid: Unpaid) -> Self {
        Refusal::from(unpaid).into()
    }
}

impl From<Refusal> for No {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, then: OnExhausted::Refuse, by: None }
    }
}

impl No {
    /// Records an exhausted budget for the budget warnings.
    pub(super) fn note(&self, gateway: &Gateway) {
        if let (Refusal::Unpaid(Unpaid::Exhausted(_)), Some(share)) = (&self.refusal, &self.by) {
            gateway.history.exhausted.note(share.allotment.name());
        }
    }

    /// Whether other requests have reserved the missing quota, so that waiting may help.
    pub(super) fn may_pass(&self) -> bool {
        matches!(self.refusal, Refusal::Unpaid(Unpaid::HeldByOthers { .. }))
    }

    /// Turns an exhausted budget into a temporary refusal that suggests a retry after `wait`.
    fn for_now(self, wait: Duration) -> Self {
        if let Refusal::Unpaid(Unpaid::Exhausted(state)) = self.refusal {
            return Self { refusal: Unpaid::HeldByOthers { state, wait }.into(), ..self };
        }
        self
    }

    fn is_unsure(&self) -> bool {
        matches!(self.refusal, Refusal::Unpaid(Unpaid::NoQuorum { .. }))
    }
}

/// Whether another candidate could serve the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Others {
    Left,
    None,
}

/// Reserves the request's cost at one candidate.
pub(super) async fn hold(routed: Routed<'_>, candidate: usize, others: Others) -> Result<Held, No> {
    let gateway = routed.gateway;
    let wait = gateway.admission_wait();
    let known_by = Instant::now() + wait.max(LEAST_KNOWN);
    let weight = loop {
        match Weight::new(routed, candidate) {
            // The budget is new, and the cluster will register it shortly.
            Err(Refusal::Unpaid(Unpaid::NoQuorum { budget: Some(_), .. })) if Instant::now() < known_by => {
                tokio::time::sleep(FIRST_PAUSE).await;
            }
            weight => break weight?,
        }
    };
    let mut asking = Asking { routed, candidate, weight };
    let mut deadline = Instant::now() + wait;
    let mut held_by_others = None;
    if let Some(&whole) = asking.weight.decide(Stage::UpperBound).first() {
        let refused = match asking.reserve(whole, deadline).await? {
            Ok(held) => return Ok(held),
            Err(no) => no,
        };
        if !asking.weight.is_estimated() {
            return asking.wait(refused, others).await;
        }
        held_by_others = Some(refused).filter(No::may_pass);
    }
    let looking = Instant::now();
    asking.weight.look_closer().await?;
    deadline += looking.elapsed(); // Counting tokens is not part of the wait.
    match asking.try_all(others, deadline).await? {
        Ok(held) => Ok(held),
        // If the second attempt only timed out, the first refusal is more informative.
        Err(no) => asking.wait(held_by_others.filter(|_| no.is_unsure()).unwrap_or(no), others).await,
    }
}

/// Whether `share` also covers the request at `candidate`.
pub(super) fn is_paid_by(share: &Share, routed: Routed<'_>, candidate: usize) -> bool {
    let account = account(routed, candidate);
    account
        .is_ok_and(|account| account.shares.iter().any(|one| one.allotment.name() == share.allotment.name()))
}

/// A reservation in progress for one candidate.
struct Asking<'a> {
    routed: Routed<'a>,
    candidate: usize,
    weight: Weight<'a>,
}

impl Asking<'_> {
    /// Tries each reservation size in turn. The inner error means that none is available now, and the outer error is
    /// final.
    async fn try_all(&mut self, others: Others, deadline: Instant) -> Result<Result<Held, No>, No> {
        self.weight.weigh();
        let tries = self.weight.decide(Stage::Counted);
        let mut refused: Option<No> = None;
        for (at, one) in tries.iter().enumerate() {
            let now = Instant::now();
            // A capped request can use a smaller size, so keep half of the time for trying that.
            let is_last = at + 1 == tries.len() || one.way != Way::Capped;
            let until = if is_last { deadline } else { now + deadline.saturating_duration_since(now) / 2 };
            let no = match self.reserve(*one, until).await? {
                Ok(held) => return Ok(Ok(held)),
                Err(no) => no,
            };
            let goes_on = no.then == OnExhausted::NextPriority && others == Others::Left;
            // A timeout is less informative than an earlier refusal.
            if refused.is_none() || !no.is_unsure() {
                refused = Some(no);
            }
            let may_pass = refused.as_ref().is_some_and(No::may_pass);
            if goes_on || (may_pass && one.way != Way::Capped) {
                break;
            }
        }
        let nothing = || No::from(Refusal::NoBackend { route: self.routed.plan.rule.route.to_string() });
        let refused = refused.unwrap_or_else(nothing);
        Ok(Err(if self.is_guess(&refused) { refused.for_now(self.usual_time()) } else { refused }))
    }

    /// Whether a refusal is based on default response lengths, while in-flight requests will soon provide real ones.
    fn is_guess(&self, no: &No) -> bool {
        let is_final = matches!(no.refusal, Refusal::Unpaid(Unpaid::Exhausted(_)));
        let is_unknown = self.weight.is_capped() && self.weight.account.habits.length(USUAL[1]).is_none();
        is_final && is_unknown && no.by.as_ref().is_some_and(|share| share.allotment.is_held())
    }

    /// Retries until other requests release enough quota or the wait times out.
    async fn wait(&mut self, mut refused: No, others: Others) -> Result<Held, No> {
        let limits = &self.routed.gateway.limits;
        let patient = limits.patient.try_acquire();
        let most = if patient.is_ok() { limits.held_wait } else { self.routed.gateway.admission_wait() };
        let began = Instant::now();
        loop {
            let waited = began.elapsed();
            let goes_on = refused.then == OnExhausted::NextPriority && others == Others::Left;
            if waited >= most || goes_on || !refused.may_pass() {
                return Err(refused);
            }
            // The ledger has just reported contention, so waiting requests do not each query it again. They find
            // released quota on this node.
            let pause = (waited / PAUSE_PART).clamp(FIRST_PAUSE, LONGEST_PAUSE);
            tokio::time::sleep(
                pause.mul_f64(0.5 + rand::random::<f64>() / 2.0).min(most.saturating_sub(waited)),
            )
            .await;
            match self.try_all(others, Instant::now() + self.routed.gateway.admission_wait()).await? {
                Ok(held) => return Ok(held),
                // A timeout is less informative than the earlier refusal.
                Err(no) if no.is_unsure() => {}
                Err(no) => refused = no,
            }
        }
    }

    /// Reserves the cost of a response of `size`, and waits for it until `until`. After the inner error, a smaller size
    /// may still succeed.
    async fn reserve(&mut self, one: Try, mut until: Instant) -> Result<Result<Held, No>, No> {
        let mut looked_up = false;
        loop {
            let (amounts, most) = (self.weight.amounts(one.length)?, self.weight.most(one.length));
            let Account { shares, key, .. } = &*self.weight.account;
            let intent = Intent {
                key: Arc::clone(key),
                usage: most,
                cost_nano_usd: self.weight.bill().most_cost(&most).unwrap_or(0),
                prices: self.weight.bill().prices(),
            };
            let patience = until.saturating_duration_since(Instant::now());
            let asked = (shares.allotments(), &amounts[..]);
            let Refused { part, why } = match shares.wallet().reserve(asked, &intent, patience).await {
                Ok(reservation) => return Ok(Ok(self.weight.held(reservation, one))),
                Err(refused) => refused,
            };
            if matches!(why, Why::NotKept { .. }) && !looked_up {
                // The budget was recreated with a new ID.
                quota::forget(&shares[part].budget);
                self.weight.account = account(self.routed, self.candidate)?;
                looked_up = true;
            } else if !looked_up && !shares.wallet().is(&self.routed.gateway.member.wallet.current()) {
                // The node has switched to another ledger.
                self.weight.account = account(self.routed, self.candidate)?;
                (looked_up, until) = (true, Instant::now() + self.routed.gateway.admission_wait());
            } else if self.has_alternative(part) {
                self.weight.account = Arc::new(self.weight.account.without(part));
            } else {
                return self.refusal(Refused { part, why }, amounts.get(part).copied().unwrap_or_default());
            }
        }
    }

    /// Whether another budget in the same group of alternatives can pay instead of the one that refused.
    fn has_alternative(&self, part: usize) -> bool {
        let group = |share: &Share| share.budget.alternatives;
        let Some(of) = self.weight.account.shares.get(part).and_then(group) else { return false };
        self.weight.account.shares.iter().filter(|share| group(share) == Some(of)).count() > 1
    }

    fn refusal(&self, Refused { part, why }: Refused, amount: Amount) -> Result<Result<Held, No>, No> {
        let Some(share @ Share { budget, .. }) = self.weight.account.shares.get(part) else {
            return Err(
                Unpaid::NoQuorum { budget: None, reason: "this node cannot write to its journal" }.into()
            );
        };
        let then = budget.budget.on_exhausted;
        let left = quota::left_now(&self.routed.gateway.member, share);
        let state = |until_ms: Option<u64>| {
            let until_ms = until_ms.or(left.until_ms);
            Box::new(BudgetState::new(budget, amount, Left { until_ms, ..left }))
        };
        let named = || Some(budget.resource.clone());
        let unsure = |reason| No::from(Unpaid::NoQuorum { budget: named(), reason });
        let no = |unpaid: Unpaid| Ok(Err(No { refusal: unpaid.into(), then, by: Some(share.clone()) }));
        match why {
            Why::Exhausted { until_ms, .. } => no(Unpaid::Exhausted(state(Some(until_ms)))),
            Why::Dry => Ok(Err(unsure("this node did not get a lease in time"))),
            Why::Held { .. } => no(Unpaid::HeldByOthers { state: state(None), wait: self.usual_time() }),
            Why::TooLarge { .. } => no(Unpaid::OverBudget(state(None))),
            Why::Unreachable => Ok(Err(unsure("the cluster did not respond in time"))),
            Why::NotKept { .. } => Err(unsure("the cluster has no bucket for this budget")),
            Why::Draining => Err(unsure("this node is draining")),
            Why::Crowded { .. } => Err(unsure("too many requests are waiting for this budget")),
        }
    }

    /// The typical duration of a response from this model.
    fn usual_time(&self) -> Duration {
        self.weight.account.habits.model.time()
    }
}
