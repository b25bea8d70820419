//! Lists a caller's stored objects, such as files and batches.
//!
//! A provider lists all objects of an *account*, which is a backend with one of its API keys. The gateway reads the
//! list of each account that the caller can reach, and keeps the caller's objects. It finds their owners in three ways:
//!
//! - Most objects have a name, to which the gateway added a prefix that marks the owner.
//! - Batches have no name, so the quota state remembers their owners.
//! - A batch's result files belong to the owner of the batch.
//!
//! An object's `Origin` is its owner and its account. A *grant* is the client's authorization for some route rules.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hashbrown::{HashMap, HashSet};
use http::{Response, StatusCode};
use serde_json::Value;
use tollgate_api::endpoint::Dialect;
use tollgate_api::objects::batches;
use tollgate_api::objects::list::{self, Format, Parameter, Query};
use tollgate_api::objects::routes::{Route, Segment};
use tollgate_crds::ObjectPolicy;
use tollgate_telemetry::context::RequestContext;

use super::{batch, endpoint};
use crate::json;
use crate::objects::batch::Viewer;
use tollgate_pipeline::Checked;
use tollgate_pipeline::call::Ingress;
use tollgate_pipeline::driver::{Admitted, Authorized};
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::objects::ObjectCipher;
use tollgate_pipeline::state::objects::ids::{self, BackendId, Origin};
use tollgate_pipeline::state::objects::scope::{OwnIds, Scope};
use tollgate_pipeline::{AccountClient, ResponseBody, jobs};

/// The max number of pages that are read from one account. The pages have everybody's objects, so the limit is high and
/// only stops an endless list.
const MAX_PAGES: usize = 100_000;
/// OpenAI's limit on a page of batches.
const MAX_BATCHES_PER_PAGE: u32 = 100;
/// The max number of accounts that are read at the same time.
const CONCURRENT_ACCOUNTS: usize = 8;

/// A request for a list.
#[derive(Clone, Copy)]
pub(super) struct Listing<'a> {
    pub(super) route: &'a Route,
    /// The max number of objects in one page.
    pub(super) max_limit: u32,
    pub(super) base_url: &'a str,
}

/// Responds with one page.
pub(super) async fn serve(
    Ingress { gateway, .. }: Ingress<'_>,
    Listing { route, max_limit, base_url }: Listing<'_>,
    grants: Vec<Authorized>,
    context: &mut RequestContext,
) -> Result<Checked<Response<ResponseBody>>, Refusal> {
    let pairs = grants.first().map_or_default(endpoint::query_of);
    let query = Query::read(pairs, max_limit).map_err(Refusal::Malformed)?;
    // These lists depend on the owners of batches, which another node may have just recorded.
    if route.collection == "batches" || (route.collection, route.dialect) == ("files", Dialect::OpenAi) {
        jobs::catch_up(gateway).await;
    }

    let mut reads = Vec::new();
    let mut seen = HashSet::new();
    let mut admissions = Vec::new();
    for grant in grants {
        let scope = Scope::new(gateway.cipher(), &grant.caller().consumer, ObjectPolicy::default());
        let admitted = grant.admit(context).await?;
        for account in admitted.accounts(route.dialect) {
            if seen.insert((account.candidate().backend.name.clone(), account.key())) {
                reads.push(Reader { account, scope: scope.clone(), route, base_url }.read(&query, max_limit));
            }
        }
        admissions.push(admitted);
    }

    let mut objects: Vec<Value> = stream::iter(reads).buffered(CONCURRENT_ACCOUNTS).try_concat().await?;
    // Several API keys may see the same objects at the provider, so remove duplicates.
    let mut ids = HashSet::new();
    let format = Format::of(route);
    objects.retain(|object| ids.insert(object[format.id].to_string()));

    let page = json(query.page(format, objects).to_string().into());
    Admitted::check_joint_response(&admissions, page, context).await
}

/// Reads the caller's objects in one account.
struct Reader<'a> {
    account: AccountClient,
    scope: Scope,
    route: &'a Route,
    base_url: &'a str,
}

/// Objects that are known to be the caller's, by the provider's ID.
type Known = HashMap<String, Origin>;

/// What has been looked up to find the owners of result files.
#[derive(Default)]
struct ResultFiles {
    /// The caller's batches. `None` until they are needed.
    batches: Option<Known>,
    /// The result files of those batches. `None` until they are needed.
    files: Option<Known>,
}

