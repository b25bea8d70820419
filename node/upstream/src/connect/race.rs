//! Happy Eyeballs (RFC 8305). Connection attempts to a host's addresses are staggered and run concurrently, so that an
//! unreachable address causes only a short delay.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::task::JoinSet;
use tollgate_runtime::files::Socket;

use super::liveness;

/// Delay before the next address is tried in parallel (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Looks up a host name. An IP address needs no lookup.
pub(super) async fn resolve(name: impl ToSocketAddrs) -> io::Result<Vec<SocketAddr>> {
    Ok(tokio::net::lookup_host(name).await?.collect())
}

/// Connects to one of a host's addresses.
pub(super) async fn connect(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let stream = race(addresses).await?;
    stream.set_nodelay(true)?;
    liveness::watch_upstream(&stream)?;
    Ok(stream)
}

/// Returns the first connection that succeeds. A slow address does not block the others.
async fn race(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut waiting = interleave_families(addresses).into_iter();
    let mut running = JoinSet::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host name resolved to no addresses");
    loop {
        if let Some(address) = waiting.next() {
            running.spawn(async move {
                Socket::Upstream.check_room()?;
                TcpStream::connect(address).await
            });
        }
        // Start the next attempt as soon as one fails, or when the delay has passed.
        let Ok(joined) = tokio::time::timeout(ATTEMPT_DELAY, running.join_next()).await else { continue };
        // No attempt is running any more, so every address has failed.
        let Some(attempt) = joined else { return Err(failure) };
        match attempt {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failure = error,
            Err(join_error) => failure = join_error.into(),
        }
    }
}

/// Alternates IPv6 and IPv4 in the resolver's order (RFC 8305, section 4), because often a whole family is unreachable.
fn interleave_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let first_is_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == first_is_ipv6);
    let mut others = others.into_iter();
    let mut interleaved = Vec::new();
    for address in preferred {
        interleaved.push(address);
        interleaved.extend(others.next());
    }
    interleaved.extend(others);
    interleaved
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    /// Returns a listener that never accepts. Its backlog is full, so further connections hang.
    async fn silent() -> (SocketAddr, Vec<TcpStream>, socket2::Socket) {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        socket.listen(0).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        let mut queued = Vec::new();
        while let Ok(stream) =
            tokio::time::timeout(Duration::from_millis(200), TcpStream::connect(address)).await
        {
            queued.push(stream.unwrap());
        }
        (address, queued, socket)
    }

    #[tokio::test]
    async fn a_hanging_address_does_not_block_the_others() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let live = listener.local_addr().unwrap();
        let (silent, _queued, _socket) = silent().await;
        let refusing = SocketAddr::from(([127, 0, 0, 1], 1));
        let refused = Err(io::ErrorKind::ConnectionRefused);
        #[rustfmt::skip]
        let cases = [
            // addresses                      outcome    why
            (vec![live],                      Ok(live),  "the usual case"),
            (vec![refusing, live],            Ok(live),  "the next one, at once"),
            (vec![silent, live],              Ok(live),  "the next one, beside the first"),
            (vec![silent, silent, refusing, live], Ok(live), "and so on"),
            (vec![refusing, refusing],        refused,   "nobody left"),
            (vec![],                          Err(io::ErrorKind::NotFound), "nobody to begin with"),
        ];
        for (addresses, expected, why) in cases {
            let begun = Instant::now();
            let raced = tokio::time::timeout(Duration::from_mins(1), race(addresses)).await.expect(why);
            let reached = raced.map(|stream| stream.peer_addr().unwrap()).map_err(|error| error.kind());
            assert_eq!(reached, expected, "{why}, after {:?}", begun.elapsed());
        }
    }

    #[test]
    fn address_families_are_interleaved() {
        let sort = |addresses: &[&str]| -> Vec<String> {
            let addresses = addresses.iter().map(|text| SocketAddr::new(text.parse().unwrap(), 1)).collect();
            interleave_families(addresses).iter().map(|address| address.ip().to_string()).collect()
        };
        #[rustfmt::skip]
        let cases: [(&[&str], &[&str]); 4] = [
            (&["::1", "::2", "::3", "10.0.0.1", "10.0.0.2"], &["::1", "10.0.0.1", "::2", "10.0.0.2", "::3"]),
            (&["10.0.0.1", "10.0.0.2", "::1"],               &["10.0.0.1", "::1", "10.0.0.2"]), // the resolver prefers IPv4
            (&["10.0.0.2", "10.0.0.1"],                      &["10.0.0.2", "10.0.0.1"]),        // its order, not ours
            (&[],                                            &[]),
        ];
        for (addresses, expected) in cases {
            assert_eq!(sort(addresses), expected);
        }
    }
}
