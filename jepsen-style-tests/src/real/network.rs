//! The test network. Each node, the provider and the clients have their own host (a network namespace), connected by a
//! veth pair to a switch (a bridge) in one more namespace. The machine's own network is untouched, and all namespace
//! names contain the process id.
//!
//! A partition sets a wrong MAC address in the sender's neighbor table. This method can block a single direction,
//! affects open connections, notifies neither side, and needs no kernel module.
//!
//! A firewall rule uses the same address, as the gateway of a routing table that `ip rule` selects by protocol and
//! port.
//!
//! A node's link can go through the `relay`, a process that adds latency to all traffic except that within the node's
//! region. The link is then attached to a bridge of its own, and the relay copies packets between two TAP devices:
//!
//! ```text
//! direct:    node ── veth ─────────────────────────────────────────── switch
//! relayed:   node ── veth ── node's bridge ── tap ─ relay ─ tap ───── switch
//! ```

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Command, Stdio};
use std::sync::Arc;

use parking_lot::Mutex;

use super::relay;

/// A MAC address that no host has.
const UNUSED_MAC: &str = "02:00:00:00:ff:ff";
/// The IP address that stands for `UNUSED_MAC`, and the routing table that sends everything there.
const DEAD_END: &str = "10.77.0.250";
const DEAD_END_TABLE: &str = "77";
/// The name of both the switch's bridge and its namespace.
const SWITCH: &str = "switch";

/// A host, identified by its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Host {
    /// The node with this index.
    Node(usize),
    Provider,
    Clients,
}

/// Drops the packets that a node sends to one port of another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PortRule {
    pub(super) from: usize,
    pub(super) to: Host,
    /// `tcp` or `udp`.
    pub(super) protocol: &'static str,
    pub(super) port: u16,
}

/// Names and reconfigures the hosts of a run.
#[derive(Clone, Debug)]
pub(super) struct Network {
    /// The start of all namespace names.
    prefix: String,
    nodes: usize,
    /// The number of active faults that block each direction. Faults can overlap.
    blocks: Arc<Mutex<BTreeMap<(usize, usize), u32>>>,
    /// The same for ports.
    port_rules: Arc<Mutex<BTreeMap<PortRule, u32>>>,
}

/// Owns the namespaces. Dropping it kills their processes and removes them.
pub(super) struct NetworkGuard(pub(super) Network);

impl Host {
    /// The last byte of the host's IP and MAC addresses.
    fn number(self) -> u8 {
        match self {
            Self::Node(index) => u8::try_from(index + 1).expect("there are at most 12 nodes"),
            Self::Provider => 201,
            Self::Clients => 202,
        }
    }

    pub(super) fn address(self) -> IpAddr {
        Ipv4Addr::new(10, 77, 0, self.number()).into()
    }

    fn mac_address(self) -> String {
        format!("02:00:00:00:00:{:02x}", self.number())
    }

    fn name(self) -> String {
        match self {
            Self::Node(index) => format!("node-{index}"),
            Self::Provider => "provider".to_owned(),
            Self::Clients => "clients".to_owned(),
        }
    }
}

/// Whether the relay also affects a node's traffic with the clients and the provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Endpoints {
    /// They are far from every node, so their traffic has the latency and the faults of the node's link.
    Remote,
    /// They count as part of every node's region, so their traffic is not affected.
    Local,
}

/// Whether an Ethernet frame stays within one region. Nodes are assigned to three regions round-robin.
pub(super) fn is_within_a_region(frame: &[u8], endpoints: Endpoints) -> bool {
    // A frame starts with the destination's and the source's MAC address, of six bytes each. The last byte of an
    // address is `Host::number`, which is lower for nodes than for the provider and the clients.
    let to = frame[5];
    let from = frame[11];
    let is_between_nodes = to.max(from) < Host::Provider.number();
    if is_between_nodes { to % 3 == from % 3 } else { endpoints == Endpoints::Local }
}

impl Network {
    pub(super) fn new(pid: &str, nodes: usize) -> Self {
        Self { prefix: format!("tollgate-{pid}-"), nodes, blocks: Arc::default(), port_rules: Arc::default() }
    }

