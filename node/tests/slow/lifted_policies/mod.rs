//! No ordinary action takes a caller out from under a policy, unless its output names that policy.
//!
//! `seeded` runs random `actions` on a `site`, and after each one `survey` finds the policies with real requests.

mod actions;
mod previews;
mod seeded;
mod site;
mod survey;
