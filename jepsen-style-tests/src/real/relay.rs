//! The relay, which adds latency, jitter and packet loss on kernels without netem. It is a process in the switch's
//! namespace that forwards packets between two TAP devices per node. It reads link settings from standard input, one
//! change per line: `INDEX DELAY JITTER LOSS`. For example, `3 40 5 12` delays node 3's packets by 40 to 45 ms, and
//! drops 12 in 1,000. The switch is the bridge that connects all hosts of the test network.
//!
//! ```text
//! node ── veth ── bridge far-N ── tap near-N ─ relay ─ tap away-N ── switch
//! ```

use std::io::BufRead as _;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_tun::Tun;

use super::network::{Endpoints, is_within_a_region};
use super::schedule::LinkQuality;
use crate::world::rng::Rng;

/// Large enough for an Ethernet frame with its header.
const MAX_FRAME_BYTES: usize = 1_600;
/// As in a router, packets that arrive at a full queue are dropped.
const MAX_QUEUED: usize = 4_096;
/// A link without latency or loss.
pub(super) const PERFECT_LINK: LinkQuality = LinkQuality { delay_ms: 0, jitter_ms: 0, loss_per_mille: 0 };

/// A link's current settings, shared by the reader of standard input and the two forwarding tasks.
type SharedLink = Arc<Mutex<LinkQuality>>;

/// The names of a node's two TAP devices: the one on the node's side, and the one on the switch's side.
pub(super) fn taps(index: usize) -> [String; 2] {
    [format!("near-{index}"), format!("away-{index}")]
}

/// Forwards packets until standard input closes. `endpoints` says whether the traffic of the clients and the provider
/// is affected too.
pub(super) async fn run(nodes: usize, endpoints: Endpoints) -> Result<(), String> {
    let mut links = Vec::new();
    for index in 0..nodes {
        let link = SharedLink::new(Mutex::new(PERFECT_LINK));
        let [near, away] = taps(index);
        let near = Arc::new(open(&near)?);
        let away = Arc::new(open(&away)?);
        // Each direction has its own task and its own random sequence.
        let rng = |direction| Rng::new(index as u64, direction);
        tokio::spawn(forward(Arc::clone(&near), Arc::clone(&away), Arc::clone(&link), endpoints, rng(0)));
        tokio::spawn(forward(away, near, Arc::clone(&link), endpoints, rng(1)));
        links.push(link);
    }
    let read_commands = move || {
        for text in std::io::stdin().lock().lines().map_while(Result::ok) {
            let Some((index, quality)) = parse_command(&text) else {
                return Err(format!("expected `INDEX DELAY JITTER LOSS`, got `{text}`"));
            };
            let link = links.get(index).ok_or_else(|| format!("no link has index {index}"))?;
            *link.lock() = quality;
        }
        Ok(())
    };
    tokio::task::spawn_blocking(read_commands).await.map_err(|error| error.to_string())?
}

/// Formats a link setting as a line of input for the relay.
pub(super) fn format_command(
    index: usize,
    LinkQuality { delay_ms, jitter_ms, loss_per_mille }: LinkQuality,
) -> String {
    format!("{index} {delay_ms} {jitter_ms} {loss_per_mille}\n")
}

fn parse_command(text: &str) -> Option<(usize, LinkQuality)> {
    let mut fields = text.split(' ');
    let index = fields.next()?.parse().ok()?;
    let mut number = || fields.next()?.parse().ok();
    Some((index, LinkQuality { delay_ms: number()?, jitter_ms: number()?, loss_per_mille: number()? }))
}

fn open(name: &str) -> Result<Tun, String> {
    let mut opened = Tun::builder().name(name).tap().build().map_err(|error| format!("{name}: {error}"))?;
    opened.pop().ok_or_else(|| format!("cannot open {name}"))
}

/// Forwards packets in one direction, preserving their order. `receive` gives each packet a delivery time and queues
/// it, and `deliver` sends it at that time. Packets within a region skip the queue.
async fn forward(from: Arc<Tun>, to: Arc<Tun>, link: SharedLink, endpoints: Endpoints, mut rng: Rng) {
    let (queue, mut waiting) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_QUEUED);
    let deliver = async {
        while let Some((at, frame)) = waiting.recv().await {
            sleep_until(at).await;
            let _dropped_on_error = to.send(&frame).await;
        }
    };
    let undelayed = Arc::clone(&to);
    let receive = async move {
        let mut frame = vec![0; MAX_FRAME_BYTES];
        let mut deliver_at = Instant::now();
        while let Ok(length) = from.recv(&mut frame).await {
            if is_within_a_region(&frame, endpoints) {
                let _dropped_on_error = undelayed.send(&frame[..length]).await;
                continue;
            }
            let LinkQuality { delay_ms, jitter_ms, loss_per_mille } = *link.lock();
            if rng.chance(loss_per_mille, 1_000) {
                continue;
            }
            let delay = Duration::from_millis(delay_ms + rng.below(jitter_ms + 1));
            // Jitter must not reorder packets, so none is delivered before the previous one.
            deliver_at = deliver_at.max(Instant::now() + delay);
            let _dropped_if_full = queue.try_send((deliver_at, frame[..length].to_vec()));
        }
    };
    tokio::join!(deliver, receive);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_round_trips() {
        let line = LinkQuality { delay_ms: 40, jitter_ms: 5, loss_per_mille: 12 };
        assert_eq!(parse_command(format_command(3, line).trim_end()), Some((3, line)));
        assert_eq!(parse_command("3 40 5"), None);
        assert_eq!(parse_command("x 40 5 12"), None);
    }
}
