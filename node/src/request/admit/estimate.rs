//! Estimates the max cost of a request at one candidate. The body size gives a cheap upper bound on the input. The
//! tokens are counted only if that bound is too high for a budget.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tollgate_api::bound::{self, Bound};
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::{self, Target};
use tollgate_api::limits;
use tollgate_api::searches::Searches;
use tollgate_cluster::wallet::Reservation;
use tollgate_crds::{KeptBudget, Price, RequestFacts};
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::answer::meanwhile;
use tollgate_runtime::clock;
use tollgate_upstream::Streams;

use super::bill::{self, Bill, NoAmount};
use super::decision::{
    self, Amounts, Balance, Budgets, Demand, History, Limited, Tries, Try, Way, most_there,
};
use super::grow::Growing;
use super::held::Held;
use crate::quota::{self, Account, NoAllotment, Share};
use crate::request::accept::{Accepted, Kind};
use crate::request::gateway::Gateway;
use crate::request::meter;
use crate::request::refusal::Refusal;
use crate::request::refusal::unpaid::Unpaid;
use crate::request::route::{Plan, Routed};
use crate::request::translate::{self, Manner};

/// Larger bodies are tokenized on a blocking thread, so that other requests are not delayed.
const SHORT_BODY: usize = 16 * 1024;
static HAS_COUNTED: AtomicBool = AtomicBool::new(false);
/// The assumed number of provider tokens per 1,000 tokens counted here, until the provider has reported a count. The
/// newest Claude models produce up to 50% more tokens than OpenAI's for the same text.
const UNSEEN_COUNT: u64 = 1_500;
/// The p90 and the median, in thousandths: the quantiles of response length that size a reservation.
pub(super) const USUAL: [u64; 2] = [900, 500];

/// The assumed number of searches per response, until a request that allows searching has completed.
const UNSEEN_SEARCHES: u64 = 1;
/// The assumed input tokens per search. OpenAI bills this fixed amount for models where it does not count them.
/// <https://developers.openai.com/api/docs/pricing>
const FOUND_TOKENS: u64 = 8_000;

/// Looks up the budgets and the price that currently apply to the request at `candidate`.
pub(super) fn account(routed: Routed<'_>, candidate: usize) -> Result<Arc<Account>, Refusal> {
    let Routed { gateway, plan, accepted } = routed;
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
            NoAllotment::NotKept { budget } => Unpaid::NoQuorum {
                budget: Some(budget),
                reason: "the budget is not registered in the cluster yet",
            },
            NoAllotment::Unread { budget } => Unpaid::Unread { budget },
            NoAllotment::Full { .. } => {
                Unpaid::NoQuorum { budget: None, reason: "this node has reached its bucket limit" }
            }
        })
    })
}

/// The input tokens that search results add to the request.
fn found(searches: Searches) -> u64 {
    searches.web.saturating_add(searches.files).saturating_mul(FOUND_TOKENS)
}

/// How well the size of the input is known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Bounded by the size of the body, which is cheap.
    UpperBound,
    /// Counted with a tokenizer, where that is possible.
    Counted,
}

/// The most that a request can cost at one backend.
pub(super) struct Weight<'a> {
    gateway: &'a Gateway,
    plan: &'a Plan,
    accepted: &'a Accepted,
    candidate: usize,
    model: Cow<'a, str>,
    pub(super) account: Arc<Account>,
    pub(super) bound: Bound,
    /// The upper bound on input tokens, before counting.
    most_input: u64,
    /// Input tokens that the request references and the provider stores, such as files or an earlier response.
    elsewhere: u64,
    /// The max number of searches that the request allows.
    searches: Searches,
    /// Whether the input may contain audio or images that are priced separately.
    has_media: bool,
    /// The max length of one response, in tokens.
    pub(super) longest: u64,
    /// The input tokens, as counted by the local tokenizer.
    counted: Option<u64>,
}

