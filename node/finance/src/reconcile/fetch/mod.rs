//! Reads a provider's usage and cost reports. A report that is incomplete in any way is an error.

mod anthropic;
mod openai;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tollgate_crds::{BillingAccount, Egress, ReportProvider};

use super::invoice::{Day, Invoice, InvoiceLine, Item, PerType, today};

/// The time limit for all requests of one account, including their retries.
const TOTAL_TIMEOUT: Duration = Duration::from_mins(4);
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
const MAX_ATTEMPTS: u32 = 6;
/// The delay before a retry, unless the response has `Retry-After`. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAGE_BYTES: usize = 64 << 20;
const MAX_ROWS: usize = 1_000_000;
const MAX_MESSAGE_CHARS: usize = 300;

type Parameters = Vec<(&'static str, String)>;

/// Calls one account's API.
struct Client<'a> {
    account: &'a BillingAccount,
    headers: HeaderMap,
}

/// Both providers page their reports by `next_page`, and their lists of keys by `last_id`.
#[derive(Deserialize)]
struct Page<T> {
    data: Vec<T>,
    has_more: Option<bool>,
    #[serde(rename = "next_page")]
    next: Option<String>,
    last_id: Option<String>,
    data_refreshed_at: Option<String>,
}

/// The rows of all pages. `refreshed_at` is the oldest `data_refreshed_at` of any page: the time at which the provider
/// last updated the report.
struct Fetched<T> {
    rows: Vec<T>,
    refreshed_at: Option<jiff::Timestamp>,
}

/// The first day that a provider may not have closed.
/// Anthropic's reports lag by up to a day, and OpenAI states no delay.
pub(super) fn open_from(provider: ReportProvider) -> Day {
    today().saturating_sub(if provider == ReportProvider::Anthropic { 1 } else { 2 })
}

/// Fetches an account's charges. An error never contains the admin key.
pub(super) async fn invoice(account: &BillingAccount, days: &Range<Day>) -> Result<Invoice, String> {
    let invoice = Invoice { open_from: open_from(account.provider), ..Invoice::default() };
    let read = async {
        match account.provider {
            ReportProvider::OpenAi => openai::read(account, days, invoice).await,
            ReportProvider::Anthropic => anthropic::read(account, days, invoice).await,
        }
    };
    let result = tokio::time::timeout(TOTAL_TIMEOUT, read).await;
    let result = result.unwrap_or_else(|_| {
        Err(format!("the provider's reports took more than {TOTAL_TIMEOUT:?}; try a shorter period"))
    });
    let mut invoice = result.map_err(|error| redact(account, &error))?;
    mark_usage_without_key(account, &mut invoice);
    Ok(invoice)
}

/// Excludes the usage that has no API key, if the account says so. Otherwise adds a note if there is any.
fn mark_usage_without_key(account: &BillingAccount, invoice: &mut Invoice) {
    // OpenAI's fees, such as those for storage, have no key although they are for the API.
    let is_usage =
        |line: &InvoiceLine| line.item != Item::Fee || account.provider == ReportProvider::Anthropic;
    let lines = invoice.lines.iter_mut().filter(|line| line.key.is_empty() && is_usage(line));
    if account.excludes_usage_without_key {
        for line in lines {
            line.model = format!("usage without an API key: {}", line.model);
            line.is_excluded = true;
            // The account's setting comes before any BillMapping.
            line.is_mapped = true;
        }
    } else if lines.into_iter().any(|line| line.item != Item::Fee && line.nano_usd != 0) {
        let note =
            "some usage has no API key; to leave it out, set `excludeUsageWithoutKey` in the BillingAccount";
        invoice.notes.push(note.to_owned());
    }
}

/// Hides the admin key, and the possible keys in the path of the account's URL.
fn redact(account: &BillingAccount, text: &str) -> String {
    // The scheme, an empty segment and the host come before the path.
    let in_path = account.url.split('/').skip(3).filter(|segment| tollgate_crds::may_be_key(segment));
    let secrets = in_path.chain([account.admin_key.expose()]);
    secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "[redacted]"))
}

/// The note that the report shows if the provider's API keys cannot be listed. The amounts do not depend on them.
fn without_keys(error: &str) -> String {
    format!("the provider's keys cannot be told from the gateway's: {error}")
}

