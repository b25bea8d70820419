//! How a node follows the global state: which budgets it enforces, which accounts it keeps open, and which of them
//! pays. An account is a node's wallet and journal for one log, which is either the global log or a regional group's.

use tollgate_ratelimit::budget::{BucketName, Key};

use super::World;
use super::account::{Account, AccountState};
use super::budgets::BudgetTerms;
use super::config::Version;
use super::fault::Downtime;
use super::homes::Homes;
use super::log::{GLOBAL, LogId};
use super::node::Life;

/// The interval at which a node reads its replica of the global state.
const SYNC_MS: u64 = 250;
/// An account whose quota state has not responded for this long pays for no new requests.
const FAILOVER_MS: u64 = 2_000;

/// What a node knows of the cluster, as of its last contact with the global leader.
#[derive(Debug, Default)]
pub(super) struct ClusterView {
    /// The budgets that requests reserve from.
    pub(super) budgets: Vec<BudgetTerms>,
    /// The open group of the node's region.
    group: Option<LogId>,
    /// Whether a budget is too small to divide among groups, so that the global quota state pays.
    bypasses_groups: bool,
    /// The log that pays for new requests, unless they bypass the groups.
    pub(super) preferred: LogId,
    pub(super) homes: Homes,
    next_sync_ms: u64,
}

impl ClusterView {
    /// Resets the fields that a real node loses in a restart. The others come from its replica, which is on disk.
    pub(super) fn restart(&mut self) {
        self.preferred = GLOBAL;
        self.homes = Homes::default();
        self.next_sync_ms = 0;
    }
}

impl World {
    /// Does a node's periodic work.
    pub(super) fn periodic_poll(&mut self, node: usize) {
        if !self.nodes[node].is_up() {
            return;
        }
        if self.now_ms >= self.nodes[node].view.next_sync_ms {
            self.nodes[node].view.next_sync_ms = self.now_ms + SYNC_MS;
            self.sync(node);
        }

        self.poll_capacity(node);
        self.report_capacity_if_due(node);
        for position in 0..self.nodes[node].accounts.len() {
            self.poll_account(self.nodes[node].accounts[position]);
        }
        self.choose_preferred_log(node);
    }

    /// Updates the node's view if it can reach the global leader. Then opens and closes accounts to match the view, and
    /// begins or finishes a graceful stop if one is due.
    fn sync(&mut self, node: usize) {
        self.update_homes(node);
        if self.reaches_global(node) {
            let budgets = self.budget_terms();
            let bypasses_groups = budgets.iter().any(|budget| {
                let name = BucketName { budget: budget.id, key: Key::default() };
                let has_exact_leases = self.config.version == Version::Current;
                let region = self.nodes[node].region.to_string();
                self.is_home(node) || self.global().bypasses_groups(&name, &region, has_exact_leases)
            });
            let group = self.open_group(self.nodes[node].region);

            // A node that was removed for its absence joins again by itself.
            self.nodes[node].is_absent = false;
            let view = &mut self.nodes[node].view;
            view.budgets = budgets;
            view.bypasses_groups = bypasses_groups;
            view.group = group;
        }

        self.update_accounts(node);
        for account in self.open_accounts(node) {
            self.configure_shares(account);
        }
        if self.is_shutting_down {
            self.stop(node, Downtime::Indefinite);
        }
        self.finish_stop_if_due(node);
    }

    /// Enables shares and exact leases in an account's wallet, if the run uses them. The wallet needs the cluster time
    /// and the number of nodes for that. An *exact* lease holds only what requests are waiting for, and is used for
    /// limits that are too small to divide among nodes.
    pub(super) fn configure_shares(&self, account: usize) {
        let Some(serving) = self.accounts[account].serving() else { return };
        if self.config.uses_shares {
            let node = self.accounts[account].node;
            serving.wallet.use_shares(Some(self.cluster_time(node)), self.clock(node));
        }
        if self.config.version == Version::Current && self.accounts[account].log == GLOBAL {
            serving.wallet.use_exact_leases();
        }
        serving.wallet.set_node_count(self.nodes.iter().filter(|node| node.is_registered()).count());
        self.configure_distance(account);
    }

    /// Enables what spares requests the wait for another region: follow-up batches, and the stock.
    fn configure_distance(&self, account: usize) {
        let Account { node, log, .. } = self.accounts[account];
        let Some(wallet) = self.accounts[account].wallet() else { return };
        if self.config.version == Version::Format3 {
            return;
        }
        if log != GLOBAL {
            return wallet.use_regional_exact_leases();
        }
        wallet.use_follow_ups(self.count_nodes(node).1 > 0);
        wallet.keep_stock(self.keeps_stock(node));
    }

