//! How much of a shared limit one principal may hold.
//!
//! Anybody may use a limit while it has room, but a principal may hold only seven times what remains free. One
//! principal alone gets 7/8 of it, several together nearly all, and a newcomer always finds room. This is the dynamic
//! threshold of Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches" (1998).

const SHARE_FACTOR: usize = 7;

/// Whether a principal may hold `held` of a limit of which `free` then remains.
pub const fn is_fair_share(held: usize, free: usize) -> bool {
    held <= free.saturating_mul(SHARE_FACTOR)
}

/// The most that one principal may hold of a small limit.
pub const fn max_share(limit: usize) -> usize {
    limit * SHARE_FACTOR / (SHARE_FACTOR + 1)
}
