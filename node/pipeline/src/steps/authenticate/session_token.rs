//! The tokens that Tollgate issues to people who have signed in.
//!
//! A token is its content, encrypted with the cluster's key. Any node can read it, and none stores it. The kind and the
//! issuer are authenticated too, so a token of one kind is never accepted as another.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tollgate_cluster::identity::ClusterId;
use tollgate_cluster::identity::secret::{ClusterSecret, Purpose};
use tollgate_cluster::member::Member;
use tollgate_crds::SignIn;
use tollgate_ratelimit::time::Timestamp;
use tollgate_runtime::clock;

/// What a token is for.
#[derive(Clone, Copy, Debug)]
pub enum TokenKind {
    /// Authenticates a person in the admin API.
    Session,
    /// Authenticates a person on the client port. It is handed to coding agents, so it has no role.
    Model,
    /// Obtains new tokens, if the provider agrees.
    Refresh,
    /// The `state` parameter of a sign-in that is in progress.
    State,
}

/// Why a token is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidToken {
    /// It was modified, or is from another cluster or provider.
    Unknown,
    /// Its time has passed, or the cluster key was rotated since it was issued.
    Expired,
}

/// Encrypts and decrypts the tokens of one provider's people.
pub struct TokenCipher<'a> {
    secret: ClusterSecret,
    cluster: ClusterId,
    /// The oldest version of the secret whose tokens are valid.
    oldest_version: u32,
    issuer: &'a str,
}

impl TokenKind {
    /// The text that every token of this kind starts with.
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Session => "tollgate-session.",
            Self::Model => "sk-tollgate-user.",
            Self::Refresh => "tollgate-refresh.",
            Self::State => "tollgate-state.",
        }
    }
}

impl<'a> TokenCipher<'a> {
    pub fn new(member: &Member, sign_in: &'a SignIn) -> Self {
        let keyring = member.node.keyring();
        let oldest_version = keyring.oldest_sign_in_version(Timestamp(clock::unix_ms()));
        Self { secret: keyring.secret(), cluster: keyring.cluster(), oldest_version, issuer: &sign_in.issuer }
    }

    pub fn encrypt(&self, kind: TokenKind, content: &impl Serialize, expires_ms: u64) -> String {
        let plain = serde_json::to_vec(&(expires_ms, content)).expect("tokens hold plain data");
        let encrypted =
            self.secret.encrypt_named(self.cluster, Purpose::Sessions, (&plain, &self.name(kind)));
        format!("{}{}", kind.prefix(), BASE64.encode(encrypted))
    }

    /// Returns the token's expiry in Unix milliseconds, and its content.
    pub fn decrypt<T: DeserializeOwned>(
        &self,
        kind: TokenKind,
        token: &str,
    ) -> Result<(u64, T), InvalidToken> {
        let encoded = token.strip_prefix(kind.prefix()).ok_or(InvalidToken::Unknown)?;
        let encrypted = BASE64.decode(encoded).map_err(|_| InvalidToken::Unknown)?;
        let plain =
            self.secret.decrypt_named(self.cluster, Purpose::Sessions, (&encrypted, &self.name(kind)));
        let plain = plain.map_err(|_| InvalidToken::Unknown)?;
        let (expires_ms, content): (u64, T) =
            serde_json::from_slice(&plain).map_err(|_| InvalidToken::Unknown)?;

        let has_valid_key =
            ClusterSecret::version_of(&encrypted).is_ok_and(|version| version >= self.oldest_version);
        if has_valid_key && clock::unix_ms() < expires_ms {
            Ok((expires_ms, content))
        } else {
            Err(InvalidToken::Expired)
        }
    }

    /// The associated data of a token, which binds it to its kind and issuer.
    fn name(&self, kind: TokenKind) -> String {
        format!("{}{}", kind.prefix(), self.issuer)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn a_token_is_valid_only_unchanged_and_for_its_kind_and_issuer() {
        let secret = ClusterSecret::random();
        let cluster = ClusterId::random();
        let cipher = TokenCipher { secret: secret.clone(), cluster, oldest_version: 0, issuer: "a" };
        let read = |cipher: &TokenCipher<'_>, kind, token: &str| {
            cipher.decrypt::<u8>(kind, token).map(|(_, content)| content)
        };
        let token = cipher.encrypt(TokenKind::Model, &7, u64::MAX);
        assert_eq!(read(&cipher, TokenKind::Model, &token), Ok(7));

        let relabelled = token.replace(TokenKind::Model.prefix(), TokenKind::Session.prefix());
        assert_eq!(read(&cipher, TokenKind::Session, &relabelled), Err(InvalidToken::Unknown));
        let overlapping = TokenCipher { secret: secret.rotated(), ..cipher };
        assert_eq!(read(&overlapping, TokenKind::Model, &token), Ok(7));
        let rotated = TokenCipher { oldest_version: 1, ..overlapping };
        assert_eq!(read(&rotated, TokenKind::Model, &token), Err(InvalidToken::Expired));
        let other = TokenCipher { secret, issuer: "b", ..cipher };
        assert_eq!(read(&other, TokenKind::Model, &token), Err(InvalidToken::Unknown));
        let expired = cipher.encrypt(TokenKind::Model, &7, 1);
        assert_eq!(read(&cipher, TokenKind::Model, &expired), Err(InvalidToken::Expired));

        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..2_000 {
            let mut changed = token.clone();
            let at = random.random_range(0..token.len());
            changed.replace_range(
                at..random.random_range(at..=token.len()),
                &random.random::<char>().to_string(),
            );
            assert_eq!(read(&cipher, TokenKind::Model, &changed).is_ok(), changed == token, "{changed}");
        }
    }
}
