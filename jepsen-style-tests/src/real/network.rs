//! The test network. Each node, the provider and the clients have their own host (a network namespace), connected by a
//! veth pair to a switch (a bridge) in one more namespace. The machine's own network is untouched, and all namespace
//! names contain the process id.
//!
//! A partition sets a wrong MAC address in the sender's neighbor table. This works in one direction, affects open
//! connections, notifies neither side, and needs no kernel module.
//!
//! A node's link can go through the `relay`, which adds latency to all traffic except that within the node's region.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};

use super::relay;

/// A MAC address that no host has.
const NOWHERE: &str = "02:00:00:00:ff:ff";
const SWITCH: &str = "switch";

/// A host, identified by its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Host {
    /// The node with this index.
    Node(usize),
    Provider,
    Clients,
}

/// Names and reconfigures the hosts of a run.
#[derive(Clone, Debug)]
pub(super) struct Network {
    prefix: String,
    nodes: usize,
    /// The number of active faults that block each direction. Faults can overlap.
    cuts: Arc<Mutex<BTreeMap<(usize, usize), u32>>>,
}

/// Owns the namespaces. Dropping it kills their processes and removes them.
pub(super) struct Made(pub(super) Network);

impl Host {
    /// The last byte of the host's IP and MAC addresses.
    fn number(self) -> u8 {
        match self {
            Self::Node(place) => u8::try_from(place + 1).expect("there are at most 12 nodes"),
            Self::Provider => 201,
            Self::Clients => 202,
        }
    }

    pub(super) fn address(self) -> IpAddr {
        Ipv4Addr::new(10, 77, 0, self.number()).into()
    }

    fn hardware(self) -> String {
        format!("02:00:00:00:00:{:02x}", self.number())
    }

    fn name(self) -> String {
        match self {
            Self::Node(place) => format!("node-{place}"),
            Self::Provider => "provider".to_owned(),
            Self::Clients => "clients".to_owned(),
        }
    }
}

/// Whether an Ethernet frame travels between two nodes of one region. Nodes are assigned to three regions round-robin.
pub(super) fn is_within_a_region(frame: &[u8]) -> bool {
    let (to, from) = (frame[5], frame[11]);
    to.max(from) < Host::Provider.number() && to % 3 == from % 3
}

impl Network {
    pub(super) fn new(process: &str, nodes: usize) -> Self {
        Self { prefix: format!("tollgate-{process}-"), nodes, cuts: Arc::default() }
    }

