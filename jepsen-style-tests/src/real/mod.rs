//! Fault injection on real processes. Each node runs on its own host (a network namespace), and a seed determines the
//! fault schedule. Clients record a history, against which the properties are checked afterwards.
//!
//! ```text
//! command: one run, or many in parallel                            (campaign, options, machine)
//! outer process: creates the hosts, runs the inner one, cleans up  (single, network)
//!    inner process, on the clients' host:
//!      start    provider and nodes                                 (run, startup, hosts, fleet, manifest, regions)
//!      run      clients, operator, pollers  ─┐                     (load, client)
//!               faults                      ─┴ history             (schedule, faults, relay, disk)
//!      check    properties of the history, and the report          (properties, report)
//! ```

pub mod campaign;
mod capacity;
mod client;
mod disk;
mod faults;
mod fleet;
pub mod history;
mod hosts;
mod load;
mod machine;
mod manifest;
mod network;
mod options;
pub mod properties;
mod regions;
mod relay;
mod report;
mod run;
pub mod schedule;
mod single;
mod startup;