impl<'a> Weight<'a> {
    pub(super) fn new(routed: Routed<'a>, candidate: usize) -> Result<Self, Refusal> {
        let Routed { gateway, plan, accepted } = routed;
        let account = account(routed, candidate)?;
        let bound = match accepted.kind {
            // An upload is always inspected, because a file's size does not indicate its token count.
            Kind::Model(endpoint) if !account.shares.is_empty() || accepted.peek.form.is_some() => {
                bound::bound_peeked(endpoint, &accepted.peek, &accepted.body)
            }
            Kind::Model(_) => Bound::of_input(u64::try_from(accepted.body.len()).unwrap_or(u64::MAX)),
            Kind::Http | Kind::Mcp => Bound::of_input(0),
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

    /// The model name that is sent to the upstream.
    fn model(&self) -> &str {
        &self.model
    }

    /// The size of a previous response's conversation is known if this node served it. The size of a referenced file is
    /// never known. Returns `u64::MAX` for an unknown size.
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

    /// The endpoint of a model call that produces output tokens.
    fn generating_endpoint(&self) -> Option<Endpoint> {
        match self.accepted.kind {
            Kind::Model(endpoint) => endpoint.has_output().then_some(endpoint),
            Kind::Http | Kind::Mcp => None,
        }
    }

    fn longest_answer(&self) -> u64 {
        let Some(endpoint) = self.generating_endpoint() else { return 0 };
        let peek = &self.accepted.peek;
        if !self.is_capped() {
            let usual = || self.account.habits.length(USUAL[0]).unwrap_or(0);
            return peek.output_cap.unwrap_or_else(usual);
        }
        match exchange::own_cap(endpoint, peek, &self.target()) {
            Some(own) => own.min(limits::most_written(self.model())),
            None => limits::longest_answer(endpoint, self.model()),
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

    /// Whether an enforced budget counts usage, not just requests.
    fn is_weighed(&self) -> bool {
        self.enforced().any(bill::is_weighed)
    }

    /// Whether an enforced budget limits the length of the response.
    pub(super) fn is_capped(&self) -> bool {
        self.generating_endpoint().is_some() && self.enforced().any(bill::counts_output)
    }

    /// Whether counting the input tokens could lower the estimate.
    pub(super) fn is_estimated(&self) -> bool {
        self.is_weighed() && self.counted.is_none()
    }

    /// Counts the input tokens, which are far fewer than the input bytes.
    pub(super) async fn look_closer(&mut self) -> Result<(), Refusal> {
        let Kind::Model(endpoint) = self.accepted.kind else { return Ok(()) };
        if !self.is_weighed() || self.accepted.peek.form.is_some() {
            return Ok(());
        }
        let (body, model) = (self.accepted.body.clone(), self.model());
        // The first count loads the vocabularies, so it also runs on a blocking thread.
        let counted = if body.len() <= SHORT_BODY && HAS_COUNTED.load(Ordering::Relaxed) {
            bound::count(endpoint, &body, model)
        } else {
            let model = model.to_owned();
            let counting = tokio::task::spawn_blocking(move || bound::count(endpoint, &body, &model));
            let reason = "counting the input tokens failed";
            counting.await.map_err(|_| Unpaid::NoQuorum { budget: None, reason })?
        };
        HAS_COUNTED.store(true, Ordering::Relaxed);
        self.counted = Some(counted.input);
        Ok(())
    }

    /// Recomputes the input bound from the token count. Usage that the provider reported for other requests may have
    /// changed the ratio between its tokens and ours.
    pub(super) fn weigh(&mut self) {
        if let Some(counted) = self.counted {
            let unseen = if bound::is_exact(self.model()) { 1_000 } else { UNSEEN_COUNT };
            let tokens = self.account.habits.model.recount(counted, unseen);
            self.bound.searches = self.usual_searches();
            let not_here = self.elsewhere.saturating_add(found(self.bound.searches));
            self.bound.input = self.most_input.min(tokens.saturating_add(not_here));
        }
    }

    /// The p90 number of searches per response. Agents always allow searching but rarely use it.
    fn usual_searches(&self) -> Searches {
        let usual = self.account.habits.searches(USUAL[0]).unwrap_or(UNSEEN_SEARCHES);
        Searches { web: self.searches.web.min(usual), files: self.searches.files.min(usual) }
    }

    /// Returns the reservation sizes to try, in order, by collecting the inputs of [`decision::decide`].
    pub(super) fn decide(&self, stage: Stage) -> Tries {
        let (member, shares) = (&self.gateway.member, &self.account.shares);
        let demand = Demand {
            longest: self.longest,
            is_streamed: self.accepted.peek.stream,
            limits: match (self.is_weighed(), self.is_capped()) {
                (false, _) => Limited::Requests,
                (true, false) => Limited::Input,
                (true, true) => Limited::Output,
            },
            history: (stage == Stage::Counted).then(|| self.history()),
        };
        let balance = |index: usize, balance| {
            let share = &shares[index];
            bill::is_enforced(&share.budget).then(|| match balance {
                Balance::Leased => share.allotment.avail(member.wallet.now()),
                Balance::Spare => quota::spare(member, share),
                Balance::Remaining => quota::left_now(member, share).amount,
            })
        };
        let budgets = Budgets {
            // If the cost cannot be computed, the request is refused later, when it is reserved.
            cost: &|length| self.amounts(length).unwrap_or_default(),
            balance: &balance,
            counts_usage: &|index| bill::is_weighed(&shares[index].budget),
        };
        decision::decide(&demand, &budgets)
    }

    fn history(&self) -> History {
        let Account { habits, shares, .. } = &*self.account;
        let [p90, median] = USUAL.map(|thousandths| habits.length(thousandths));
        History {
            usual: [p90, habits.length_alike(self.accepted.body.len()).or(median)],
            // Some chunks are longer than the average one.
            ahead: meanwhile(habits.model.pace(), habits.model.piece() + 1),
            can_be_ended: self.can_be_ended(),
            is_alone: !shares.iter().any(|share| share.allotment.is_held() || share.allotment.wanted() > 0),
        }
    }

    /// Whether the upstream will stream its response, even if the client did not request a stream.
    fn can_be_ended(&self) -> bool {
        let peek = &self.accepted.peek;
        !peek.background && (peek.stream || self.is_gathered())
    }

    fn is_gathered(&self) -> bool {
        let upstream = self.plan.config.upstream(&self.plan.rule.candidates[self.candidate]);
        self.generating_endpoint().is_some_and(|endpoint| exchange::can_be_gathered(endpoint, &self.target()))
            && upstream.is_some_and(|upstream| upstream.learned.streams() == Streams::Yes)
    }

    pub(super) fn most(&self, length: u64) -> Usage {
        bill::at_most(self.bound, length.saturating_mul(self.bound.answers))
    }

    pub(super) fn amounts(&self, length: u64) -> Result<Amounts, Refusal> {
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
                tracing::warn!(%budget, %reason, "failed to evaluate a budget's cost expression");
                Unpaid::Uncountable { budget }.into()
            }
        }
    }

    /// The index of the budget with the smallest balance relative to the cost of a max-length response.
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

    /// Until a model's output rate is known, it might send its whole response at once, too fast to be stopped. So its
    /// output is capped at what the reservation and the remaining balance cover together.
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

    /// Combines a granted reservation with the state that enforces it.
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