    /// Whether a node is alone in its region, and keeps the region's stock.
    pub(super) fn keeps_stock(&self, node: usize) -> bool {
        let (own_region, elsewhere) = self.count_nodes(node);
        own_region == 1 && elsewhere > 0 && self.allows_groups && self.config.groups.is_some()
    }

    /// The number of members in a node's region, and in the others.
    fn count_nodes(&self, node: usize) -> (usize, usize) {
        let registered = || self.nodes.iter().filter(|other| other.is_registered());
        let own_region = registered().filter(|other| other.region == self.nodes[node].region).count();
        (own_region, registered().count() - own_region)
    }

    /// Opens the accounts that a node wants, and winds down the others.
    pub(super) fn update_accounts(&mut self, node: usize) {
        let wanted = self.wanted_logs(node);
        for log in &wanted {
            let account = self.find_or_add_account(node, *log);
            self.open(account);
        }

        let open: Vec<usize> = self.open_accounts(node).collect();
        for account in open {
            if !wanted.contains(&self.accounts[account].log) {
                self.wind_down(account);
            }
        }
    }

    /// The logs with which a node should have an account: its region's group, or else the global log. With
    /// `has_standby`, it keeps both, so that it can fail over at once.
    fn wanted_logs(&self, node: usize) -> Vec<LogId> {
        let host = &self.nodes[node];
        if host.life != Life::Running {
            return Vec::new();
        }
        let has_standby = self.config.groups.is_some_and(|groups| groups.has_standby);
        match host.view.group {
            // The node's view is out of date, and the group has ended.
            Some(group) if !self.logs.contains_key(&group) => vec![GLOBAL],
            Some(group) if has_standby => vec![group, GLOBAL],
            Some(group) => vec![group],
            None => vec![GLOBAL],
        }
    }

    fn find_or_add_account(&mut self, node: usize, log: LogId) -> usize {
        if let Some(account) = self.find_account(node, log) {
            return account;
        }
        let account = self.accounts.len();
        self.accounts.push(Account::new(node, log));
        self.nodes[node].accounts.push(account);
        account
    }

    /// Takes the next step to close an account that its node no longer wants.
    fn wind_down(&mut self, account: usize) {
        let Account { node, log, state, .. } = &self.accounts[account];
        let host = &self.nodes[*node];
        let is_regional = *log != GLOBAL;
        match state {
            // A closing group opens no sessions, so the account would wait forever.
            AccountState::Opening if is_regional => self.abandon_account(account),
            // The same holds for an account that has lost its session and would need a new one.
            AccountState::Serving(serving) if is_regional && serving.lost.is_some() => {
                self.abandon_account(account);
            }
            AccountState::Serving(serving) => {
                // A running node keeps the account for as long as it pays for requests.
                let is_unused = host.view.preferred != *log && !serving.wallet.is_in_use();
                if is_unused || host.life != Life::Running {
                    self.drain(account);
                }
            }
            AccountState::Closed | AccountState::Opening | AccountState::Closing(_) => {}
        }
    }

    /// Prefers the node's group, and fails over to the global quota state while the group does not respond.
    fn choose_preferred_log(&mut self, node: usize) {
        // The leader must have responded recently enough for the wallet's leases to be spent.
        let responds = |log: LogId| {
            let Some(account) = self.responsive_account(node, log) else { return false };
            self.accounts[account].serving().is_some_and(|serving| serving.wallet.is_valid(self.clock(node)))
        };
        if let Some(group) = self.nodes[node].view.group
            && responds(group)
        {
            self.nodes[node].view.preferred = group;
        } else if self.nodes[node].view.preferred != GLOBAL && responds(GLOBAL) {
            self.nodes[node].view.preferred = GLOBAL;
        }
    }

    /// The account that pays for a new request, if it is serving.
    pub(super) fn paying_account(&self, node: usize) -> Option<usize> {
        let view = &self.nodes[node].view;
        if view.bypasses_groups
            && let Some(global) = self.responsive_account(node, GLOBAL)
        {
            return Some(global);
        }
        self.serving_account(node, view.preferred)
    }

    /// A node's account with a log, if it is serving and no batch has gone unanswered for too long.
    fn responsive_account(&self, node: usize, log: LogId) -> Option<usize> {
        let account = self.serving_account(node, log)?;
        let oldest = self.accounts[account].in_flight.front();
        let is_stalled = oldest.is_some_and(|oldest| oldest.created_ms + FAILOVER_MS <= self.now_ms);
        if is_stalled { None } else { Some(account) }
    }

    fn serving_account(&self, node: usize, log: LogId) -> Option<usize> {
        let account = self.find_account(node, log)?;
        self.accounts[account].serving()?;
        Some(account)
    }
}