    /// Creates all namespaces and links.
    pub(super) fn create(self) -> Result<NetworkGuard, String> {
        // Create the guard first, so that it also cleans up after a partial failure.
        let guard = NetworkGuard(self);
        let network = &guard.0;
        let switch = network.namespace(SWITCH);
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "add", SWITCH, "type", "bridge"])?;
        ip(&["-n", &switch, "link", "set", SWITCH, "up"])?;
        // Connect each host with a veth pair. One end is its `eth0`, and the other is a port of the switch.
        for host in network.hosts() {
            let name = network.host_namespace(host);
            let port = host.name();
            ip(&["netns", "add", &name])?;
            let mac = host.mac_address();
            let veth = ["-n", &name, "link", "add", "eth0", "address", &mac, "type", "veth"];
            ip(&[veth.as_slice(), &["peer", "name", &port, "netns", &switch]].concat())?;
            ip(&["-n", &switch, "link", "set", &port, "master", SWITCH, "up"])?;
            ip(&["-n", &name, "addr", "add", &format!("{}/24", host.address()), "dev", "eth0"])?;
            ip(&["-n", &name, "link", "set", "eth0", "up"])?;
            ip(&["-n", &name, "link", "set", "lo", "up"])?;
            ip(&["-n", &name, "neigh", "add", DEAD_END, "lladdr", UNUSED_MAC, "dev", "eth0"])?;
            ip(&["-n", &name, "route", "add", "default", "via", DEAD_END, "table", DEAD_END_TABLE])?;
        }
        // Prepare each node's path through the relay: one TAP device on the node's bridge, and one on the switch.
        for index in 0..network.nodes {
            let node_bridge = relay_bridge(index);
            ip(&["-n", &switch, "link", "add", &node_bridge, "type", "bridge"])?;
            ip(&["-n", &switch, "link", "set", &node_bridge, "up"])?;
            for (tap, bridge) in relay::taps(index).iter().zip([node_bridge.as_str(), SWITCH]) {
                ip(&["-n", &switch, "tuntap", "add", "dev", tap, "mode", "tap"])?;
                ip(&["-n", &switch, "link", "set", tap, "master", bridge, "up"])?;
            }
        }
        Ok(guard)
    }

    /// Drops all packets from one node to another.
    pub(super) fn block(&self, from: usize, to: usize) -> Result<(), String> {
        *self.blocks.lock().entry((from, to)).or_default() += 1;
        self.set_neighbor(from, to, UNUSED_MAC)
    }

    /// Undoes `block`, unless another fault still blocks the same direction.
    pub(super) fn unblock(&self, from: usize, to: usize) -> Result<(), String> {
        let mut blocks = self.blocks.lock();
        let count = blocks.entry((from, to)).or_default();
        *count = count.saturating_sub(1);
        if *count > 0 { Ok(()) } else { self.set_neighbor(from, to, &Host::Node(to).mac_address()) }
    }

    /// Adds a firewall rule. It also affects open connections.
    pub(super) fn block_port(&self, rule: PortRule) -> Result<(), String> {
        let mut rules = self.port_rules.lock();
        let count = rules.entry(rule).or_default();
        *count += 1;
        if *count > 1 { Ok(()) } else { self.change_rule("add", rule) }
    }

    /// Undoes `block_port`, unless another fault has the same rule.
    pub(super) fn unblock_port(&self, rule: PortRule) -> Result<(), String> {
        let mut rules = self.port_rules.lock();
        let count = rules.entry(rule).or_default();
        *count = count.saturating_sub(1);
        if *count > 0 { Ok(()) } else { self.change_rule("del", rule) }
    }

    fn change_rule(&self, verb: &str, PortRule { from, to, protocol, port }: PortRule) -> Result<(), String> {
        let name = self.host_namespace(Host::Node(from));
        let address = to.address().to_string();
        let port = port.to_string();
        let selector = ["to", &address, "ipproto", protocol, "dport", &port];
        ip(&[["-n", &name, "rule", verb].as_slice(), &selector, &["table", DEAD_END_TABLE]].concat())
    }

    /// Routes a node's link through the relay.
    pub(super) fn route_via_relay(&self, index: usize) -> Result<(), String> {
        self.attach(index, &relay_bridge(index))
    }

    /// Connects a node's link directly to the switch.
    pub(super) fn route_directly(&self, index: usize) -> Result<(), String> {
        self.attach(index, SWITCH)
    }

    /// Moves the switch's end of a node's veth pair to `bridge`.
    fn attach(&self, index: usize, bridge: &str) -> Result<(), String> {
        let port = Host::Node(index).name();
        ip(&["-n", &self.namespace(SWITCH), "link", "set", &port, "master", bridge])
    }

    /// Makes node `from` send its packets for node `to` to this MAC address.
    fn set_neighbor(&self, from: usize, to: usize, mac: &str) -> Result<(), String> {
        let name = self.host_namespace(Host::Node(from));
        let address = Host::Node(to).address().to_string();
        let entry = ["neigh", "replace", &address, "lladdr", mac, "dev", "eth0", "nud", "permanent"];
        ip(&[["-n", &name].as_slice(), &entry].concat())
    }

    /// The command prefix that runs a program on `host`.
    pub(super) fn exec_on(&self, host: Host) -> [String; 4] {
        ["ip", "netns", "exec", &self.host_namespace(host)].map(str::to_owned)
    }

    /// The command prefix that runs a program in the switch's namespace.
    pub(super) fn exec_on_switch(&self) -> [String; 4] {
        ["ip", "netns", "exec", &self.namespace(SWITCH)].map(str::to_owned)
    }

    fn hosts(&self) -> impl Iterator<Item = Host> {
        (0..self.nodes).map(Host::Node).chain([Host::Provider, Host::Clients])
    }

    fn host_namespace(&self, host: Host) -> String {
        self.namespace(&host.name())
    }

    fn namespace(&self, host: &str) -> String {
        format!("{}{host}", self.prefix)
    }
}

impl Drop for NetworkGuard {
    fn drop(&mut self) {
        let network = &self.0;
        // Kill the processes on the clients' host first, because the test runs there and could start new nodes.
        let mut names = vec![network.host_namespace(Host::Clients)];
        names.extend(
            network.hosts().filter(|host| *host != Host::Clients).map(|host| network.host_namespace(host)),
        );
        names.push(network.namespace(SWITCH));
        for name in &names {
            let listed = Command::new("ip").args(["netns", "pids", name]).stderr(Stdio::null()).output();
            let Ok(listed) = listed else { continue };
            for pid in String::from_utf8_lossy(&listed.stdout).split_whitespace() {
                let _may_have_exited = signal("-KILL", pid);
            }
        }
        for name in &names {
            let _may_not_exist = ip(&["netns", "del", name]);
        }
    }
}

/// Sends a signal to a process that this run started.
pub(super) fn signal(signal_name: &str, pid: &str) -> Result<(), String> {
    run("kill", &[signal_name, pid])
}

/// The name of the bridge between a node's link and the relay.
fn relay_bridge(index: usize) -> String {
    format!("far-{index}")
}

fn ip(args: &[&str]) -> Result<(), String> {
    run("ip", args)
}

/// Runs a command to completion.
pub(super) fn run(program: &str, args: &[&str]) -> Result<(), String> {
    let output = Command::new(program).args(args).output().map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{program} {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr).trim()))
}
