//! Node and request commands: reserve, wait, extend and settle.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::journal::Record;
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{self, Portion, Refused, Terms, WaitResult, WalletReservation};

use crate::scenarios::node::{
    AdmittedRequest, Request, RequestPortion, Waiting, journal_portion, split_cost,
};
use crate::scenarios::words::{Args, duration};
use crate::scenarios::world::World;
use crate::scenarios::{texts, usage};

/// The default time that a request waits for a lease.
const WAIT_TIMEOUT_MS: u64 = 10_000;

impl World {
    pub(crate) fn node_does(&mut self, node: &str, verb: &str, mut words: Args) -> Result<(), String> {
        match verb {
            "reserve" => return self.reserve(node, words),
            "settle" => return self.settle(node, words),
            "extend" => return self.extend(node, words),
            "release" | "drop" => return self.release(node, words),
            "cancel" => return self.cancel(node, words),
            "jumps" => {
                let ms = duration(&words.next("a duration")?)?;
                self.node(node)?.ahead_ms += ms;
                return words.done();
            }
            "loses" | "disk" | "crashes" | "restarts" | "reopens" | "leaves" | "flushes" => {
                return self.node_lives(node, verb, words);
            }
            "sends" | "hears" | "syncs" | "ticks" | "drains" => words.done()?,
            _ => return Err(format!("unknown command {verb:?} of a node")),
        }
        match verb {
            "sends" => {
                if !self.send(node)? {
                    self.say(format!("{node} has nothing to say"));
                }
                Ok(())
            }
            "hears" => self.receive(node),
            "ticks" => self.tick_node(node),
            "drains" => {
                let now = self.clock(node)?;
                let woken = self.node(node)?.life()?.wallet.drain(now);
                self.wake(node, woken)
            }
            _ => self.sync(node),
        }
    }

    fn reserve(&mut self, node: &str, mut words: Args) -> Result<(), String> {
        let within_ms = words.named("within").map_or(Ok(WAIT_TIMEOUT_MS), |text| duration(&text))?;
        let mut portions = Vec::new();
        while !words.takes("as") {
            words.takes("+");
            let text = words.next("a bucket")?;
            let amount = words.number("how much")?;
            portions.push(self.request_portion(node, text, amount)?);
        }
        let name = words.next("the request's name")?;
        let first = portions.first().ok_or("expected a bucket")?;
        let who =
            first.bucket.key.0.split('/').next_back().filter(|who| !who.is_empty()).unwrap_or("somebody");
        let consumer = words.named("by").unwrap_or_else(|| who.to_owned());
        let model = words.named("model").unwrap_or_else(|| "gpt".to_owned());
        words.done()?;
        let key = RowKey { consumer, model, backend: "default/openai".to_owned(), hour: self.now.hour() };
        let request = Request { portions, key };
        let now = self.clock(node)?;
        let wallet = Arc::clone(&self.node(node)?.life()?.wallet);
        match wallet.reserve(&wallet_portions(&request), now) {
            Err(Refused { reason: wallet::RefusalReason::NeedsLease, .. }) => {}
            known @ (Ok(_) | Err(_)) => return self.admit(node, &name, request, known),
        }
        match wallet.enqueue(&wallet_portions(&request), now.plus(within_ms), now) {
            wallet::Enqueued::Ready(known) => self.admit(node, &name, request, known),
            wallet::Enqueued::Pending(ticket) => {
                self.node(node)?.life()?.waits.insert(ticket, Waiting { name: name.clone(), request });
                self.say(format!("{name} waits for a lease"));
                Ok(())
            }
        }
    }

    fn request_portion(
        &mut self,
        node: &str,
        text: String,
        amount: Amount,
    ) -> Result<RequestPortion, String> {
        let bucket = self.bucket(&text)?;
        let rule = self.rule(bucket.budget);
        let terms = Terms::of(rule);
        let local_bucket = self.node(node)?.life()?.wallet.local_bucket(&bucket, &terms);
        let local_bucket =
            local_bucket.map_err(|full| format!("{} local buckets are known already", full.max))?;
        Ok(RequestPortion { text, bucket, unit: terms.unit, local_bucket, amount })
    }

