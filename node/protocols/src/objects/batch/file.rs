//! Checks the input file of an OpenAI batch. The file is read back from the provider, so it does not matter how it was
//! uploaded. If a request must be changed, for example because its model is renamed, the batch gets a copy of the file.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::Value;
use tollgate_api::objects::batches;
use tollgate_telemetry::context::RequestContext;

use super::check::{Checker, invalid, locate};
use tollgate_pipeline::driver::BatchFile;
use tollgate_pipeline::jobs::lines::Lines;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::objects::scope::Scope;
use tollgate_pipeline::{AccountClient, AccountRequest, Checked, TIMEOUT};

/// The max size of an input file. OpenAI's limit is 200 MB.
const MAX_BYTES: u64 = 200 * 1024 * 1024;
/// OpenAI deletes a batch's input after 30 days. Azure keeps it, and allows only 500 files that do not expire. These
/// are the fields from its batch guide, with the shortest time that it takes: 14 days.
const AZURE_EXPIRY: [(&str, &str); 2] =
    [("expires_after.seconds", "1209600"), ("expires_after.anchor", "created_at")];
/// The min time between two requests for the status of an uploaded copy.
const MIN_STATUS_INTERVAL: Duration = Duration::from_millis(250);

/// A file at a provider, and what is needed to check its lines.
pub(super) struct InputFile<'a> {
    pub(super) account: &'a AccountClient,
    pub(super) id: &'a str,
    /// Translates the gateway's object IDs in a line to the provider's.
    pub(super) scope: &'a Scope,
    /// The prefix that marks a file's name as the owner's.
    pub(super) name_prefix: String,
}

/// One line of an input file.
struct CheckedLine {
    /// The line as it is in the file, without its line break.
    original: Bytes,
    /// The line as the provider must get it, with a line break.
    rewritten: Checked<Bytes>,
}

