//! Tests of whom a node trusts after a rotation of the CA.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;

use super::testing::{Cluster, serve, target};
use super::{Caller, Credentials, Handlers, Keys, KnownKeys, Method, Peers, Server};
use crate::identity::token::Fingerprint;
use crate::state::keys::MAX_LINKS;

fn handlers() -> Handlers {
    let mut handlers = Handlers::default();
    handlers.unary(Method::ReadIndex, async |_: Caller, message: Bytes| Ok(message));
    handlers
}

async fn reaches(peers: &Peers, node: u64, server: &Server) -> bool {
    let target = target(node, server.address());
    peers.call(&target, Method::ReadIndex, Bytes::new(), Duration::from_secs(10)).await.is_ok()
}

/// The credentials of node 1 after so many rotations, during which `absent` was a member.
fn after_rotations(first: &Cluster, rotations: usize, absent: &Credentials) -> Credentials {
    let mut authority = Arc::clone(&first.authority);
    let mut links: Vec<CertificateDer<'static>> = Vec::new();
    for version in (1..).take(rotations) {
        let (next, link) = authority.successor(version, SystemTime::now());
        authority = Arc::new(next);
        links.insert(0, link);
    }
    links.truncate(MAX_LINKS);

    let mut credentials = Cluster { id: first.id, authority }.credentials(1);
    credentials.issued.chain.extend(links);
    let key = ParsedCertificate::try_from(&absent.issued.chain[0]).unwrap().subject_public_key_info();
    credentials.known = KnownKeys(Arc::new([(absent.name.node, Fingerprint::of(&key).0)].into()));
    credentials
}

#[tokio::test]
async fn a_member_that_missed_rotations_is_trusted_but_the_old_ca_is_not() {
    let first = Cluster::new();
    let absent = first.credentials(2);
    for (rotations, catches_up) in [(1, true), (MAX_LINKS, true), (MAX_LINKS + 1, false)] {
        let current = Keys::new(&after_rotations(&first, rotations, &absent)).unwrap();
        let server = serve(current.clone(), handlers(), None).await;
        // Whoever has an old disk can sign a certificate for any node, but lacks that node's key.
        for (keys, is_trusted) in [(Keys::new(&absent).unwrap(), catches_up), (first.keys(2), false)] {
            assert_eq!(reaches(&Peers::new(keys.clone()), 1, &server).await, is_trusted, "{rotations}");
            let other = serve(keys, handlers(), None).await;
            assert_eq!(reaches(&Peers::new(current.clone()), 2, &other).await, is_trusted, "{rotations}");
        }
    }
}

#[tokio::test]
async fn a_rotation_ends_the_open_connections_of_an_impostor() {
    let first = Cluster::new();
    let member = first.credentials(2);
    for (other, stays) in [(Keys::new(&member).unwrap(), true), (first.keys(2), false)] {
        let keys = first.keys(1);
        let server = serve(keys.clone(), handlers(), None).await;
        let other_server = serve(other.clone(), handlers(), None).await;
        let incoming = Peers::new(other);
        let outgoing = Peers::new(keys.clone());
        assert!(reaches(&incoming, 1, &server).await && reaches(&outgoing, 2, &other_server).await);

        keys.replace(&after_rotations(&first, 1, &member)).unwrap();
        assert_eq!(reaches(&incoming, 1, &server).await, stays);
        assert_eq!(reaches(&outgoing, 2, &other_server).await, stays);
    }
}
