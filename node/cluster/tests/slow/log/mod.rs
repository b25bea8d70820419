//! Tests of the on-disk log: openraft's requirements, corruption, and crash recovery.
//!
//! `TOLLGATE_POWER_CUTS=100` lengthens the power-cut tests, including the comparison with plain sled.
//! `TOLLGATE_KILLS=600` lengthens the `kill -9` test.

mod bodies;
mod child;
mod disk_full;
mod engines;
mod garbage;
mod kills;
mod power;
mod rig;
mod storage;
mod suite;
mod writing;