impl InputFile<'_> {
    /// Checks every line. Returns the provider's ID of the copy, if one was needed.
    pub(super) async fn check(
        &self,
        checker: &mut Checker<'_>,
        context: &mut RequestContext,
    ) -> Result<Option<String>, Refusal> {
        let mut lines = self.open().await?;
        let mut is_changed = false;
        let mut original_bytes = 0;
        let mut rewritten_bytes = 0;
        while let Some(CheckedLine { original, rewritten }) = self.next(&mut lines, checker, context).await? {
            // The comparison leaves out the line break that only `rewritten` has.
            is_changed |= original != rewritten[..rewritten.len() - 1];
            original_bytes += original.len() as u64;
            rewritten_bytes += rewritten.len() as u64;
            if original_bytes > MAX_BYTES {
                return Err(invalid(format!("the input file is larger than {MAX_BYTES} bytes")));
            }
        }
        if !is_changed {
            return Ok(None);
        }

        let expiry: &[_] = if self.account.is_azure() { &AZURE_EXPIRY } else { &[] };
        let file = match self.copy(rewritten_bytes, expiry, checker, context).await {
            // An older `api-version` may not know the fields.
            Err(Refusal::Upstream { status: StatusCode::BAD_REQUEST, .. }) if !expiry.is_empty() => {
                self.copy(rewritten_bytes, &[], checker, context).await?
            }
            file => file?,
        };

        let id = file["id"].as_str().unwrap_or_default().to_owned();
        if let Err(refusal) = self.wait_until_processed(&id, file).await {
            self.account.delete_file(&id).await;
            return Err(refusal);
        }
        Ok(Some(id))
    }

    /// Polls the status of an uploaded file. Azure takes a file for a batch only when its status is `processed` (its
    /// batch guide, "Track file upload status").
    async fn wait_until_processed(&self, id: &str, mut file: Value) -> Result<(), Refusal> {
        let account = self.account;
        let started = Instant::now();
        loop {
            match file["status"].as_str() {
                Some("pending" | "running") => {}
                Some("uploaded") if account.is_azure() => {}
                Some("error") => {
                    let details = file["status_details"].as_str().unwrap_or("no reason given");
                    return Err(invalid(format!("the provider rejected the input file: {details}")));
                }
                Some(_) | None => return Ok(()),
            }
            if started.elapsed() > TIMEOUT {
                return Err(Refusal::UpstreamTimeout {
                    backend: account.candidate().backend.name.to_string(),
                    timeout: TIMEOUT,
                });
            }
            // The pause grows with the time waited, so that a slow file costs few requests.
            tokio::time::sleep(MIN_STATUS_INTERVAL.max(started.elapsed() / 8)).await;
            file = serde_json::from_slice(&account.get(&["files", id], &[]).await?).unwrap_or_default();
        }
    }

    /// Starts to download the file.
    async fn open(&self) -> Result<Lines<'_>, Refusal> {
        Lines::open(self.account, &["files", self.id, "content"], self.account.gateway().limits.body_bytes)
            .await
    }

    /// Reads and checks the next line. Returns `None` at the end of the file.
    async fn next(
        &self,
        lines: &mut Lines<'_>,
        checker: &mut Checker<'_>,
        context: &mut RequestContext,
    ) -> Result<Option<CheckedLine>, Refusal> {
        let Some(line) = lines.next().await? else { return Ok(None) };
        let new_line = async {
            if std::str::from_utf8(&line).is_err() || line.contains(&0) {
                return Err(invalid("this is not UTF-8; save the file with that encoding"));
            } else if line.starts_with(b"[") {
                return Err(invalid("expected one request per line (JSONL), not an array"));
            }
            // Azure requires `endpoint`, but takes the API from the file (its batch guide for Python).
            // The checker has no model yet only at the first line.
            if self.account.is_azure() && checker.upstream_model().is_none() {
                checker.endpoint = batches::endpoint_of_line(&line).map_err(Refusal::Malformed)?;
            }
            // A line wraps a request body, which is at `range`. Only that part is checked and replaced.
            let range = batches::request_of_line(checker.endpoint, &line).map_err(Refusal::Malformed)?;
            let request = self.scope.clone().resolve(&line.slice(range.clone()))?;
            let request = checker.check(request, context).await?;
            Ok(request
                .map(|request| [&line[..range.start], &request, &line[range.end..], b"\n"].concat().into()))
        };
        let new_line =
            new_line.await.map_err(|refusal| locate(refusal, &format!("line {}", lines.number)))?;
        Ok(Some(CheckedLine { original: line, rewritten: new_line }))
    }

    /// Uploads the checked lines, which have `length` bytes, while they are downloaded again. `fields` are added to
    /// the form. Returns the provider's file object.
    async fn copy(
        &self,
        length: u64,
        fields: &[(&'static str, &'static str)],
        checker: &mut Checker<'_>,
        context: &mut RequestContext,
    ) -> Result<Value, Refusal> {
        // The lines pass the checker a second time, and must not be counted twice.
        checker.restart();

        let account = self.account;
        let (file, payload) = BatchFile::start(&self.name_prefix, fields, length);
        let feed = async {
            let mut lines = self.open().await?;
            while let Some(line) = self.next(&mut lines, checker, context).await? {
                if !file.push(line.rewritten).await {
                    break; // The provider has stopped reading, and its response tells why.
                }
            }
            Ok::<_, Refusal>(file.finish().await)
        };

        let upload = async {
            let response = account
                .send(AccountRequest { method: Method::POST, segments: &["files"], query: &[], payload })
                .await?;
            account.collect(response.into_body()).await
        };

        let (is_complete, file) = tokio::try_join!(feed, upload)?;
        let file: Value = serde_json::from_slice(&file).unwrap_or_default();
        if !is_complete || !file["id"].is_string() {
            return Err(account.invalid("it did not store the batch's input"));
        }
        Ok(file)
    }
}
