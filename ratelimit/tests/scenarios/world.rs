//! The state of a scenario: time, quota states, nodes and messages in flight. It changes only through commands.

use std::collections::BTreeMap;

use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId, Key};
use tollgate_ratelimit::quota_state::command::{Command, LeaseId, SessionId};
use tollgate_ratelimit::quota_state::outcome::{NotificationReason, Outcome};
use tollgate_ratelimit::time::{NodeTime, Timestamp};
use tollgate_ratelimit::wire;

use crate::scenarios::node::Node;
use crate::scenarios::regions::Group;
use crate::scenarios::replica::Replica;
use crate::scenarios::texts;
use crate::scenarios::words::{Args, duration};

/// 2026-03-02 00:00, a Monday.
pub(crate) const START: Timestamp = Timestamp(1_772_409_600_000);

/// The state that a scenario acts on.
pub(crate) struct World {
    pub(crate) global: Replica,
    /// The regional groups, by region.
    pub(crate) groups: BTreeMap<String, Group>,
    /// The region whose quota state the running command addresses. `None` for the global one.
    pub(crate) addressed: Option<String>,
    pub(crate) spans_regions: bool,
    pub(crate) now: Timestamp,
    /// How far the leader's clock is behind.
    pub(crate) stamps_behind_ms: u64,
    pub(crate) quorum: bool,
    pub(crate) ids: BTreeMap<String, BudgetId>,
    /// The budget definitions that nodes last received.
    pub(crate) rules: BTreeMap<BudgetId, Budget>,
    pub(crate) nodes: BTreeMap<String, Node>,
    pub(crate) entries: u32,
    out: Vec<String>,
}

impl World {
    pub(crate) fn new() -> Self {
        Self {
            global: Replica::new(),
            groups: BTreeMap::new(),
            addressed: None,
            spans_regions: false,
            now: START,
            stamps_behind_ms: 0,
            quorum: true,
            ids: BTreeMap::new(),
            rules: BTreeMap::new(),
            nodes: BTreeMap::new(),
            entries: 0,
            out: Vec::new(),
        }
    }

    /// Runs one command and returns its output or an error.
    pub(crate) fn run(&mut self, line: &str) -> Result<Vec<String>, String> {
        self.out.clear();
        let mut words = Args::of(line);
        let first = words.next("a command")?;
        self.addressed = self.nodes.get(&first).and_then(|node| node.region.clone());
        if self.nodes.contains_key(&first) {
            let verb = words.next("what the node does")?;
            self.node_does(&first, &verb, words)?;
        } else if self.groups.contains_key(&first) {
            let verb = words.next("what the group does")?;
            self.group_does(&first, &verb, words)?;
        } else if first.starts_with(char::is_uppercase) {
            return Err(format!("no node {first}"));
        } else {
            self.happens(&first, words)?;
        }
        self.replicas()
            .try_for_each(|replica| replica.quota_state.check())
            .map_err(|violation| violation.0)?;
        Ok(std::mem::take(&mut self.out))
    }

    pub(crate) fn happens(&mut self, first: &str, mut words: Args) -> Result<(), String> {
        if let Some(ms) = first.strip_prefix('+') {
            self.now = self.now.plus(duration(ms)?);
            return words.done();
        }
        match first {
            "at" => {
                let mut text = words.next("a day or a time")?;
                while !words.is_empty() {
                    text = format!("{text} {}", words.next("a time")?);
                }
                self.go_to(&text)?;
                words.done()
            }
            "node" => {
                let name = words.next("a node's name")?;
                let ahead_ms = words.named("ahead").map_or(Ok(0), |text| duration(&text))?;
                words.done()?;
                self.start(&name, ahead_ms)
            }
            "tick" => {
                words.done()?;
                self.apply(&Command::Tick).map(|_| ())
            }
            "nudges" => {
                let are_lost = words.takes("lost");
                if !are_lost {
                    words.expect("delivered")?;
                }
                words.done()?;
                self.notify(are_lost);
                Ok(())
            }
            "cut" | "heal" => {
                let name = words.next("a node or a region")?;
                words.done()?;
                match self.groups.get_mut(&name) {
                    Some(group) => group.is_cut_off = first == "cut",
                    None => self.node(&name)?.is_cut_off = first == "cut",
                }
                Ok(())
            }
            "quorum" => {
                self.quorum = words.takes("back");
                if !self.quorum {
                    words.expect("lost")?;
                }
                words.done()
            }
            "leader" => {
                words.expect("changes")?;
                self.stamps_behind_ms = words.named("behind").map_or(Ok(0), |text| duration(&text))?;
                words.done()
            }
            "regions" => self.span_regions(words),
            "ledger" => self.quota_state_does(words),
            "lose" => self.lose(words),
            "again" => self.again(words),
            "show" => self.show(words),
            _ => self.operate(first, words),
        }
    }

