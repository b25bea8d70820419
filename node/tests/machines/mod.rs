//! Machines that come and go, stop, lose their quorum or have a wrong clock.

mod alerts;
mod backups;
mod churn;
mod drain;
mod logs;