    /// Handles the result of a reservation. The request proceeds only after it is journaled.
    fn admit(
        &mut self,
        node: &str,
        name: &str,
        request: Request,
        result: Result<WalletReservation, Refused>,
    ) -> Result<(), String> {
        let got = match result {
            Ok(got) => got,
            Err(refused) => {
                let portion = &request.portions[refused.portion];
                let then = texts::then(self.rule(portion.bucket.budget).on_exhausted);
                let why = texts::refusal(refused.reason);
                let text = portion.text.clone();
                if self.node(node)?.life()?.holds.contains_key(name) {
                    self.say(format!("{name} gets no more of {text}: {why}"));
                } else {
                    self.say(format!("{name} is refused by {text}: {why} ({then})"));
                }
                return Ok(());
            }
        };
        let one = self.node(node)?;
        let session = one.life()?.session;
        if let Some(before) = one.life()?.holds.get_mut(name) {
            let was: Vec<_> = before.hold.reserved_portions().collect();
            before.hold.merge(got);
            let held = one.life()?.holds.remove(name).expect("it was just there");
            one.journal_extended(&held, &was)?;
            one.life()?.holds.insert(name.to_owned(), held);
        } else if let Err(why) = one.journal_reserved(&request, &got) {
            got.release();
            self.say(format!("{name} is refused: {why}"));
            return Ok(());
        } else {
            one.life()?.holds.insert(name.to_owned(), AdmittedRequest { request, hold: got, session });
        }
        self.say_held(node, name)
    }

    fn say_held(&mut self, node: &str, name: &str) -> Result<(), String> {
        let held = self.held(node, name)?;
        let lent = |at: usize| {
            held.hold
                .reserved_portions()
                .filter(|portion| portion.portion == at)
                .map(|portion| portion.allowance)
                .sum()
        };
        let portions = held.request.portions.iter().enumerate().map(|(at, portion)| {
            let amount = texts::amount(&portion.unit, i128::from(held.hold.amount(at)));
            match lent(at) {
                0 => format!("{amount} of {}", portion.text),
                lent => format!("{amount} of {} ({lent} without a lease)", portion.text),
            }
        });
        let portions: Vec<String> = portions.collect();
        self.say(format!("{name} holds {}", portions.join(", ")));
        Ok(())
    }

    fn held(&mut self, node: &str, name: &str) -> Result<&mut AdmittedRequest, String> {
        self.node(node)?
            .life()?
            .holds
            .get_mut(name)
            .ok_or_else(|| format!("no request {name} runs at {node}"))
    }

    fn take_held(&mut self, node: &str, name: &str) -> Result<AdmittedRequest, String> {
        self.held(node, name)?;
        Ok(self.node(node)?.life()?.holds.remove(name).expect("it was just there"))
    }

    fn extend(&mut self, node: &str, mut words: Args) -> Result<(), String> {
        let name = words.next("a request")?;
        let mut more = Vec::new();
        while !words.is_empty() {
            more.push(words.number("how much more")?);
        }
        words.done()?;
        let now = self.clock(node)?;
        let mut held = self.take_held(node, &name)?;
        more.resize(held.request.portions.len(), *more.last().ok_or("expected how much more")?);
        let before: Vec<_> = held.hold.reserved_portions().collect();
        let result = held.hold.extend(&more, now);
        let request = held.request.clone();
        let one = self.node(node)?;
        if result.is_ok() {
            one.journal_extended(&held, &before)?;
        }
        one.life()?.holds.insert(name.clone(), held);
        let refused = match result {
            Ok(()) => return self.say_held(node, &name),
            Err(refused) => refused,
        };
        let mut request = request;
        request.portions.iter_mut().zip(&more).for_each(|(portion, more)| portion.amount = *more);
        let wallet = Arc::clone(&self.node(node)?.life()?.wallet);
        if refused.reason.needs_lease()
            && let wallet::Enqueued::Pending(ticket) =
                wallet.enqueue(&wallet_portions(&request), now.plus(WAIT_TIMEOUT_MS), now)
        {
            self.node(node)?.life()?.waits.insert(ticket, Waiting { name: name.clone(), request });
            self.say(format!("{name} waits for more"));
            return Ok(());
        }
        let portion = &request.portions[refused.portion].text;
        self.say(format!("{name} gets no more of {portion}: {}", texts::refusal(refused.reason)));
        Ok(())
    }

