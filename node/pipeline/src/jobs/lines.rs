//! Reads a provider's file of JSON lines, with one line in memory at a time.

use bytes::{Bytes, BytesMut};
use http::Method;
use http_body_util::BodyExt as _;
use tollgate_api::error::Malformed;

use crate::call::response::PermitBody;
use crate::pools::Permit;
use crate::refusal::Refusal;
use crate::steps::send::account::{AccountClient, AccountRequest, Payload, TIMEOUT};

/// How many times a line counts toward the memory limit: once in the buffer, and once for a copy that the caller edits.
const LINE_COPIES: usize = 2;

/// A file that is being downloaded.
pub struct Lines<'a> {
    account: &'a AccountClient,
    /// `None` after its end.
    body: Option<PermitBody>,
    /// The bytes that have been downloaded, but not yet returned as a line.
    pending: BytesMut,
    max_line_bytes: usize,
    /// Accounts for the longest line so far.
    memory: Permit,
    /// The number of the last line, from 1.
    pub number: u64,
}

impl<'a> Lines<'a> {
    pub async fn open(
        account: &'a AccountClient,
        segments: &[&str],
        max_line_bytes: usize,
    ) -> Result<Self, Refusal> {
        let request = AccountRequest { method: Method::GET, segments, query: &[], payload: Payload::Empty };
        let body = Some(account.send(request).await?.into_body());
        Ok(Self {
            account,
            body,
            pending: BytesMut::new(),
            max_line_bytes,
            memory: account.memory.sibling(),
            number: 0,
        })
    }

    /// Returns the next line that is not blank, without its line break.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        while self.body.is_some() || !self.pending.is_empty() {
            // Other requests share this thread.
            tokio::task::consume_budget().await;
            let mut line = self.read_line().await?;
            self.number += 1;
            line.truncate(line.trim_ascii_end().len());
            if !line.is_empty() {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    async fn read_line(&mut self) -> Result<Bytes, Refusal> {
        // The length of the start of `pending` that is known to have no line break.
        let mut searched = 0;
        loop {
            let end = memchr::memchr(b'\n', &self.pending[searched..]).map(|at| searched + at + 1);
            searched = self.pending.len();
            // The permit grows to cover the buffer, and never shrinks.
            self.memory.grow((searched * LINE_COPIES).saturating_sub(self.memory.amount()))?;
            if end.unwrap_or(searched) > self.max_line_bytes {
                let message =
                    format!("line {} is longer than {} bytes", self.number + 1, self.max_line_bytes);
                return Err(Refusal::Malformed(Malformed::at("input_file_id", message)));
            }
            if let Some(end) = end {
                return Ok(self.pending.split_to(end).freeze());
            }
            // The last line may lack its line break.
            let Some(body) = &mut self.body else { return Ok(self.pending.split_to(searched).freeze()) };
            match tokio::time::timeout(TIMEOUT, body.frame()).await {
                Ok(Some(Ok(frame))) => {
                    self.pending.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
                }
                Ok(None) => self.body = None,
                Ok(Some(Err(_))) | Err(_) => return Err(self.account.invalid("the download is incomplete")),
            }
        }
    }
}
