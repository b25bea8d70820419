//! What a request can take of budgets at one candidate: by the cheap bound of its bytes first, and by a count of its tokens where
//! that is too much.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use smallvec::{SmallVec, smallvec};
use tollgate_api::bound::{self, Bound};
use tollgate_api::exchange::{self, Target};
use tollgate_api::limits;
use tollgate_api::searches::Searches;
use tollgate_cluster::wallet::Reservation;
use tollgate_crds::{KeptBudget, Price, RequestFacts};
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::answer::{Course, is_plenty, meanwhile};
use tollgate_ratelimit::unit::Amount;
use tollgate_runtime::clock;
use tollgate_upstream::Streams;

use super::bill::{self, Bill, NoAmount};
use super::decision::{Choice, Try, Way, most_there};
use super::grow::Growing;
use super::held::Held;
use crate::quota::{self, Account, NoAllotment, Share};
use crate::request::accept::Accepted;
use crate::request::gateway::Gateway;
use crate::request::meter;
use crate::request::refusal::Refusal;
use crate::request::refusal::unpaid::Unpaid;
use crate::request::route::Plan;
use crate::request::translate::{self, Manner};

/// More budgets than most requests have; past it, memory is allocated.
const FEW: usize = 8;
/// Longer bodies are counted where no other request waits for it.
const SHORT_BODY: usize = 16 * 1024;
static HAS_COUNTED: AtomicBool = AtomicBool::new(false);
/// Tokens of a provider's for a thousand that were counted here, before any of its counts was seen: Claude's newest make up to
/// half as many more of a text than OpenAI's do.
const UNSEEN_COUNT: u64 = 1_500;
/// Answers by which lengths are chosen: nine of ten are shorter, and half of them.
pub(super) const USUAL: [u64; 2] = [900, 500];

/// Searches for an answer, before any was seen that might have needed some.
const UNSEEN_SEARCHES: u64 = 1;
/// Tokens of what is found by one: what OpenAI bills for each where it does not count them.
/// <https://developers.openai.com/api/docs/pricing>
const FOUND_TOKENS: u64 = 8_000;

/// What pays for the request at a candidate, now.
pub(super) fn account(
    gateway: &Gateway,
    plan: &Plan,
    accepted: &Accepted,
    candidate: usize,
) -> Result<Arc<Account>, Refusal> {
    let facts = RequestFacts {
        consumer: plan.caller.consumer.known(),
        api_key: plan.caller.api_key.as_deref(),
        model: &accepted.peek.model,
        rule: &plan.rule,
        candidate: &plan.rule.candidates[candidate],
        headers: &accepted.headers,
        method: &accepted.method,
        path: accepted.uri.path(),
        source: Some(accepted.source),
    };
    let hour = clock::unix_hour(clock::unix_ms());
    let region = gateway.history.is_detailed().then_some(&*gateway.member.node.member().region);
    quota::account(&gateway.member, &plan.config, &facts, quota::Booking { hour, region }).map_err(|why| {
        Refusal::Unpaid(match why {
            NoAllotment::KeyTooLong { budget } => Unpaid::KeyTooLong { budget },
            NoAllotment::NotKept { budget } => {
                Unpaid::NoQuorum { budget: Some(budget), reason: "the cluster does not keep it yet" }
            }
            NoAllotment::Unread { budget } => Unpaid::Unread { budget },
            NoAllotment::Full { .. } => {
                Unpaid::NoQuorum { budget: None, reason: "this node knows as many buckets as it may" }
            }
        })
    })
}

/// Input tokens of what is found, which the request does not have.
fn found(searches: Searches) -> u64 {
    searches.web.saturating_add(searches.files).saturating_mul(FOUND_TOKENS)
}

/// See the file's purpose.
pub(super) struct Weight<'a> {
    gateway: &'a Gateway,
    plan: &'a Plan,
    accepted: &'a Accepted,
    candidate: usize,
    model: Cow<'a, str>,
    pub(super) account: Arc<Account>,
    pub(super) bound: Bound,
    /// Input tokens that it can't have more of, before they were counted.
    most_input: u64,
    /// What the provider keeps of the input, and the request only names.
    elsewhere: u64,
    /// What the provider may search for.
    searches: Searches,
    /// Whether any of the input may be sound or images, where these have prices of their own.
    has_media: bool,
    /// The longest that one answer can be.
    pub(super) longest: u64,
    /// Tokens of the input as they were counted here.
    counted: Option<u64>,
}