    fn settle(&mut self, node: &str, mut words: Args) -> Result<(), String> {
        let name = words.next("a request")?;
        let now = self.clock(node)?;
        let mut held = self.take_held(node, &name)?;
        let (actual, row) = usage::actual(&mut words, &held.request)?;
        words.done()?;
        // Reserve as much of the excess cost as possible first, so that the journal records what paid for it.
        for (portion, actual) in actual.iter().enumerate() {
            hold_more(&mut held.hold, portion, *actual, now);
        }
        let pieces: Vec<_> = held.hold.reserved_portions().collect();
        let paid = split_cost(&pieces, &actual);
        let portions = pieces
            .iter()
            .zip(&paid)
            .map(|(piece, spent)| journal_portion(piece, &held.request, *spent))
            .collect();
        let record = Record::Settled { hold: held.hold.id(), portions: Cow::Owned(portions), key: None, row };
        let one = self.node(node)?;
        let is_ours = one.life()?.session == held.session;
        let noted = if is_ours { one.append(&record) } else { Ok(()) };
        for (at, portion) in held.request.portions.iter().enumerate() {
            let overrun: Amount = pieces
                .iter()
                .zip(&paid)
                .filter(|(piece, _)| piece.portion == at)
                .map(|(_, paid)| paid.overrun)
                .sum();
            let cost = texts::amount(&portion.unit, i128::from(actual[at]));
            let beyond = if overrun > 0 { format!(", {overrun} beyond the lease") } else { String::new() };
            self.say(format!("{name} did cost {cost} of {}{beyond}", portion.text));
        }
        let key = RowKey { hour: self.now.hour(), ..held.request.key.clone() };
        held.hold.settle(&actual, (key, row));
        if let Err(why) = noted {
            self.say(format!("{why}: after a restart {name} counts as unknown"));
        }
        Ok(())
    }

    fn release(&mut self, node: &str, mut words: Args) -> Result<(), String> {
        let name = words.next("a request")?;
        words.done()?;
        let held = self.take_held(node, &name)?;
        let one = self.node(node)?;
        one.append(&Record::Released { hold: held.hold.id() })?;
        held.hold.release();
        Ok(())
    }

    fn cancel(&mut self, node: &str, mut words: Args) -> Result<(), String> {
        let name = words.next("a request")?;
        words.done()?;
        let life = self.node(node)?.life()?;
        let ticket = life.waits.iter().find(|(_, waiting)| waiting.name == name).map(|(ticket, _)| *ticket);
        let ticket = ticket.ok_or_else(|| format!("no request {name} waits at {node}"))?;
        life.waits.remove(&ticket);
        life.wallet.cancel(ticket);
        Ok(())
    }

    pub(crate) fn tick_node(&mut self, node: &str) -> Result<(), String> {
        let now = self.clock(node)?;
        let woken = self.node(node)?.life()?.wallet.tick(now);
        self.wake(node, woken)
    }

    /// Handles requests whose wait has ended.
    pub(crate) fn wake(&mut self, node: &str, woken: Vec<WaitResult>) -> Result<(), String> {
        for WaitResult { ticket, result } in woken {
            if let Some(waiting) = self.node(node)?.life()?.waits.remove(&ticket) {
                self.admit(node, &waiting.name, waiting.request, result)?;
            }
        }
        Ok(())
    }
}

fn wallet_portions(request: &Request) -> Vec<Portion<'_>> {
    request
        .portions
        .iter()
        .map(|portion| Portion { local_bucket: &portion.local_bucket, amount: portion.amount })
        .collect()
}

/// Reserves as much as possible of the amount by which `actual` exceeds the reservation.
fn hold_more(hold: &mut WalletReservation, portion: usize, actual: Amount, now: NodeTime) {
    let mut lacking = actual.saturating_sub(hold.amount(portion));
    let mut step = lacking.next_power_of_two();
    while step > 0 && lacking > 0 {
        let mut more = vec![0; portion + 1];
        more[portion] = step.min(lacking);
        if hold.extend(&more, now).is_ok() {
            lacking -= more[portion];
        } else {
            step /= 2;
        }
    }
}
