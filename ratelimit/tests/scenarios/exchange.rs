//! Delivers batches and responses: all at once, step by step, lost or duplicated.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_ratelimit::journal::Record;
use tollgate_ratelimit::quota_state::command::{Batch, Command, Target};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, BatchVerdict, ItemResponse, Outcome};

use crate::scenarios::replica::{restored, written};
use crate::scenarios::words::Args;
use crate::scenarios::world::World;

/// The maximum number of batches in one exchange. More indicate a loop.
const MAX_ROUNDS: usize = 8;

impl World {
    /// Exchanges all of the node's pending batches.
    pub(crate) fn sync(&mut self, node: &str) -> Result<(), String> {
        self.tick_node(node)?;
        for _ in 0..MAX_ROUNDS {
            if !self.send(node)? {
                return Ok(());
            }
            self.take(node)?;
            if self.node(node)?.wire.answer.is_none() {
                return Ok(());
            }
            self.receive(node)?;
        }
        Err("the node and the ledger go round in a circle".to_owned())
    }

    /// Sends the node's next batch. Returns whether there was one.
    pub(crate) fn send(&mut self, node: &str) -> Result<bool, String> {
        let now = self.clock(node)?;
        let one = self.node(node)?;
        let Some(batch) = one.life()?.wallet.poll(now) else { return Ok(false) };
        let is_new = !one.wire.sent.contains(&(batch.session, batch.sequence));
        if is_new {
            if let Err(why) = one.journal_sent(&batch) {
                self.say(format!("{why}: {node} says nothing"));
                return Ok(false);
            }
            one.wire.sent.insert((batch.session, batch.sequence));
        }
        let again = if is_new { "" } else { " (again)" };
        let text = self.batch_text(&batch);
        self.say(format!("{node} > {}{again}: {text}", batch.sequence));
        self.node(node)?.wire.batch = Some(batch);
        Ok(true)
    }

    pub(crate) fn quota_state_does(&mut self, mut words: Args) -> Result<(), String> {
        if words.takes("takes") {
            let node = words.next("a node")?;
            words.done()?;
            return self.take(&node);
        }
        words.expect("restarts")?;
        words.done()?;
        let bytes = written(&self.replica().quota_state)?;
        self.replica_mut().quota_state = restored(&bytes)?;
        let same = written(&self.replica().quota_state)? == bytes;
        self.say(if same { "same bytes" } else { "OTHER BYTES" });
        Ok(())
    }

    /// Delivers the node's batch to the quota state, if it is reachable.
    fn take(&mut self, node: &str) -> Result<(), String> {
        let quorum = self.quorum;
        let one = self.node(node)?;
        let batch = one.wire.batch.take().ok_or_else(|| format!("{node} has sent nothing"))?;
        if one.is_cut_off || !quorum {
            self.say(format!("... {} does not get there", batch.sequence));
            return Ok(());
        }
        let answer = self.apply_batch(&batch)?;
        let wire = &mut self.node(node)?.wire;
        wire.taken.push(batch);
        wire.answer = Some(answer);
        Ok(())
    }

    /// Applies one batch to the quota state.
    pub(crate) fn apply_batch(&mut self, batch: &Batch) -> Result<BatchResponse, String> {
        let outcome = self.apply(&Command::Batches(vec![batch.clone()]))?;
        let Outcome::Answers(mut answers) = outcome else { return Err(format!("no answer: {outcome:?}")) };
        let answer = answers.pop().ok_or("no answer")?;
        for (item, said) in batch.items.iter().zip(&answer.items) {
            if let ItemResponse::Lease(state) = said {
                let name = self.target_text(&item.target);
                self.replica_mut()
                    .lease_names
                    .insert(state.lease, name.trim_start_matches("next ").to_owned());
            }
        }
        let text = self.response_text(batch, &answer);
        self.say(format!("{} < {}: {text}", self.session_name(batch.session), answer.sequence));
        Ok(answer)
    }

    /// Delivers the pending response to the node.
    pub(crate) fn receive(&mut self, node: &str) -> Result<(), String> {
        let now = self.clock(node)?;
        let one = self.node(node)?;
        let answer = one.wire.answer.take().ok_or_else(|| format!("no answer to {node} is on its way"))?;
        if one.is_cut_off {
            self.say(format!("... the answer to {node} does not get there"));
            return Ok(());
        }
        let batch = one.wire.taken.iter().rev().find(|batch| batch.sequence == answer.sequence).cloned();
        if answer.verdict == BatchVerdict::Applied
            && let Some(batch) = batch
        {
            self.journal_response(node, &batch, &answer)?;
        }
        let wallet = Arc::clone(&self.node(node)?.life()?.wallet);
        let woken = wallet.handle(&answer, now);
        if wallet.session_is_lost() {
            self.say(format!("{node} has no session any more"));
        }
        self.wake(node, woken)
    }

    fn journal_response(&mut self, node: &str, batch: &Batch, answer: &BatchResponse) -> Result<(), String> {
        let one = self.node(node)?;
        one.append(&Record::Reported { sequence: answer.sequence })?;
        for (item, said) in batch.items.iter().zip(&answer.items) {
            match (&item.target, said) {
                (Target::Current(bucket), ItemResponse::Lease(state)) => {
                    one.append(&Record::Leased { bucket: Cow::Borrowed(bucket), lease: state.lease })?;
                }
                (Target::Lease(lease), ItemResponse::Closed) => {
                    one.append(&Record::Ended { lease: *lease })?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn lose(&mut self, mut words: Args) -> Result<(), String> {
        let what = words.next("batch or answer")?;
        let node = words.next("a node")?;
        words.done()?;
        let wire = &mut self.node(&node)?.wire;
        let was_there = match what.as_str() {
            "batch" => wire.batch.take().is_some(),
            "answer" => wire.answer.take().is_some(),
            _ => return Err(format!("expected batch or answer, not {what:?}")),
        };
        if was_there { Ok(()) } else { Err(format!("no {what} of {node} is on its way")) }
    }

    /// Redelivers a batch that the quota state has already applied.
    pub(crate) fn again(&mut self, mut words: Args) -> Result<(), String> {
        let node = words.next("a node")?;
        let wire = &self.node(&node)?.wire;
        let batch = if words.is_empty() {
            wire.taken.last().cloned()
        } else {
            let sequence = words.number("a batch's number")?;
            self.node(&node)?.wire.taken.iter().find(|batch| batch.sequence == sequence).cloned()
        };
        words.done()?;
        let batch = batch.ok_or_else(|| format!("the ledger has taken no such batch of {node}"))?;
        let answer = self.apply_batch(&batch)?;
        self.node(&node)?.wire.answer = Some(answer);
        Ok(())
    }
}