impl<'a> Weight<'a> {
    pub(super) fn new(
        gateway: &'a Gateway,
        plan: &'a Plan,
        accepted: &'a Accepted,
        candidate: usize,
    ) -> Result<Self, Refusal> {
        let account = account(gateway, plan, accepted, candidate)?;
        // The bytes of files say nothing of tokens.
        let bound = if !account.shares.is_empty() || accepted.peek.form.is_some() {
            bound::bound_peeked(accepted.endpoint, &accepted.peek, &accepted.body)
        } else {
            let bytes = u64::try_from(accepted.body.len()).unwrap_or(u64::MAX);
            Bound::of_input(bytes)
        };
        let mut weight = Self {
            gateway,
            plan,
            accepted,
            candidate,
            model: plan.rule.candidates[candidate].model(&accepted.peek.model),
            account,
            bound,
            most_input: 0,
            elsewhere: 0,
            searches: Searches::default(),
            has_media: false,
            longest: 0,
            counted: None,
        };
        weight.searches = bound.searches.billed_by(weight.model());
        weight.bound.searches = weight.searches;
        if weight.is_weighed() {
            let has_prices = |price: &Arc<Price>| price.prices.rates.modalities.has_input();
            weight.has_media = weight.account.price.as_ref().is_some_and(has_prices)
                && (bound.refers || bound.continues || bound::may_have_media(&accepted.body));
            let context = limits::context(weight.model());
            weight.elsewhere = weight.kept_elsewhere().min(context);
            let not_here = weight.elsewhere.saturating_add(found(weight.searches));
            weight.bound.input = bound.input.saturating_add(not_here).min(context);
        }
        weight.most_input = weight.bound.input;
        weight.longest = weight.longest_answer();
        Ok(weight)
    }

    /// As the upstream calls it.
    fn model(&self) -> &str {
        &self.model
    }

    /// Of an earlier answer it is known how long its conversation was, if this node saw it; of files nobody knows.
    fn kept_elsewhere(&self) -> u64 {
        let previous = || bound::previous_response(&self.accepted.body);
        let known = || self.account.habits.conversation(&previous()?);
        match (self.bound.refers, self.bound.continues) {
            (true, _) => u64::MAX,
            (false, true) => known().unwrap_or(u64::MAX),
            (false, false) => 0,
        }
    }

