//! Hosts that are network namespaces: one for each node, one for the provider, one for clients, and a switch (a bridge) in one
//! more, to which a cable (a veth pair) leads from each. Nothing else of the machine is touched, and all names carry the process id.
//!
//! What one host sends to another is lost by a wrong hardware address for it, on the sender's side alone: that works in one
//! direction, for connections that are open too, says nothing to either side, and needs no module of the kernel.
//!
//! A node's cable can lead to the switch by way of the `relay`, which makes the line longer, but for nodes of its own region.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};

use super::relay;

/// Nobody has it.
const NOWHERE: &str = "02:00:00:00:ff:ff";
const SWITCH: &str = "switch";

/// A host, by what it is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Host {
    /// The node of this place.
    Node(usize),
    Provider,
    Clients,
}

/// The names of a run's hosts.
#[derive(Clone, Debug)]
pub(super) struct Network {
    prefix: String,
    nodes: usize,
    /// How many faults cut a way, for two that cut the same one.
    cuts: Arc<Mutex<BTreeMap<(usize, usize), u32>>>,
}

/// Hosts that exist. Dropped, they are removed, with all that runs on them.
pub(super) struct Made(pub(super) Network);

impl Host {
    /// The last part of its addresses.
    fn number(self) -> u8 {
        match self {
            Self::Node(place) => u8::try_from(place + 1).expect("a few nodes"),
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

/// Whether an Ethernet frame goes from one node to another of its region. Nodes stand in three regions in turn.
pub(super) fn is_within_a_region(frame: &[u8]) -> bool {
    let (to, from) = (frame[5], frame[11]);
    to.max(from) < Host::Provider.number() && to % 3 == from % 3
}

impl Network {
    pub(super) fn new(process: &str, nodes: usize) -> Self {
        Self { prefix: format!("tollgate-{process}-"), nodes, cuts: Arc::default() }
    }

    /// Makes them all.
    pub(super) fn make(self) -> Result<Made, String> {
        let made = Made(self); // What fails halfway is removed, too.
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

    /// From now on, what one node sends to the other is lost.
    pub(super) fn cut(&self, from: usize, to: usize) -> Result<(), String> {
        *self.cuts.lock().unwrap_or_else(PoisonError::into_inner).entry((from, to)).or_default() += 1;
        self.lead(from, to, NOWHERE)
    }

    /// It arrives again, unless another fault has cut the same way.
    pub(super) fn mend(&self, from: usize, to: usize) -> Result<(), String> {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        let left = cuts.entry((from, to)).or_default();
        *left = left.saturating_sub(1);
        if *left > 0 { Ok(()) } else { self.lead(from, to, &Host::Node(to).hardware()) }
    }

    /// Has a node's cable lead to the relay.
    pub(super) fn by_relay(&self, place: usize) -> Result<(), String> {
        self.plug(place, &far(place))
    }

    /// Has it lead to the switch.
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

    /// The words before a command that is to run on a host.
    pub(super) fn on(&self, host: Host) -> [String; 4] {
        ["ip", "netns", "exec", &self.host(host)].map(str::to_owned)
    }

    /// The words before a command that is to run beside the switch.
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
        // Clients first: who runs there starts nodes.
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

/// The bridge between a node's cable and the relay.
fn far(place: usize) -> String {
    format!("far-{place}")
}

fn ip(words: &[&str]) -> Result<(), String> {
    run("ip", words)
}

/// Runs a command to its end.
pub(super) fn run(program: &str, words: &[&str]) -> Result<(), String> {
    let ended = Command::new(program).args(words).output().map_err(|error| format!("{program}: {error}"))?;
    if ended.status.success() {
        return Ok(());
    }
    Err(format!("{program} {}: {}", words.join(" "), String::from_utf8_lossy(&ended.stderr).trim()))
}
