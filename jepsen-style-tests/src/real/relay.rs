//! Adds latency, jitter and loss on kernels without netem. A process in the switch's namespace forwards packets between
//! two TAP devices per node. It reads link settings from standard input, one change per line: `INDEX DELAY JITTER
//! LOSS`.
//!
//! ```text
//! node ── veth ── bridge far-N ── tap near-N ─ relay ─ tap away-N ── switch
//! ```

use std::io::BufRead as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_tun::Tun;

use super::schedule::Line;
use crate::sim::dice::Dice;

/// Large enough for an Ethernet frame with its header.
const MOST_BYTES: usize = 1_600;
/// As in a router, packets that arrive at a full queue are dropped.
const MOST_WAITING: usize = 4_096;
pub(super) const NEAR: Line = Line { delay_ms: 0, jitter_ms: 0, lost: 0 };

type Shared = Arc<Mutex<Line>>;

/// The names of a node's two TAP devices.
pub(super) fn taps(place: usize) -> [String; 2] {
    [format!("near-{place}"), format!("away-{place}")]
}

/// Forwards packets until standard input closes.
pub(super) async fn run(nodes: usize) -> Result<(), String> {
    let mut lines = Vec::new();
    for place in 0..nodes {
        let line = Shared::new(Mutex::new(NEAR));
        let [near, away] = taps(place);
        let (near, away) = (Arc::new(open(&near)?), Arc::new(open(&away)?));
        let dice = |way| Dice::new(place as u64, way);
        tokio::spawn(carry(Arc::clone(&near), Arc::clone(&away), Arc::clone(&line), dice(0)));
        tokio::spawn(carry(away, near, Arc::clone(&line), dice(1)));
        lines.push(line);
    }
    let listen = move || {
        for text in std::io::stdin().lock().lines().map_while(Result::ok) {
            let Some((place, told)) = read(&text) else { return Err(format!("invalid link: `{text}`")) };
            let line = lines.get(place).ok_or_else(|| format!("no link has index {place}"))?;
            *line.lock().unwrap_or_else(PoisonError::into_inner) = told;
        }
        Ok(())
    };
    tokio::task::spawn_blocking(listen).await.map_err(|error| error.to_string())?
}

/// Formats a link setting as a line of input for the relay.
pub(super) fn told(place: usize, Line { delay_ms, jitter_ms, lost }: Line) -> String {
    format!("{place} {delay_ms} {jitter_ms} {lost}\n")
}

fn read(text: &str) -> Option<(usize, Line)> {
    let mut words = text.split(' ');
    let place = words.next()?.parse().ok()?;
    let mut number = || words.next()?.parse().ok();
    Some((place, Line { delay_ms: number()?, jitter_ms: number()?, lost: number()? }))
}

fn open(name: &str) -> Result<Tun, String> {
    let mut opened = Tun::builder().name(name).tap().build().map_err(|error| format!("{name}: {error}"))?;
    opened.pop().ok_or_else(|| format!("cannot open {name}"))
}

/// Forwards packets in one direction, preserving their order.
async fn carry(from: Arc<Tun>, to: Arc<Tun>, line: Shared, mut dice: Dice) {
    let (queue, mut waiting) = mpsc::channel::<(Instant, Vec<u8>)>(MOST_WAITING);
    let deliver = async {
        while let Some((at, frame)) = waiting.recv().await {
            sleep_until(at).await;
            let _lost_where_nobody_listens = to.send(&frame).await;
        }
    };
    let near = Arc::clone(&to);
    let take = async move {
        let mut frame = vec![0; MOST_BYTES];
        let mut last = Instant::now();
        while let Ok(length) = from.recv(&mut frame).await {
            if super::network::is_within_a_region(&frame) {
                let _lost_where_nobody_listens = near.send(&frame[..length]).await;
                continue;
            }
            let Line { delay_ms, jitter_ms, lost } = *line.lock().unwrap_or_else(PoisonError::into_inner);
            if dice.chance(lost, 1_000) {
                continue;
            }
            let delay = Duration::from_millis(delay_ms + dice.below(jitter_ms + 1));
            last = last.max(Instant::now() + delay);
            let _full_is_lost = queue.try_send((last, frame[..length].to_vec()));
        }
    };
    tokio::join!(deliver, take);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_round_trips() {
        let line = Line { delay_ms: 40, jitter_ms: 5, lost: 12 };
        assert_eq!(read(told(3, line).trim_end()), Some((3, line)));
        assert_eq!(read("3 40 5"), None);
        assert_eq!(read("x 40 5 12"), None);
    }
}