    fn target(&self) -> Target<'_> {
        let candidate = &self.plan.rule.candidates[self.candidate];
        translate::target(candidate, self.model(), Manner::default())
    }

    fn longest_answer(&self) -> u64 {
        let Accepted { endpoint, peek, .. } = self.accepted;
        if !endpoint.has_output() {
            return 0;
        }
        if !self.is_capped() {
            let usual = || self.account.habits.length(USUAL[0]).unwrap_or(0);
            return peek.output_cap.unwrap_or_else(usual);
        }
        match exchange::own_cap(*endpoint, peek, &self.target()) {
            Some(own) => own.min(limits::most_written(self.model())),
            None => limits::longest_answer(*endpoint, self.model()),
        }
    }

    pub(super) fn bill(&self) -> Bill<'_> {
        let priced = (self.candidate, self.account.price.as_ref());
        let bill = Bill::new(&self.plan.rule, &self.accepted.peek.model, priced).under(self.plan.terms);
        bill.holding(meter::searches(self.bound.searches), self.has_media)
    }

    fn enforced(&self) -> impl Iterator<Item = &KeptBudget> {
        self.account.shares.iter().map(|share| &*share.budget).filter(|budget| bill::is_enforced(budget))
    }

    /// Whether a budget that says no counts more than requests.
    fn is_weighed(&self) -> bool {
        self.enforced().any(bill::is_weighed)
    }

    /// Whether a budget makes the answer's length matter.
    pub(super) fn is_capped(&self) -> bool {
        self.accepted.endpoint.has_output() && self.enforced().any(bill::counts_output)
    }

    /// Whether a closer look may show that it takes less.
    pub(super) fn is_estimated(&self) -> bool {
        self.is_weighed() && self.counted.is_none()
    }

    /// All that it can take, where budgets have plenty of it or ask for nothing that has to be estimated.
    pub(super) fn whole(&self) -> Result<Option<Try>, Refusal> {
        let whole = Try { length: self.longest, way: Way::Whole };
        if !self.is_weighed() {
            return Ok(Some(whole));
        }
        let amounts = self.amounts(self.longest)?;
        let flows = self.accepted.peek.stream || !self.is_capped();
        let course = if flows { Course::Flowing } else { Course::AtOnce };
        let member = &self.gateway.member;
        let now = member.wallet.now();
        let mut shares = self.account.shares.iter().zip(amounts);
        let has_plenty = shares.all(|(share, amount)| {
            !bill::is_enforced(&share.budget)
                || !bill::is_weighed(&share.budget)
                || is_plenty(amount, share.allotment.avail(now), course)
                || is_plenty(amount, quota::spare(member, share), course)
        });
        Ok(has_plenty.then_some(whole))
    }

    /// Counts the input's tokens: far fewer than its bytes.
    pub(super) async fn look_closer(&mut self) -> Result<(), Refusal> {
        if !self.is_weighed() || self.accepted.peek.form.is_some() {
            return Ok(());
        }
        let (endpoint, body, model) = (self.accepted.endpoint, self.accepted.body.clone(), self.model());
        // Nor does any wait for the first count, which unpacks the vocabularies.
        let counted = if body.len() <= SHORT_BODY && HAS_COUNTED.load(Ordering::Relaxed) {
            bound::count(endpoint, &body, model)
        } else {
            let model = model.to_owned();
            let counting = tokio::task::spawn_blocking(move || bound::count(endpoint, &body, &model));
            let reason = "the request could not be counted";
            counting.await.map_err(|_| Unpaid::NoQuorum { budget: None, reason })?
        };
        HAS_COUNTED.store(true, Ordering::Relaxed);
        self.counted = Some(counted.input);
        Ok(())
    }

    /// What the input comes to by what is known now: the provider's own counts of other requests may have come since.
    pub(super) fn weigh(&mut self) {
        if let Some(counted) = self.counted {
            let unseen = if bound::is_exact(self.model()) { 1_000 } else { UNSEEN_COUNT };
            let tokens = self.account.habits.model.recount(counted, unseen);
            self.bound.searches = self.usual_searches();
            let not_here = self.elsewhere.saturating_add(found(self.bound.searches));
            self.bound.input = self.most_input.min(tokens.saturating_add(not_here));
        }
    }

    /// What nine of ten such answers are searched for: agents always allow it, and seldom need it.
    fn usual_searches(&self) -> Searches {
        let usual = self.account.habits.searches(USUAL[0]).unwrap_or(UNSEEN_SEARCHES);
        Searches { web: self.searches.web.min(usual), files: self.searches.files.min(usual) }
    }

    /// The lengths to ask for, falling.
    pub(super) fn tries(&self) -> SmallVec<[Try; 3]> {
        if !self.is_capped() {
            return smallvec![Try { length: self.longest, way: Way::Whole }];
        }
        let habits = &self.account.habits;
        let member = &self.gateway.member;
        let inputs = self.amounts(0).unwrap_or_default();
        // The input is paid for in any case: what is left after it is shared.
        let fits = |length: u64, share: u64| {
            let amounts = self.amounts(length).unwrap_or_default();
            let mut shares = self.account.shares.iter().zip(inputs.iter().zip(amounts));
            shares.all(|(one, (input, amount))| {
                let left = quota::spare(member, one).saturating_sub(*input);
                !bill::is_enforced(&one.budget) || amount.saturating_sub(*input) <= left / share
            })
        };
        let is_there = |length: u64| {
            let amounts = self.amounts(length).unwrap_or_default();
            let mut shares = self.account.shares.iter().zip(amounts);
            shares.all(|(one, amount)| {
                !bill::is_enforced(&one.budget) || amount <= quota::left_now(member, one).amount
            })
        };
        let alike = habits.length_alike(self.accepted.body.len());
        let [most, half] = USUAL.map(|thousandths| habits.length(thousandths));
        let choice = Choice {
            longest: self.longest,
            usual: [most, alike.or(half)],
            // One piece or the other is longer than they are usually.
            ahead: meanwhile(habits.model.pace(), habits.model.piece() + 1),
            fits: &fits,
            is_there: &is_there,
            is_alone: !self
                .account
                .shares
                .iter()
                .any(|share| share.allotment.is_held() || share.allotment.wanted() > 0),
        };
        if self.can_be_ended() { choice.growing() } else { choice.capped() }
    }

    /// Whether the upstream's answer comes in pieces, whatever the client wants.
    fn can_be_ended(&self) -> bool {
        let peek = &self.accepted.peek;
        !peek.background && (peek.stream || self.is_gathered())
    }

    fn is_gathered(&self) -> bool {
        let upstream = self.plan.config.upstream(&self.plan.rule.candidates[self.candidate]);
        exchange::can_be_gathered(self.accepted.endpoint, &self.target())
            && upstream.is_some_and(|upstream| upstream.learned.streams() == Streams::Yes)
    }

    pub(super) fn most(&self, length: u64) -> Usage {
        bill::at_most(self.bound, length.saturating_mul(self.bound.answers))
    }

    pub(super) fn amounts(&self, length: u64) -> Result<SmallVec<[Amount; FEW]>, Refusal> {
        let (bill, most) = (self.bill(), self.most(length));
        let amount = |share: &Share| {
            bill.bound(&share.budget, &most).map_err(|why| self.uncounted(&share.budget, why))
        };
        self.account.shares.iter().map(amount).collect()
    }

    fn uncounted(&self, budget: &KeptBudget, why: NoAmount) -> Refusal {
        let budget = budget.resource.clone();
        match why {
            NoAmount::NoPrice => {
                let backend = self.bill().candidate.backend.name.to_string();
                Unpaid::NoPrice { budget, model: self.model().to_owned(), backend }.into()
            }
            NoAmount::Fails(reason) => {
                tracing::warn!(%budget, %reason, "a budget's expression failed");
                Unpaid::Uncountable { budget }.into()
            }
        }
    }

    /// The budget that has the least of what the longest answer would take.
    fn scarcest(&self) -> Option<usize> {
        let amounts = self.amounts(self.longest).ok()?;
        let parts = self.account.shares.iter().zip(amounts).enumerate();
        let known = parts.filter(|(_, (share, _))| bill::is_enforced(&share.budget)).map(
            |(part, (share, amount))| {
                let left = quota::left_now(&self.gateway.member, share).amount;
                (part, u128::from(amount), u128::from(left))
            },
        );
        known.max_by_key(|(_, amount, left)| amount * 1_000 / (left + 1)).map(|(part, ..)| part)
    }

    /// A model may write all that it writes at once, and nobody could end that: as long as this is not known, it is told what
    /// there is beside what is held.
    fn cap_unseen(&self, held: u64) -> Option<u64> {
        if self.account.habits.model.has_pace() {
            return None;
        }
        let before = self.amounts(held).ok()?;
        let is_there = |length: u64| {
            let amounts = self.amounts(length).unwrap_or_default();
            let mut shares = self.account.shares.iter().zip(before.iter().zip(amounts));
            shares.all(|(share, (before, amount))| {
                let more = amount.saturating_sub(*before);
                !bill::is_enforced(&share.budget)
                    || more <= quota::left_now(&self.gateway.member, share).amount
            })
        };
        (!is_there(self.longest)).then(|| most_there(held..=self.longest, is_there))
    }

    /// The request is admitted with this.
    pub(super) fn held(&self, reservation: Reservation, Try { length, way }: Try) -> Held {
        let (account, bound) = (Arc::clone(&self.account), self.bound);
        let cap = match way {
            Way::Capped => Some(length),
            Way::Growing => self.cap_unseen(length),
            Way::Whole => None,
        };
        let longest = cap.unwrap_or(self.longest);
        let [held, longest] = [length, longest].map(|one| one.saturating_mul(bound.answers));
        let member = &self.gateway.member;
        let growing = match way {
            Way::Growing => {
                let mut growing = Growing::new(member, (held, longest), (&account.habits, self.model()));
                growing.short_of = cap.and_then(|_| self.scarcest());
                Some(growing)
            }
            Way::Capped | Way::Whole if self.is_capped() => {
                let mut told = Growing::told(member, held, &account.habits);
                told.short_of = (way == Way::Capped).then(|| self.scarcest()).flatten();
                Some(told)
            }
            Way::Capped | Way::Whole => None,
        };
        Held {
            reservation,
            account,
            bound,
            length: held,
            cap,
            growing,
            counted: self.counted.filter(|_| self.elsewhere == 0),
            may_search: self.searches != Searches::default(),
        }
    }
}
