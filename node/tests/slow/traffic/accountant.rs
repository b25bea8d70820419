//! An ideal accountant that knows every response's length and serves each request that still fits, in arrival order.
//! Doing better would require refusing an earlier request.

use crate::traffic::draw::Request;

/// Budgets in tokens: one for each user, and one for all.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) each: u64,
    pub(crate) all: u64,
}

/// The number of requests served and the tokens spent.
#[derive(Clone, Debug)]
pub(crate) struct Spending {
    pub(crate) limits: Limits,
    pub(crate) served: usize,
    /// Tokens by user.
    pub(crate) spent: Vec<u64>,
}

impl Limits {
    /// Chooses limits that some users exceed individually, and that all users eventually exceed together.
    pub(crate) fn below_demand(requests: &[Request], users: usize) -> Self {
        let mut wanted = vec![0; users];
        for request in requests {
            wanted[request.user] += request.total();
        }
        let each = wanted.iter().sum::<u64>() / 10;
        let together: u64 = wanted.iter().map(|one| each.min(*one)).sum();
        Self { each, all: together / 10 * 9 }
    }
}

impl Spending {
    pub(crate) fn new(limits: Limits, users: usize) -> Self {
        Self { limits, served: 0, spent: vec![0; users] }
    }

    /// Returns the ideal accountant's result for these requests.
    pub(crate) fn ideal(requests: &[Request], limits: Limits, users: usize) -> Self {
        let mut spending = Self::new(limits, users);
        for request in requests {
            spending.serve(request.user, request.total());
        }
        spending
    }

    /// Spends `tokens` if both budgets allow it, and returns whether they did.
    pub(crate) fn serve(&mut self, user: usize, tokens: u64) -> bool {
        let fits = self.spent[user] + tokens <= self.limits.each && self.total() + tokens <= self.limits.all;
        if fits {
            self.served += 1;
            self.spent[user] += tokens;
        }
        fits
    }

    fn total(&self) -> u64 {
        self.spent.iter().sum()
    }

    pub(crate) fn is_within_limits(&self) -> bool {
        self.total() <= self.limits.all && self.spent.iter().all(|spent| *spent <= self.limits.each)
    }

    /// Returns the total spent and the total limit of the budgets that the ideal accountant uses to at least 99%.
    pub(crate) fn used_of_exhausted(&self, ideal: &Self) -> (u64, u64) {
        let Limits { each, all } = self.limits;
        let users = self.spent.iter().zip(&ideal.spent).map(|(spent, ideal)| (*spent, *ideal, each));
        let exhausted = users
            .chain([(self.total(), ideal.total(), all)])
            .filter(|(_, ideal, limit)| 100 * ideal >= 99 * limit);
        exhausted.fold((0, 0), |(used, limits), (spent, _, limit)| (used + spent, limits + limit))
    }
}
