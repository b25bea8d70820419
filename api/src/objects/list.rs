//! Reads a provider's list of objects, and writes one page of a list that the gateway has filtered and merged.
//!
//! The objects are those that a provider stores, such as files and batches. A merged list spans several provider
//! accounts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::routes::Route;
use crate::endpoint::Dialect;
use crate::error::Malformed;

/// The page size if the client sets none. OpenAI's list of files is the exception: its default is its max.
const DEFAULT_LIMIT: u32 = 20;
/// The max number of `ids` in a request (`anthropic`, `file_list_params.py`).
const MAX_IDS: usize = 100;

/// The name and value of a query parameter.
pub type Parameter = (String, String);

/// The names in one dialect's lists.
#[derive(Clone, Copy, Debug)]
pub struct Format {
    /// The member that has the objects.
    objects: &'static str,
    /// The member that identifies an object.
    pub id: &'static str,
    /// The parameter for the page size.
    pub limit: &'static str,
    /// The parameter that continues a list, unless a page has `next_page`.
    cursor: &'static str,
}

impl Format {
    /// The format of a list endpoint.
    pub fn of(route: &Route) -> Self {
        if route.dialect == Dialect::Gemini {
            let objects = if route.collection == "batches" { "operations" } else { route.collection };
            return Self { objects, id: "name", limit: "pageSize", cursor: "pageToken" };
        }
        let cursor = if route.dialect == Dialect::Anthropic { "after_id" } else { "after" };
        Self { objects: "data", id: "id", limit: "limit", cursor }
    }

    /// Returns the objects of a provider's page, and the query parameter for the next page if there is one. `None` if
    /// it is not a page.
    pub fn read(self, body: &[u8]) -> Option<(Vec<Value>, Option<Parameter>)> {
        let mut page: serde_json::Map<String, Value> = serde_json::from_slice(body).ok()?;
        // Google omits an empty list.
        let objects: Vec<Value> =
            serde_json::from_value(page.remove(self.objects).unwrap_or(json!([]))).ok()?;
        let next = self.next_page(&page, &objects);
        Some((objects, next))
    }

    /// The query parameter that requests the page after `page`, whose objects are `objects`.
    fn next_page(self, page: &serde_json::Map<String, Value>, objects: &[Value]) -> Option<Parameter> {
        // Anthropic's files have `next_page` instead of `has_more` (`anthropic`, `SyncPageCursor`).
        if let Some(token) = page.get("next_page").and_then(Value::as_str)
            && !token.is_empty()
        {
            return Some(("page".to_owned(), token.to_owned()));
        }

        let has_more = page.get("has_more") == Some(&Value::Bool(true));
        // OpenAI and Anthropic continue after the ID of the last object. Gemini sends a token.
        let cursor = match objects.last() {
            Some(last) if has_more => last[self.id].as_str()?,
            Some(_) | None => page.get("nextPageToken")?.as_str()?,
        };
        if cursor.is_empty() { None } else { Some((self.cursor.to_owned(), cursor.to_owned())) }
    }
}

/// The name that an object's creator chose.
pub fn name(object: &Value) -> &str {
    ["filename", "displayName", "name"].iter().find_map(|name| object[name].as_str()).unwrap_or_default()
}

/// The part of a list that a client requests.
#[derive(Debug, Default)]
pub struct Query {
    limit: usize,
    is_ascending: bool,
    after: Option<String>,
    before: Option<String>,
    /// The only objects to list, if the client names any. Anthropic takes them instead of paging parameters.
    pub ids: BTreeSet<String>,
    /// The other parameters, which the provider evaluates.
    pub filters: Vec<(String, String)>,
}

