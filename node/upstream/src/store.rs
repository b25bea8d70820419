//! Blocking access to a directory or an S3-compatible store, for exports and backups. A file appears only when it is
//! complete. File names may contain `/`.
//!
//! S3 requests are signed with Tollgate's AWS credential chain, which honors `AWS_PROFILE`. A node's profile may be
//! meant only for Bedrock, so a denied request is tried again with the chain of `object_store`, which ignores profiles.

use std::fs::DirBuilder;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use object_store::aws::AmazonS3Builder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt as _, PutMode, PutPayload, RetryConfig};
use ring::digest::{Context, SHA256};

use crate::aws::s3::{self, S3Credentials};
use crate::outbound;

/// Larger files are transferred in parts of this size. S3 requires at least 5 MiB per part, and `outbound::call`
/// accepts responses of at most 8 MiB.
pub const PART_BYTES: usize = 6 << 20;
const CALL_TIMEOUT: Duration = Duration::from_mins(2);

/// A directory, or a prefix in a bucket.
pub struct Store {
    objects: Box<dyn ObjectStore>,
    /// The same bucket with the credential chain of `object_store`. It is set only if that may find another identity.
    fallback: Option<Box<dyn ObjectStore>>,
    /// Whether all operations use `fallback`. The first operation that succeeds decides.
    uses_fallback: OnceLock<bool>,
    prefix: Path,
}

impl Store {
    /// Like `open`, but creates a missing directory with the permissions `mode`. If a file has that path, `open`
    /// reports the error.
    pub fn create(location: &str, mode: u32) -> Result<Self, String> {
        if let Some(directory) = directory_of(location)
            && !std::path::Path::new(directory).is_file()
        {
            let created = DirBuilder::new().recursive(true).mode(mode).create(directory);
            created.map_err(|error| format!("{directory}: {error}"))?;
        }
        Self::open(location)
    }

    /// Opens a directory, or `s3://bucket/prefix` with the `AWS_*` variables and the default credential chain.
    pub fn open(location: &str) -> Result<Self, String> {
        if let Some(directory) = directory_of(location) {
            if !std::fs::metadata(directory).map_err(|error| format!("{directory}: {error}"))?.is_dir() {
                return Err(format!("{directory} is not a directory"));
            }
            let objects = LocalFileSystem::new_with_prefix(directory).map_err(|error| error.to_string())?;
            let objects = Box::new(objects.with_fsync(true));
            return Ok(Self {
                objects,
                fallback: None,
                uses_fallback: OnceLock::new(),
                prefix: Path::default(),
            });
        }
        let rest = location.strip_prefix("s3://").filter(|rest| !rest.is_empty() && !rest.starts_with('/'));
        let rest = rest.ok_or("expected a folder or s3://BUCKET/PREFIX")?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let builder = AmazonS3Builder::from_env()
            .with_bucket_name(bucket)
            .with_http_connector(StoreClient)
            // Not every S3-compatible server has `DeleteObjects`.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 2, ..RetryConfig::default() });
        let build = |builder: AmazonS3Builder| -> Result<Box<dyn ObjectStore>, String> {
            Ok(Box::new(builder.build().map_err(|error| error.to_string())?))
        };
        let credentials = S3Credentials::from_env();
        credentials.check_variables()?;
        let fallback = credentials.may_differ_from_library().then(|| build(builder.clone())).transpose()?;
        let objects = build(builder.with_credentials(Arc::new(credentials)))?;
        Ok(Self { objects, fallback, uses_fallback: OnceLock::new(), prefix: prefix.into() })
    }

    /// Runs one operation. Until one has succeeded, an operation that is denied is repeated with `fallback`.
    fn call<T>(&self, operation: impl AsyncFn(&dyn ObjectStore) -> object_store::Result<T>) -> io::Result<T> {
        block_on(async move {
            let Some(fallback) = self.fallback.as_deref() else { return operation(&*self.objects).await };
            if let Some(&uses_fallback) = self.uses_fallback.get() {
                return operation(if uses_fallback { fallback } else { &*self.objects }).await;
            }

            match operation(&*self.objects).await {
                Ok(result) => {
                    self.uses_fallback.get_or_init(|| false);
                    Ok(result)
                }
                Err(denial) if is_denial(&denial) => {
                    let Ok(result) = operation(fallback).await else { return Err(denial) };
                    self.uses_fallback.get_or_init(|| true);
                    tracing::warn!(
                        "S3 requests are signed without the AWS profile, by the identity of the environment or the machine: {denial}"
                    );
                    Ok(result)
                }
                Err(error) => Err(error),
            }
        })
    }

    /// The size of a file, or `None` if it does not exist.
    pub fn size(&self, name: &str) -> io::Result<Option<u64>> {
        self.call(async |objects| match objects.head(&self.path(name)).await {
            Ok(metadata) => Ok(Some(metadata.size)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        })
    }

    /// Whether the file exists and has this size. Any error gives `false`, such as the denial that write-only
    /// credentials get.
    pub fn has(&self, name: &str, size: u64) -> bool {
        self.size(name).is_ok_and(|found| found == Some(size))
    }

    /// The names of the files in a directory, in any order.
    pub fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let listed =
            self.call(async |objects| objects.list_with_delimiter(Some(&self.path(directory))).await)?;
        Ok(listed.objects.iter().filter_map(|file| file.location.filename()).map(str::to_owned).collect())
    }

