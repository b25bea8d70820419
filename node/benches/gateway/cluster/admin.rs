//! Calls the nodes' admin API, and reads their metrics.

use std::net::SocketAddr;

use super::nodes::Nodes;
use crate::http1::Connection;
use crate::load::expect_success;

/// Cumulative metrics of the whole cluster.
pub(crate) struct ClusterMetrics {
    /// The number of Raft log entries.
    pub(crate) entries: f64,
    pub(crate) admission: LatencyHistogram,
}

/// A cumulative histogram of admission latency: pairs of an upper bound in seconds and a count.
pub(crate) struct LatencyHistogram(Vec<(f64, f64)>);

impl ClusterMetrics {
    /// The number of admitted requests.
    pub(crate) fn admitted(&self) -> f64 {
        self.admission.0.last().map_or(0.0, |(_, count)| *count)
    }
}

impl LatencyHistogram {
    pub(crate) fn since(&self, before: &Self) -> Self {
        let earlier = |bound: f64| {
            before.0.iter().find(|(at, _)| at.to_bits() == bound.to_bits()).map_or(0.0, |bucket| bucket.1)
        };
        Self(self.0.iter().map(|(bound, count)| (*bound, count - earlier(*bound))).collect())
    }

    /// Returns the upper bound, in seconds, of the bucket that contains the percentile.
    pub(crate) fn percentile(&self, percent: f64) -> f64 {
        let all = self.0.last().map_or(0.0, |(_, count)| *count);
        let found = self.0.iter().find(|(_, count)| *count >= all * percent / 100.0);
        found.map_or(f64::INFINITY, |(bound, _)| *bound)
    }
}

/// Reads and aggregates the metrics of all nodes.
pub(crate) async fn read(nodes: &Nodes) -> Result<ClusterMetrics, String> {
    let mut entries: f64 = 0.0;
    let mut buckets: Vec<(f64, f64)> = Vec::new();
    for admin in &nodes.admins {
        let text = get(*admin, "/metrics").await?;
        entries = entries.max(number(&text, "tollgate_raft_last_entry ").unwrap_or(0.0));
        for line in text.lines() {
            let Some(rest) = line.strip_prefix("tollgate_admission_duration_bucket{le=\"") else { continue };
            let Some((bound, count)) = rest.split_once("\"} ") else { continue };
            let bound = if bound == "+Inf" { f64::INFINITY } else { parse_number(bound)? };
            let count = parse_number(count)?;
            match buckets.iter_mut().find(|(at, _)| at.to_bits() == bound.to_bits()) {
                Some((_, sum)) => *sum += count,
                None => buckets.push((bound, count)),
            }
        }
    }
    Ok(ClusterMetrics { entries, admission: LatencyHistogram(buckets) })
}

/// Reads a metric that has no labels.
pub(crate) async fn metric(admin: SocketAddr, name: &str) -> Result<f64, String> {
    let text = get(admin, "/metrics").await?;
    number(&text, &format!("{name} ")).ok_or_else(|| format!("no {name}"))
}

/// Sends a GET request and returns the response body.
pub(crate) async fn get(address: SocketAddr, path: &str) -> Result<String, String> {
    let mut connection = Connection::connect(address).await?;
    connection.send(format!("GET {path} HTTP/1.1\r\nhost: {address}\r\n\r\n").as_bytes()).await?;
    read_all(&mut connection).await
}

/// Sends JSON in a POST request and returns the response body.
pub(crate) async fn post(address: SocketAddr, path: &str, json: &str) -> Result<String, String> {
    let mut connection = Connection::connect(address).await?;
    let headers =
        format!("host: {address}\r\ncontent-type: application/json\r\ncontent-length: {}", json.len());
    connection.send(format!("POST {path} HTTP/1.1\r\n{headers}\r\n\r\n{json}").as_bytes()).await?;
    read_all(&mut connection).await
}

async fn read_all(connection: &mut Connection) -> Result<String, String> {
    let mut body = expect_success(connection).await?;
    let mut text = Vec::new();
    while let Some(data) = connection.next_data(&mut body).await? {
        text.extend_from_slice(data);
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn number(text: &str, start: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(start)?.parse().ok())
}

fn parse_number(text: &str) -> Result<f64, String> {
    text.trim().parse().map_err(|error| format!("expected a number, got `{text}`: {error}"))
}
