//! Whoever knows how long every answer gets: serves in the order of arrival whatever still fits. Nobody does better without
//! turning away one who came first.

use crate::traffic::draw::Request;

/// Budgets in tokens: one for each user, and one for all.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) each: u64,
    pub(crate) all: u64,
}

/// What is served, and what that leaves.
#[derive(Clone, Debug)]
pub(crate) struct Books {
    pub(crate) limits: Limits,
    pub(crate) served: usize,
    /// Tokens by user.
    pub(crate) spent: Vec<u64>,
}

impl Limits {
    /// Some of the users, and at last all of them together, want more than they get.
    pub(crate) fn that_bind(requests: &[Request], users: usize) -> Self {
        let mut wanted = vec![0; users];
        for request in requests {
            wanted[request.user] += request.total();
        }
        let each = wanted.iter().sum::<u64>() / 10;
        let together: u64 = wanted.iter().map(|one| each.min(*one)).sum();
        Self { each, all: together / 10 * 9 }
    }
}

impl Books {
    pub(crate) fn new(limits: Limits, users: usize) -> Self {
        Self { limits, served: 0, spent: vec![0; users] }
    }

    /// Those of somebody who serves these requests.
    pub(crate) fn ideal(requests: &[Request], limits: Limits, users: usize) -> Self {
        let mut books = Self::new(limits, users);
        for request in requests {
            books.serve(request.user, request.total());
        }
        books
    }

    /// Spends so much if there is room for it.
    pub(crate) fn serve(&mut self, user: usize, tokens: u64) -> bool {
        let has_room =
            self.spent[user] + tokens <= self.limits.each && self.total() + tokens <= self.limits.all;
        if has_room {
            self.served += 1;
            self.spent[user] += tokens;
        }
        has_room
    }

    fn total(&self) -> u64 {
        self.spent.iter().sum()
    }

    pub(crate) fn is_within_limits(&self) -> bool {
        self.total() <= self.limits.all && self.spent.iter().all(|spent| *spent <= self.limits.each)
    }

    /// What was spent of all budgets that the accountant uses up but for a hundredth, and their limits.
    pub(crate) fn used_of_exhausted(&self, ideal: &Self) -> (u64, u64) {
        let Limits { each, all } = self.limits;
        let users = self.spent.iter().zip(&ideal.spent).map(|(spent, ideal)| (*spent, *ideal, each));
        let exhausted = users
            .chain([(self.total(), ideal.total(), all)])
            .filter(|(_, ideal, limit)| 100 * ideal >= 99 * limit);
        exhausted.fold((0, 0), |(used, limits), (spent, _, limit)| (used + spent, limits + limit))
    }
}