    /// Copies a file of this size to `output`. Returns the SHA-256 context that has seen all its bytes.
    pub fn read(&self, name: &str, size: u64, mut output: impl Write) -> io::Result<Context> {
        let path = self.path(name);
        let mut context = Context::new(&SHA256);
        for start in (0..size).step_by(PART_BYTES) {
            // Some S3-compatible servers do not respond correctly to range requests, so avoid them if possible.
            let part = if size <= PART_BYTES as u64 {
                self.call(async |objects| objects.get(&path).await?.bytes().await)?
            } else {
                self.call(async |objects| {
                    objects.get_range(&path, start..size.min(start + PART_BYTES as u64)).await
                })?
            };
            context.update(&part);
            output.write_all(&part)?;
        }
        Ok(context)
    }

    /// Creates or replaces a file with one request.
    pub fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let payload = PutPayload::from(bytes);
        self.call(async |objects| objects.put(&self.path(name), payload.clone()).await).map(drop)
    }

    /// Creates a file unless it exists, atomically. Returns whether it was created.
    pub fn put_if_absent(&self, name: &str, bytes: Bytes) -> io::Result<bool> {
        let payload = PutPayload::from(bytes);
        self.call(async |objects| {
            match objects.put_opts(&self.path(name), payload.clone(), PutMode::Create.into()).await {
                Ok(_) => Ok(true),
                Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
                Err(error) => Err(error),
            }
        })
    }

    /// Reads a file of at most `PART_BYTES` with one request. Returns `None` if it does not exist.
    pub fn get(&self, name: &str) -> io::Result<Option<Bytes>> {
        self.call(async |objects| match objects.get(&self.path(name)).await {
            Ok(file) if file.meta.size <= PART_BYTES as u64 => file.bytes().await.map(Some),
            Ok(_) => Err(object_store::Error::Generic {
                store: "store",
                source: format!("{name} is too large").into(),
            }),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        })
    }

    /// Creates or replaces a file of this size. Calls `part` with the index of each part, in order. If `part` fails,
    /// nothing changes.
    pub fn write(
        &self,
        name: &str,
        size: u64,
        mut part: impl FnMut(usize) -> io::Result<Bytes>,
    ) -> io::Result<()> {
        let count = part_count(size);
        if count == 1 {
            return self.put(name, part(0)?);
        }
        let mut upload = self.call(async |objects| objects.put_multipart(&self.path(name)).await)?;
        let sent = (0..count).try_for_each(|index| {
            let bytes = part(index)?;
            block_on(async { upload.put_part(bytes.into()).await })
        });
        let completed = sent.and_then(|()| block_on(upload.complete()));
        if completed.is_err() {
            let _best_effort = block_on(upload.abort());
        }
        completed.map(drop)
    }

    /// Deletes a file, if it exists.
    pub fn delete(&self, name: &str) -> io::Result<()> {
        self.call(async |objects| match objects.delete(&self.path(name)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error),
        })
    }

    fn path(&self, name: &str) -> Path {
        name.split('/').fold(self.prefix.clone(), Path::join)
    }
}

/// The number of parts in a file of this size.
pub fn part_count(size: u64) -> usize {
    usize::try_from(size.div_ceil(PART_BYTES as u64)).unwrap_or(usize::MAX).max(1)
}

/// The part of `bytes` with this index. It is empty after the last part.
pub fn part_of(bytes: &Bytes, index: usize) -> Bytes {
    let start = index.saturating_mul(PART_BYTES).min(bytes.len());
    bytes.slice(start..bytes.len().min(start + PART_BYTES))
}

/// The path of a local location, which is a plain path or a `file://` URL. `None` for any other URL.
fn directory_of(location: &str) -> Option<&str> {
    // `s3:/bucket` is a mistyped address, not a directory.
    if location.contains("://") || location.starts_with("s3:") {
        location.strip_prefix("file://")
    } else {
        Some(location)
    }
}

/// Whether the error means that no credentials were found, or that they lack permission.
fn is_denial(error: &object_store::Error) -> bool {
    use object_store::Error::{Generic, PermissionDenied, Unauthenticated};
    // A denied listing is a generic error.
    matches!(error, PermissionDenied { .. } | Unauthenticated { .. })
        || matches!(error, Generic { store, source } if *store == s3::ERROR_SOURCE || source.to_string().contains("403 Forbidden"))
}

fn block_on<T>(call: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
    outbound::runtime().map_err(io::Error::other)?.block_on(call).map_err(io::Error::other)
}

/// The store's HTTP client.
#[derive(Debug)]
struct StoreClient;

impl HttpConnector for StoreClient {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Self))
    }
}

#[async_trait::async_trait]
impl HttpService for StoreClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (parts, body) = request.into_parts();
        let request = http::Request::from_parts(parts, body.collect().await?.to_bytes());
        let response = outbound::call(request, CALL_TIMEOUT).await;
        Ok(response
            .map_err(|error| HttpError::new_boxed(HttpErrorKind::Request, error.into()))?
            .map(Into::into))
    }
}
