//! Connects requests to the quota core: finds the budgets, allotments and price that apply to each request.

mod account;
mod allotments;
mod calls;
mod shares;
mod told;

pub(crate) use account::{Account, Booking, is_free};
pub(crate) use allotments::{Left, NoAllotment, account, forget, left_now, spare, spare_beside};
pub(crate) use shares::Share;
pub(crate) use told::told;
