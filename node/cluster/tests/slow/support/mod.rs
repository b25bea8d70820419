//! Test nodes with wallets, started as the program starts them.

use std::time::{Duration, Instant};

use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::run::{ClusterListener, Node, Settings};
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::wallet::NodeWallet;
use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::selector::BudgetSelector;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::Window;
use tollgate_ratelimit::{Command, Row, RowKey, Usage};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(40);

/// A node and its wallet.
pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) wallet: NodeWallet,
    directory: tempfile::TempDir,
}

/// Starts a cluster of `count` nodes.
pub(crate) async fn cluster(count: usize) -> Vec<Member> {
    let mut members = vec![Member::start(tempfile::tempdir().unwrap(), None).await];
    while members.len() < count {
        let member = Member::start(tempfile::tempdir().unwrap(), Some(&members[0].node)).await;
        members.push(member);
    }
    let wanted = if count < 3 { 1 } else { 3 };
    until("voters", || {
        let voters = members[0].node.metrics().membership_config.membership().voter_ids().count();
        (voters == wanted).then_some(())
    })
    .await;
    members
}

impl Member {
    pub(crate) async fn start(directory: tempfile::TempDir, seed: Option<&Node>) -> Self {
        let token: Option<JoinToken> = seed.map(|seed| seed.identity().token().unwrap().unwrap());
        let settings = Settings {
            data: directory.path().to_owned(),
            wrapping: tollgate_cluster::identity::wrapping::Wrapping::default(),
            listener: ClusterListener::bind("127.0.0.1:0".parse().unwrap(), None).unwrap(),
            join: seed.iter().map(|node| node.member().address.clone()).collect(),
            token,
            voters: None,
            join_timeout: Settings::JOIN_TIMEOUT,
            stays_learner: false,
            wants_no_group: false,
            keep_format: false,
            name: "a node".to_owned(),
            region: String::new(),
            zone: String::new(),
            admin: String::new(),
            version: "test".to_owned(),
        };
        let node = Node::start(settings).await.unwrap();
        let wallet = node.open_wallet(directory.path()).await.unwrap();
        Self { node, wallet, directory }
    }

    /// Waits until this node has applied all earlier writes.
    pub(crate) async fn caught_up(&self) {
        self.node.forward().catch_up(TIMEOUT).await.unwrap();
    }

    /// Stops the node without reporting to the leader, as a crash would.
    pub(crate) async fn crash(self) -> tempfile::TempDir {
        self.wallet.abandon().await;
        self.node.stop().await;
        self.directory
    }
}

pub(crate) async fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(Instant::now() < deadline, "not within {TIMEOUT:?}: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Creates a strict token budget.
pub(crate) async fn budget(member: &Member, name: &str, limit: Amount) {
    let budget = Budget {
        name: name.to_owned(),
        covers: BudgetSelector::default(),
        per: Vec::new(),
        unit: Unit::TotalTokens,
        limit,
        window: Window::Lifetime,
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    };
    let commands = vec![Command::SetBudget(Box::new(budget))];
    let proposal = Proposal::Quota { at: Timestamp(0), commands };
    let written = member.node.forward().write_idempotent(proposal, TIMEOUT).await.unwrap();
    let Applied::Quota(outcomes) = &written.applied else { panic!("{written:?}") };
    assert!(matches!(outcomes[..], [Outcome::BudgetSet { .. }]), "{outcomes:?}");
}

pub(crate) fn intent(consumer: &str) -> Intent {
    let usage = Usage { total: 100, ..Usage::default() };
    Intent { key: key(consumer).into(), usage, cost_nano_usd: 0, prices: 0 }
}

pub(crate) fn row(consumer: &str, total: u64) -> (RowKey, Row) {
    let usage = Usage { total, ..Usage::default() };
    (key(consumer), Row { requests: 1, usage, ..Row::default() })
}

fn key(consumer: &str) -> RowKey {
    RowKey { consumer: consumer.to_owned(), model: "m".to_owned(), backend: "b".to_owned(), hour: 480_000 }
}
