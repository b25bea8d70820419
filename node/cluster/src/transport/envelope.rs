//! The envelope of RPCs: cluster id, sender, recipient and protocol version.
//!
//! Each call has a `tollgate-call-bin` header. Each message is a version byte followed by postcard data. The header and
//! the messages are versioned independently, because the header must be readable in order to refuse a call.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::metadata::{MetadataMap, MetadataValue};

use super::refusal::Refusal;
use crate::identity::ClusterId;

/// The version of the call header.
const HEADER_VERSION: u8 = 1;
/// The version of the message encoding.
const BODY_VERSION: u8 = 1;
const HEADER: &str = "tollgate-call-bin";
/// An additional header in calls to a regional group. Its value is the group number.
pub(super) const GROUP_HEADER: &str = "tollgate-group";
/// The header length: version, cluster id, sender and recipient.
const HEADER_BYTES: usize = 1 + 16 + 8 + 8;

/// The call header: cluster, sender and recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallHeader {
    pub(crate) cluster: ClusterId,
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl CallHeader {
    /// Encodes the header into gRPC metadata.
    pub(crate) fn write(&self, headers: &mut MetadataMap) {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES);
        bytes.put_u8(HEADER_VERSION);
        bytes.put_slice(&self.cluster.bytes());
        bytes.put_u64(self.from);
        bytes.put_u64(self.to);
        headers.insert_bin(HEADER, MetadataValue::from_bytes(&bytes));
    }

    /// Decodes the header from gRPC metadata.
    pub(crate) fn read(headers: &MetadataMap) -> Result<Self, Refusal> {
        let header = headers
            .get_bin(HEADER)
            .ok_or_else(|| Refusal::malformed(format!("missing header `{HEADER}`")))?;
        let bytes =
            header.to_bytes().map_err(|error| Refusal::malformed(format!("header `{HEADER}`: {error}")))?;
        match bytes.first() {
            Some(&HEADER_VERSION) => {}
            Some(&got) => return Err(Refusal::Version { known: HEADER_VERSION, got }),
            None => return Err(Refusal::malformed(format!("header `{HEADER}` is empty"))),
        }
        if bytes.len() != HEADER_BYTES {
            let reason = format!("header `{HEADER}`: expected {HEADER_BYTES} bytes, got {}", bytes.len());
            return Err(Refusal::malformed(reason));
        }
        let mut fields = &bytes[1..];
        let cluster = ClusterId::from_bytes(fields.get_u128().to_be_bytes())
            .ok_or_else(|| Refusal::malformed(format!("header `{HEADER}` has an invalid cluster id")))?;
        Ok(Self { cluster, from: fields.get_u64(), to: fields.get_u64() })
    }
}

/// Encodes a message.
pub(crate) fn pack<T: Serialize>(message: &T) -> Bytes {
    let mut body = vec![BODY_VERSION];
    postcard::to_extend(message, &mut body).expect("postcard can serialize every message type");
    body.into()
}

/// Decodes a message.
pub(crate) fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Refusal> {
    match bytes.split_first() {
        Some((&BODY_VERSION, body)) => match postcard::take_from_bytes(body) {
            Ok((message, [])) => Ok(message),
            Ok((_, rest)) => Err(Refusal::malformed(format!("{} trailing bytes", rest.len()))),
            Err(error) => Err(Refusal::malformed(format!("cannot decode {} bytes: {error}", bytes.len()))),
        },
        Some((&got, _)) => Err(Refusal::Version { known: BODY_VERSION, got }),
        None => Err(Refusal::malformed("the message is empty")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips() {
        let call = CallHeader { cluster: ClusterId::random(), from: 3, to: u64::MAX };
        let mut headers = MetadataMap::new();
        assert!(matches!(CallHeader::read(&headers), Err(Refusal::Malformed { .. })));
        call.write(&mut headers);
        assert_eq!(CallHeader::read(&headers), Ok(call));
        let encoded = headers.get_bin(HEADER).unwrap().to_bytes().unwrap();
        for length in 0..encoded.len() {
            headers.insert_bin(HEADER, MetadataValue::from_bytes(&encoded[..length]));
            assert!(matches!(CallHeader::read(&headers), Err(Refusal::Malformed { .. })), "{length} bytes");
        }
        headers.insert_bin(HEADER, MetadataValue::from_bytes(&[2, 0, 0]));
        assert_eq!(CallHeader::read(&headers), Err(Refusal::Version { known: 1, got: 2 }));
    }

    #[test]
    fn message_round_trips() {
        let message = (7_u64, "seven".to_owned());
        let encoded = pack(&message);
        assert_eq!(unpack::<(u64, String)>(&encoded), Ok(message));
        for length in 0..encoded.len() {
            assert!(unpack::<(u64, String)>(&encoded[..length]).is_err(), "{length} bytes");
        }
        assert!(matches!(unpack::<u64>(&encoded), Err(Refusal::Malformed { .. })), "bytes are left over");
        assert_eq!(unpack::<u64>(&[5, 0]), Err(Refusal::Version { known: 1, got: 5 }));
    }
}