impl Reader<'_> {
    /// Returns the objects with the gateway's IDs.
    async fn read(self, query: &Query, max_limit: u32) -> Result<Vec<Value>, Refusal> {
        let format = Format::of(self.route);
        let is_batches = self.route.collection == "batches";
        // The wanted IDs are known in advance for batches, and if the query lists IDs. Reading then stops when all are
        // found. Otherwise every page is read, and each object's owner is found from its name or its batch.
        let has_known_ids = is_batches || !query.ids.is_empty();
        let mut wanted =
            if is_batches { self.batches() } else { self.decrypt_own(query.ids.iter().cloned()) };

        let mut filters = query.filters.clone();
        if query.ids.is_empty() || is_batches {
            filters.push((format.limit.to_owned(), max_limit.to_string()));
        } else {
            filters.extend(wanted.keys().map(|id| ("ids[]".to_owned(), id.clone())));
        }
        let path =
            self.route.segments.iter().map(|(Segment::Text(text) | Segment::Id(text))| &**text).collect();
        let mut pages = Pages::new(&self.account, path, format, filters);

        let mut owned = Vec::new();
        let mut results = ResultFiles::default();
        loop {
            if has_known_ids && wanted.is_empty() {
                break;
            }
            let Some(objects) = pages.next().await? else { break };
            for object in &objects {
                let origin = if has_known_ids {
                    object[format.id].as_str().and_then(|id| wanted.remove(id))
                } else if let Some(origin) = self.origin_of_name(list::name(object)) {
                    Some(origin)
                } else {
                    self.origin_of_result(object, &mut results).await?
                };
                owned.extend(origin.and_then(|origin| self.present(object, origin)));
            }
        }
        Ok(owned)
    }

    fn cipher(&self) -> &ObjectCipher {
        self.account.gateway().cipher()
    }

    fn backend(&self) -> BackendId {
        self.cipher().backend(&self.account.candidate().backend.name)
    }

    /// Decrypts gateway IDs, and keeps those that are the caller's and at this backend.
    fn decrypt_own(&self, ids: impl Iterator<Item = String>) -> Known {
        let backend = self.backend();
        let is_own = |origin: &Origin| {
            origin.account.backend == backend && self.scope.owners().any(|owner| owner == origin.owner)
        };
        let stored = ids.filter_map(|id| self.cipher().decrypt(&id)).filter(|(origin, _)| is_own(origin));
        stored.map(|(origin, id)| (id, origin)).collect()
    }

    /// The caller's batches at this backend.
    fn batches(&self) -> Known {
        self.decrypt_own(self.scope.owners().flat_map(|owner| jobs::ids_of(self.account.gateway(), owner)))
    }

    /// The origin of an object, if its name is marked as the caller's.
    fn origin_of_name(&self, name: &str) -> Option<Origin> {
        self.scope.owners().find_map(|owner| self.cipher().origin_of_name(name, owner, self.backend()))
    }

    /// The origin of a file that one of the caller's batches wrote. The file's name may contain the batch's ID. If it
    /// does not, the account's batches are read to find their result files.
    async fn origin_of_result(
        &self,
        file: &Value,
        found: &mut ResultFiles,
    ) -> Result<Option<Origin>, Refusal> {
        let name = list::name(file);
        // A file with an owner's prefix was uploaded, and belongs to somebody else.
        if !batches::is_result_file(file) || ids::without_name_prefix(name).is_some() {
            return Ok(None);
        }

        let own = found.batches.get_or_insert_with(|| self.batches());
        if let Some(batch) = batches::id_in_file_name(name) {
            return Ok(own.get(batch).copied());
        }
        if found.files.is_none() {
            found.files = Some(self.result_files(own.clone()).await?);
        }
        Ok(found.files.as_ref().and_then(|files| files.get(file["id"].as_str()?).copied()))
    }

    /// Reads the account's batches until all of `own` are found, and returns their result files.
    async fn result_files(&self, mut own: Known) -> Result<Known, Refusal> {
        let format = Format::of(self.route);
        let mut files = Known::new();
        let limit = (format.limit.to_owned(), MAX_BATCHES_PER_PAGE.to_string());
        let mut pages = Pages::new(&self.account, vec!["batches"], format, vec![limit]);
        while !own.is_empty()
            && let Some(page) = pages.next().await?
        {
            for batch in &page {
                if let Some(origin) = batches::id(batch).and_then(|id| own.remove(id)) {
                    files.extend(batches::result_files(batch).map(|id| (id.to_owned(), origin)));
                }
            }
        }
        Ok(files)
    }

    /// Replaces the provider's IDs in an object with the gateway's.
    fn present(&self, object: &Value, origin: Origin) -> Option<Value> {
        let text = object.to_string().into();
        let scope = self.scope.clone();
        let shown = if self.route.collection == "batches" {
            batch::present(&text, Viewer { cipher: self.cipher(), scope }, origin, self.base_url)
        } else {
            scope.into_rewriter(origin, OwnIds::Stored).rewrite(&text)
        };
        serde_json::from_slice(&shown).ok()
    }
}

/// The pages of one of an account's lists.
struct Pages<'a> {
    account: &'a AccountClient,
    path: Vec<&'a str>,
    format: Format,
    filters: Vec<Parameter>,
    cursor: Option<Parameter>,
    /// The number of pages that have been requested.
    count: usize,
}

impl<'a> Pages<'a> {
    const fn new(
        account: &'a AccountClient,
        path: Vec<&'a str>,
        format: Format,
        filters: Vec<Parameter>,
    ) -> Self {
        Self { account, path, format, filters, cursor: None, count: 0 }
    }

    /// Returns the objects of the next page.
    async fn next(&mut self) -> Result<Option<Vec<Value>>, Refusal> {
        // A page without a cursor was the last.
        if self.count > 0 && self.cursor.is_none() {
            return Ok(None);
        }
        if self.count == MAX_PAGES {
            let name = self.path.join("/");
            return Err(self
                .account
                .invalid(&format!("the account's list of {name} has more than {MAX_PAGES} pages")));
        }

        self.count += 1;
        let pairs: Vec<_> = self.filters.iter().cloned().chain(self.cursor.take()).collect();
        let collection = self.path.last().copied().unwrap_or_default();
        let page = match self.account.get(&self.path, &pairs).await {
            Err(Refusal::Upstream {
                status: StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED,
                ..
            }) => {
                self.account.record_list(collection, false);
                return Ok(None);
            }
            // The backend stores nothing for this client.
            Err(Refusal::MissingCredential { .. }) => return Ok(None),
            Err(_) if !self.account.may_store(collection) => return Ok(None),
            page => page?,
        };
        self.account.record_list(collection, true);

        let (objects, cursor) =
            self.format.read(&page).ok_or_else(|| self.account.invalid("it is not a list"))?;
        // The last parameter was this page's own cursor. Getting it back would repeat the page forever.
        if cursor.is_some() && cursor.as_ref() == pairs.last() {
            return Err(self.account.invalid("its list repeats a page"));
        }
        self.cursor = cursor;
        Ok(Some(objects))
    }
}