    fn go_to(&mut self, text: &str) -> Result<(), String> {
        let today = texts::moment(Timestamp(self.now.0 / 86_400_000 * 86_400_000));
        let today = today.split(' ').next().unwrap_or_default().to_owned();
        let whole = match text.split_once(' ') {
            Some(_) => text.replace(' ', "T"),
            None if text.contains(':') => format!("{today}T{text}"),
            None => format!("{text}T00:00"),
        };
        let instant: jiff::Timestamp = format!("{whole}Z").parse().map_err(|_| {
            format!("expected a day such as 2026-03-28, a time such as 10:00, or both, not {text:?}")
        })?;
        let at = Timestamp(u64::try_from(instant.as_millisecond()).unwrap_or(0));
        if at < self.now {
            return Err(format!("time does not run backwards: it is {}", texts::moment(self.now)));
        }
        self.now = at;
        Ok(())
    }

    /// Applies a command after a round trip through its wire encoding.
    pub(crate) fn apply(&mut self, command: &Command) -> Result<Outcome, String> {
        let bytes = wire::encode_command(command).map_err(|error| error.to_string())?;
        let command = wire::decode_command(&bytes).map_err(|error| error.to_string())?;
        let stamp = Timestamp(self.now.0.saturating_sub(self.stamps_behind_ms));
        let applied = self.replica_mut().quota_state.apply(&command, stamp);
        self.replica_mut().log.push((command, stamp));
        for nudge in &applied.notifications {
            let node = self.session_name(nudge.session);
            let what = match nudge.reason {
                NotificationReason::Recalled => "give back what you can",
                NotificationReason::Changed => "ask again",
            };
            let lease = self.lease_name(nudge.lease);
            self.say(format!("nudge to {node}: {lease}: {what}"));
        }
        self.replica_mut().nudges.extend(applied.notifications);
        Ok(applied.outcome)
    }

    fn notify(&mut self, are_lost: bool) {
        for nudge in std::mem::take(&mut self.replica_mut().nudges) {
            let name = self.session_name(nudge.session);
            let now = self.now;
            let Some(node) = self.nodes.get_mut(&name).filter(|node| !are_lost && !node.is_cut_off) else {
                continue;
            };
            let at = node.clock(now);
            if let Some(life) = &node.life {
                life.wallet.notify(&nudge, at);
            }
        }
    }

    /// The final checks of every scenario.
    pub(crate) fn end(&self) -> Result<(), String> {
        self.replicas().try_for_each(Replica::check_bytes)
    }

    fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.groups.values().map(|group| &group.replica).chain([&self.global])
    }

    /// The quota state that the running command addresses.
    pub(crate) fn replica(&self) -> &Replica {
        self.addressed.as_ref().map_or(&self.global, |region| &self.groups[region].replica)
    }

    pub(crate) fn replica_mut(&mut self) -> &mut Replica {
        let group = self.addressed.as_ref().and_then(|region| self.groups.get_mut(region));
        group.map_or(&mut self.global, |group| &mut group.replica)
    }

    pub(crate) fn say(&mut self, line: impl Into<String>) {
        self.out.push(line.into());
    }

    pub(crate) fn say_all(&mut self, lines: Vec<String>) {
        self.out.extend(lines);
    }

    pub(crate) fn node(&mut self, name: &str) -> Result<&mut Node, String> {
        self.nodes.get_mut(name).ok_or_else(|| format!("no node {name}"))
    }

    pub(crate) fn clock(&mut self, name: &str) -> Result<NodeTime, String> {
        let now = self.now;
        Ok(self.node(name)?.clock(now))
    }

    pub(crate) fn session_name(&self, session: SessionId) -> String {
        self.replica()
            .session_names
            .get(&session)
            .cloned()
            .unwrap_or_else(|| format!("session {}", session.0))
    }

    pub(crate) fn lease_name(&self, lease: LeaseId) -> String {
        self.replica().lease_names.get(&lease).cloned().unwrap_or_else(|| format!("lease {}", lease.index))
    }

    /// `budget/key`, or the budget's name alone.
    pub(crate) fn bucket(&self, text: &str) -> Result<BucketName, String> {
        let (name, key) = text.split_once('/').unwrap_or((text, ""));
        let budget = *self.ids.get(name).ok_or_else(|| format!("no budget {name}"))?;
        Ok(BucketName { budget, key: Key(key.into()) })
    }

    pub(crate) fn rule(&self, id: BudgetId) -> &Budget {
        self.rules.get(&id).expect("budgets are named only after they were made")
    }

    pub(crate) fn bucket_text(&self, bucket: &BucketName) -> String {
        let name = self.rules.get(&bucket.budget).map_or("?", |rule| rule.name.as_str());
        if bucket.key.0.is_empty() { name.to_owned() } else { format!("{name}/{}", bucket.key.0) }
    }
}