impl Query {
    /// Reads the paging parameters of any dialect.
    pub fn read(pairs: Vec<(String, String)>, max_limit: u32) -> Result<Self, Malformed> {
        // Only OpenAI's list of files has a max above 1,000. Its default page size is that max.
        let default = if max_limit > 1_000 { max_limit } else { DEFAULT_LIMIT };
        let mut query = Self { limit: default as usize, ..Self::default() };
        for (name, value) in pairs {
            match (name.as_str(), value.as_str()) {
                ("limit" | "pageSize", _) => {
                    let limit = value.parse().ok().filter(|limit| (1..=max_limit).contains(limit));
                    let invalid = || Malformed::at("limit", format!("`limit` must be from 1 to {max_limit}"));
                    query.limit = limit.ok_or_else(invalid)? as usize;
                }
                ("order", "asc" | "desc") => query.is_ascending = value == "asc",
                ("order", _) => return Err(Malformed::at("order", "`order` must be `asc` or `desc`")),
                ("after" | "after_id" | "page" | "pageToken", _) => query.after = Some(value),
                ("before" | "before_id", _) => query.before = Some(value),
                ("ids" | "ids[]", _) => _ = query.ids.insert(value),
                _ => query.filters.push((name, value)),
            }
        }
        if query.ids.len() > MAX_IDS {
            return Err(Malformed::at("ids", format!("`ids` can have at most {MAX_IDS} entries")));
        }
        // Objects that are requested by ID always fit in one page.
        query.limit = query.limit.max(query.ids.len());
        Ok(query)
    }

    /// Returns the requested page of `objects`, in which each account's objects are newest first. If the cursor's
    /// object has been deleted, the list starts again, which suits a client that deletes what it lists.
    pub fn page(&self, format: Format, mut objects: Vec<Value>) -> Value {
        objects.sort_by_cached_key(|object| Reverse(creation_time(object)));
        if self.is_ascending {
            objects.reverse();
        }

        let position = |id: &String| objects.iter().position(|object| object[format.id] == **id);
        // `start..end` are the objects between the cursors. The page is their first part, or their last when paging
        // back.
        let start = self.after.as_ref().and_then(position).map_or(0, |at| at + 1);
        let end = self.before.as_ref().and_then(position).unwrap_or(objects.len()).max(start);
        let length = self.limit.min(end - start);
        let is_backwards = self.before.is_some() && self.after.is_none();
        let data = if is_backwards { &objects[end - length..end] } else { &objects[start..start + length] };

        let first_id = data.first().map(|object| &object[format.id]);
        let last_id = data.last().map(|object| &object[format.id]);
        let has_more = length < end - start;
        let next_page = if has_more && !is_backwards { last_id } else { None };

        let is_gemini = format.objects != "data";
        if is_gemini {
            let mut page = json!({format.objects: data});
            if let Some(token) = next_page {
                page["nextPageToken"] = token.clone();
            }
            return page;
        }
        json!({
            "object": "list", "data": data, "first_id": first_id, "last_id": last_id,
            "has_more": has_more, "next_page": next_page,
        })
    }
}

/// A key that sorts objects by their creation time. OpenAI's times are numbers, and the others' are RFC 3339 in UTC.
fn creation_time(object: &Value) -> (Option<u64>, Option<String>) {
    let time =
        object.get("created_at").or(object.get("createTime")).unwrap_or(&object["metadata"]["createTime"]);
    (time.as_u64(), time.as_str().map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_follows_the_cursor() {
        #[rustfmt::skip]
        let rows = [
            ("",                    Ok(("dcba", false)), "newest first"),
            ("limit=2",             Ok(("dc", true)),    "the first page"),
            ("limit=2&after=c",     Ok(("ba", false)),   "the last page"),
            ("limit=1&before_id=b", Ok(("c", true)),     "backwards"),
            ("order=asc&after=c",   Ok(("d", false)),    "oldest first"),
            ("limit=1&after=gone",  Ok(("d", true)),     "a deleted cursor"),
            ("limit=0",             Err("limit"),        "too small"),
            ("order=up",            Err("order"),        "no such order"),
        ];
        for (query, expected, why) in rows {
            let objects =
                [("c", 3), ("a", 1), ("d", 4), ("b", 2)].map(|(id, at)| json!({"id": id, "created_at": at}));
            let query = Query::read(form_urlencoded::parse(query.as_bytes()).into_owned().collect(), 100);
            let got = query.map_err(|error| error.param.unwrap()).map(|query| {
                let page =
                    query.page(Format { objects: "data", id: "id", limit: "", cursor: "" }, objects.to_vec());
                let ids =
                    page["data"].as_array().unwrap().iter().map(|object| object["id"].as_str().unwrap());
                (ids.collect::<String>(), page["has_more"] == true)
            });
            assert_eq!(
                got,
                expected.map(|(ids, more)| (ids.to_owned(), more)).map_err(str::to_owned),
                "{why}"
            );
        }
    }
}
