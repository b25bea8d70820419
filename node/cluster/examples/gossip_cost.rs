//! Measures gossip bandwidth per node and failure detection time, with real nodes on the loopback interface.
//!
//! `cargo run --release -p tollgate-cluster --example gossip_cost -- NODES [SLOWER]`. On a small machine, `SLOWER`
//! multiplies the gossip interval. The results are scaled back to the normal interval.

use std::error::Error;

use tollgate_cluster::gossip::encrypt::{Key, Keyring};
use tollgate_cluster::gossip::view::NodeInfo;
use tollgate_cluster::gossip::{Config, Gossip, start};

const MEASURED_ROUNDS: u32 = 40;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let count: u64 = std::env::args().nth(1).ok_or("expected the number of nodes")?.parse()?;
    let slower: u32 = std::env::args().nth(2).map_or(Ok(1), |text| text.parse())?;
    let mut nodes: Vec<Gossip> = Vec::new();
    for node in 1..=count {
        let config = Config {
            cluster: "measured".to_owned(),
            node,
            listen: ([127, 0, 0, 1], 0).into(),
            advertise: None,
            seeds: nodes.iter().rev().step_by(10).map(|peer| peer.address().to_string()).collect(),
            keys: Keyring::single(Key::derive(&[7; 32], "measured").map_err(|_| "the key is too short")?),
            info: NodeInfo::default(),
            interval: Config::INTERVAL * slower,
        };
        nodes.push(start(config).await?);
    }
    let mut applied = 1_000_000;
    // Runs one gossip round of a busy cluster. Returns the number of nodes whose view is then incorrect.
    let mut round = async |nodes: &[Gossip]| {
        applied += 7;
        for peer in nodes {
            peer.set_applied_index(applied);
        }
        tokio::time::sleep(Config::INTERVAL * slower).await;
        nodes.iter().filter(|peer| peer.peers().borrow().len() != nodes.len()).count()
    };
    while round(&nodes).await > 0 {}
    let sent = |nodes: &[Gossip]| nodes.iter().map(Gossip::sent_bytes).sum::<u64>();
    let before = sent(&nodes);
    let mut wrong = 0;
    for _ in 0..MEASURED_ROUNDS {
        wrong += round(&nodes).await;
    }
    let rate = (sent(&nodes) - before) / count / (Config::INTERVAL * MEASURED_ROUNDS).as_secs();
    println!("{count} nodes: each sends {rate} bytes per second; {wrong} incorrect views");
    nodes.pop();
    let mut rounds = 1;
    while round(&nodes).await > 0 {
        rounds += 1;
    }
    println!("all nodes detected a failed node after {:?}", Config::INTERVAL * rounds);
    Ok(())
}