    /// Creates all namespaces and links.
    pub(super) fn make(self) -> Result<Made, String> {
        let made = Made(self); // Also cleans up after a partial failure.
        let network = &made.0;
        let switch = network.named(SWITCH);
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "add", SWITCH, "type", "bridge"])?;
        ip(&["-n", &switch, "link", "set", SWITCH, "up"])?;
        for host in network.hosts() {
            let (name, end) = (network.host(host), host.name());
            ip(&["netns", "add", &name])?;
            let hardware = host.hardware();
            let cable = ["-n", &name, "link", "add", "eth0", "address", &hardware, "type", "veth"];
            ip(&[cable.as_slice(), &["peer", "name", &end, "netns", &switch]].concat())?;
            ip(&["-n", &switch, "link", "set", &end, "master", SWITCH, "up"])?;
            ip(&["-n", &name, "addr", "add", &format!("{}/24", host.address()), "dev", "eth0"])?;
            ip(&["-n", &name, "link", "set", "eth0", "up"])?;
            ip(&["-n", &name, "link", "set", "lo", "up"])?;
        }
        for place in 0..network.nodes {
            let far = far(place);
            ip(&["-n", &switch, "link", "add", &far, "type", "bridge"])?;
            ip(&["-n", &switch, "link", "set", &far, "up"])?;
            for (tap, bridge) in relay::taps(place).iter().zip([far.as_str(), SWITCH]) {
                ip(&["-n", &switch, "tuntap", "add", "dev", tap, "mode", "tap"])?;
                ip(&["-n", &switch, "link", "set", tap, "master", bridge, "up"])?;
            }
        }
        Ok(made)
    }

    /// Drops all packets from one node to another.
    pub(super) fn cut(&self, from: usize, to: usize) -> Result<(), String> {
        *self.cuts.lock().unwrap_or_else(PoisonError::into_inner).entry((from, to)).or_default() += 1;
        self.lead(from, to, NOWHERE)
    }

    /// Undoes `block`, unless another fault still blocks the same direction.
    pub(super) fn mend(&self, from: usize, to: usize) -> Result<(), String> {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        let left = cuts.entry((from, to)).or_default();
        *left = left.saturating_sub(1);
        if *left > 0 { Ok(()) } else { self.lead(from, to, &Host::Node(to).hardware()) }
    }

    /// Routes a node's link through the relay.
    pub(super) fn by_relay(&self, place: usize) -> Result<(), String> {
        self.plug(place, &far(place))
    }

    /// Connects a node's link directly to the switch.
    pub(super) fn directly(&self, place: usize) -> Result<(), String> {
        self.plug(place, SWITCH)
    }

    fn plug(&self, place: usize, bridge: &str) -> Result<(), String> {
        let end = Host::Node(place).name();
        ip(&["-n", &self.named(SWITCH), "link", "set", &end, "master", bridge])
    }

    fn lead(&self, from: usize, to: usize, hardware: &str) -> Result<(), String> {
        let (name, address) = (self.host(Host::Node(from)), Host::Node(to).address().to_string());
        let entry = ["neigh", "replace", &address, "lladdr", hardware, "dev", "eth0", "nud", "permanent"];
        ip(&[["-n", &name].as_slice(), &entry].concat())
    }

    /// The command prefix that runs a program on `host`.
    pub(super) fn on(&self, host: Host) -> [String; 4] {
        ["ip", "netns", "exec", &self.host(host)].map(str::to_owned)
    }

    /// The command prefix that runs a program in the switch's namespace.
    pub(super) fn on_switch(&self) -> [String; 4] {
        ["ip", "netns", "exec", &self.named(SWITCH)].map(str::to_owned)
    }

    fn hosts(&self) -> impl Iterator<Item = Host> {
        (0..self.nodes).map(Host::Node).chain([Host::Provider, Host::Clients])
    }

    fn host(&self, host: Host) -> String {
        self.named(&host.name())
    }

    fn named(&self, host: &str) -> String {
        format!("{}{host}", self.prefix)
    }
}

impl Drop for Made {
    fn drop(&mut self) {
        let network = &self.0;
        // Kill the clients' host first, because its process starts nodes.
        let mut names = vec![network.host(Host::Clients)];
        names.extend(network.hosts().filter(|host| *host != Host::Clients).map(|host| network.host(host)));
        names.push(network.named(SWITCH));
        for name in &names {
            let listed = Command::new("ip").args(["netns", "pids", name]).stderr(Stdio::null()).output();
            let Ok(listed) = listed else { continue };
            for process in String::from_utf8_lossy(&listed.stdout).split_whitespace() {
                let _it_may_have_ended = signal("-KILL", process);
            }
        }
        for name in &names {
            let _it_may_never_have_been = ip(&["netns", "del", name]);
        }
    }
}

/// Sends a signal to a process that this run started.
pub(super) fn signal(which: &str, process: &str) -> Result<(), String> {
    run("kill", &[which, process])
}

/// The name of the bridge between a node's link and the relay.
fn far(place: usize) -> String {
    format!("far-{place}")
}

fn ip(words: &[&str]) -> Result<(), String> {
    run("ip", words)
}

/// Runs a command to completion.
pub(super) fn run(program: &str, words: &[&str]) -> Result<(), String> {
    let ended = Command::new(program).args(words).output().map_err(|error| format!("{program}: {error}"))?;
    if ended.status.success() {
        return Ok(());
    }
    Err(format!("{program} {}: {}", words.join(" "), String::from_utf8_lossy(&ended.stderr).trim()))
}