impl<'a> Client<'a> {
    fn new(account: &'a BillingAccount, headers: &[(&'static str, &str)]) -> Result<Self, String> {
        let header = |(name, value): &(&'static str, &str)| {
            let value = HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| "the admin key is not valid in a header")?;
            Ok::<_, String>((HeaderName::from_static(name), value))
        };
        Ok(Self { account, headers: headers.iter().map(header).collect::<Result<_, _>>()? })
    }

    /// Reads all pages. `cursor` is the name of the parameter that selects a page.
    async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        parameters: &Parameters,
        cursor: &str,
    ) -> Result<Fetched<T>, String> {
        let mut all = Fetched { rows: Vec::new(), refreshed_at: None };
        let mut seen = BTreeSet::new();
        let mut next = None::<String>;
        loop {
            let pairs = parameters
                .iter()
                .map(|(name, value)| (*name, value))
                .chain(next.as_ref().map(|next| (cursor, next)));
            let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
            let body = self.get(path, &query).await.map_err(|error| format!("GET {path}: {error}"))?;
            let page: Page<T> = serde_json::from_slice(&body)
                .map_err(|error| redact(self.account, &format!("GET {path}: invalid response: {error}")))?;

            all.rows.extend(page.data);
            if let Some(Ok(refreshed_at)) =
                page.data_refreshed_at.as_deref().map(str::parse::<jiff::Timestamp>)
            {
                let earliest = all.refreshed_at.unwrap_or(refreshed_at).min(refreshed_at);
                all.refreshed_at = Some(earliest);
            }

            // Without `has_more`, a cursor for the next page means that there is more.
            if !page.has_more.unwrap_or(page.next.is_some()) {
                return Ok(all);
            }
            next = page.next.or(page.last_id);
            let is_new = next.as_ref().is_some_and(|next| seen.insert(next.clone()));
            if !is_new {
                return Err(format!("GET {path}: the response has more pages, but no new cursor"));
            }
            if all.rows.len() > MAX_ROWS {
                return Err(format!("GET {path}: more than {MAX_ROWS} rows; try a shorter period"));
            }
        }
    }

    /// Repeats a request after a rate limit, a server error or a lost connection.
    async fn get(&self, path: &str, query: &str) -> Result<Bytes, String> {
        let mut attempt = 1;
        loop {
            let (error, pause) = match self.send(path, query).await {
                Ok(response) if response.status().is_success() => return Ok(response.into_body()),
                Ok(response)
                    if response.status() == StatusCode::TOO_MANY_REQUESTS
                        || response.status().is_server_error() =>
                {
                    (self.describe(&response), retry_after(response.headers()))
                }
                Ok(response) => return Err(self.describe(&response)),
                Err(error) => (error, None),
            };
            let pause = pause.unwrap_or(FIRST_PAUSE * (1 << (attempt - 1)));
            if attempt == MAX_ATTEMPTS || pause > TOTAL_TIMEOUT {
                return Err(format!("{error} (attempt {attempt})"));
            }
            attempt += 1;
            tokio::time::sleep(pause).await;
        }
    }

    async fn send(&self, path: &str, query: &str) -> Result<Response<Bytes>, String> {
        let request = Request::get(format!("{}{path}?{query}", self.account.url)).body(Bytes::new());
        let mut request = request.map_err(|error| error.to_string())?;
        request.headers_mut().clone_from(&self.headers);
        let exchange = tollgate_upstream::send_once(request, &Egress::Environment, MAX_PAGE_BYTES);
        let result = tokio::time::timeout(REQUEST_TIMEOUT, exchange).await;
        result
            .map_err(|_| format!("no response within {REQUEST_TIMEOUT:?}"))?
            .map_err(|error| error.to_string())
    }

    /// The status and the error message of a failed response.
    fn describe(&self, response: &Response<Bytes>) -> String {
        let body: serde_json::Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let message = body["error"]["message"].as_str().or(body["error"].as_str()).unwrap_or_default();
        let message: String = redact(self.account, message).chars().take(MAX_MESSAGE_CHARS).collect();
        format!("{}: {message}", response.status()).trim_end_matches([':', ' ']).to_owned()
    }
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    let seconds = text.trim().parse().ok()?;
    Duration::try_from_secs_f64(seconds).ok()
}

fn check_currency(currency: &str) -> Result<(), String> {
    if currency.eq_ignore_ascii_case("usd") {
        Ok(())
    } else {
        Err(format!("the report's currency is {currency}, but the ledger's is USD"))
    }
}

/// Splits a row of a usage report into one line per token type. Only the first line counts the requests.
fn token_lines(line: InvoiceLine, requests: u64, tokens: PerType<u64>) -> impl Iterator<Item = InvoiceLine> {
    let items = [(Item::Input, requests), (Item::CachedInput, 0), (Item::CacheWrite, 0), (Item::Output, 0)];
    items.into_iter().zip(tokens).map(move |((item, requests), tokens)| InvoiceLine {
        item,
        tokens,
        requests,
        ..line.clone()
    })
}
