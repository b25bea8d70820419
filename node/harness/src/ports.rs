//! Ports for servers that cannot listen on port 0.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;

use tokio::net::TcpSocket;

/// Below the ephemeral range, so the kernel never assigns one of these to another socket.
const PORTS: Range<u16> = 20_000..25_000;
/// A port is locked across test processes by binding the UDP port at this offset from it.
const LOCK_OFFSET: u16 = 5_000;

/// A free loopback port that no other test gets until this process exits.
pub fn reserve() -> u16 {
    let reserved = PORTS.into_iter().find_map(|port| {
        let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, port + LOCK_OFFSET)).ok()?;
        probe(port).ok()?;
        std::mem::forget(lock);
        Some(port)
    });
    reserved.expect("a port in the test range is free")
}

/// Checks that a server could listen on `port`, without listening. A child process that another thread is starting has
/// copies of all sockets for a moment, so a listener can outlive its `drop` and keep the port from its server.
fn probe(port: u16) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())
}
