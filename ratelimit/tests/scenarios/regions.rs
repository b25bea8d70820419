//! Commands for clusters with several regions: creates regional groups, and relays their reports and notices.

use tollgate_ratelimit::quota_state::command::{NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::quota_state::regions::{Notices, RegionCommand, Rules};

use crate::scenarios::replica::Replica;
use crate::scenarios::words::Args;
use crate::scenarios::world::World;

/// A regional group.
pub(crate) struct Group {
    /// The group's session in the global quota state.
    id: SessionId,
    pub(crate) replica: Replica,
    pub(crate) is_cut_off: bool,
}

impl World {
    /// Makes the cluster span regions, so that the nodes that start from now on use shares and exact leases. Each
    /// region that is named gets a group.
    pub(crate) fn span_regions(&mut self, mut words: Args) -> Result<(), String> {
        self.spans_regions = true;
        self.propose(None, RegionCommand::Configure(Rules::default()))?;
        let mut regions = Vec::new();
        while !words.is_empty() {
            regions.push(words.next("a region")?);
        }
        for region in &regions {
            self.create_group(region)?;
        }
        // A group is open once a report has confirmed the notices that its first report caused.
        for _ in 0..2 {
            for region in &regions {
                self.relay(region)?;
            }
            self.now = self.now.plus(1_000);
        }
        words.done()
    }

    fn create_group(&mut self, region: &str) -> Result<(), String> {
        let create = RegionCommand::CreateGroup { region: region.to_owned(), first_voter: NodeId(0) };
        self.propose(None, create)?;
        let mut groups = self.global.quota_state.groups().iter();
        let (&id, _) = groups.find(|(_, group)| group.region == region).ok_or("no group was created")?;
        self.global.session_names.insert(id, region.to_owned());
        self.groups.insert(region.to_owned(), Group { id, replica: Replica::new(), is_cut_off: false });
        Ok(())
    }

    /// Runs a command that begins with a region: `syncs`, or any command for the region's own quota state.
    pub(crate) fn group_does(&mut self, region: &str, verb: &str, words: Args) -> Result<(), String> {
        if verb != "syncs" {
            self.addressed = Some(region.to_owned());
            return self.happens(verb, words);
        }
        words.done()?;
        let outcome = self.relay(region)?;
        self.say(outcome);
        Ok(())
    }

    /// Delivers a group's report, if one is due, and its notices before and after that. Returns what happened.
    fn relay(&mut self, region: &str) -> Result<String, String> {
        self.deliver_notices(region)?;
        let group = &self.groups[region];
        let report = group.replica.quota_state.borrower().and_then(|state| state.report.clone());
        let Some(report) = report else { return Ok(format!("{region} has nothing to report")) };
        let sequence = report.sequence;
        if group.is_cut_off {
            return Ok(format!("... report {sequence} of {region} does not get there"));
        }
        self.propose(None, RegionCommand::Report { group: group.id, voters: Vec::new(), report })?;
        self.deliver_notices(region)?;
        Ok(format!("report {sequence} of {region} is applied and answered"))
    }

    /// A group that is cut off gets an empty list, which lets it draft its report.
    fn deliver_notices(&mut self, region: &str) -> Result<(), String> {
        let group = &self.groups[region];
        let applied = group.replica.quota_state.borrower().map_or(0, |state| state.notices_applied);
        let notices = if group.is_cut_off {
            Notices::none(applied)
        } else {
            self.global.quota_state.groups()[&group.id].notices(applied).ok_or("notices are missing")?
        };
        self.propose(Some(region), RegionCommand::ApplyNotices(notices))
    }

    /// Applies a command to a region's quota state, or to the global one.
    fn propose(&mut self, region: Option<&str>, command: RegionCommand) -> Result<(), String> {
        self.addressed = region.map(str::to_owned);
        match self.apply(&command.into())? {
            Outcome::Done => Ok(()),
            other @ (Outcome::BudgetSet { .. }
            | Outcome::SessionOpened { .. }
            | Outcome::Answers(_)
            | Outcome::Rejected(_)) => Err(format!("a region's command failed: {other:?}")),
        }
    }

    /// Shows what the global quota state withholds for each group in the buckets that it has not claimed.
    pub(crate) fn show_advances(&mut self, words: Args) -> Result<(), String> {
        let mut lines = Vec::new();
        for group in self.global.quota_state.groups().values() {
            for (budget, amount) in group.advances() {
                lines.push(format!(
                    "{}: {amount} of each bucket of {}",
                    group.region,
                    self.rule(budget).name
                ));
            }
        }
        self.say_all(lines);
        words.done()
    }
}
