//! Copies volumes to a folder or an S3-compatible store. Files are named by digest, so any number of nodes can export
//! to the same destination, and no state has to survive a restart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http_body_util::BodyExt as _;
use object_store::aws::AmazonS3Builder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt as _, RetryConfig};
use tollgate_cluster::state::archive::{Archive, Digest, Volume};

use crate::archiver::Archiver;
use crate::folder::Folder;
use crate::{outbound, threads};

const EXPORT_INTERVAL: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_mins(2);

/// The destination of exported volumes.
pub struct Export {
    store: Box<dyn ObjectStore>,
    prefix: Path,
}

impl Export {
    /// Opens a folder, or `s3://bucket/prefix` with settings from the `AWS_*` environment variables.
    pub fn open(destination: &str) -> Result<Self, String> {
        let folder = match destination.split_once("://") {
            None => destination,
            Some(("file", folder)) => folder,
            Some(("s3", rest)) if !rest.is_empty() && !rest.starts_with('/') => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let store = AmazonS3Builder::from_env()
                    .with_bucket_name(bucket)
                    .with_http_connector(StoreClient)
                    .with_retry(RetryConfig { max_retries: 2, ..RetryConfig::default() });
                return Ok(Self {
                    store: Box::new(store.build().map_err(|error| error.to_string())?),
                    prefix: prefix.into(),
                });
            }
            Some(_) => return Err("expected a folder or s3://BUCKET/PREFIX".to_owned()),
        };
        std::fs::create_dir_all(folder).map_err(|error| format!("{folder}: {error}"))?;
        let store = LocalFileSystem::new_with_prefix(folder).map_err(|error| error.to_string())?;
        Ok(Self { store: Box::new(store), prefix: Path::default() })
    }

    /// Starts the export thread. Returns a counter of the unexpired volumes known to be at the destination.
    pub fn start(self, archiver: Arc<Archiver>) -> Result<Arc<AtomicUsize>, String> {
        let exported = Arc::new(AtomicUsize::new(0));
        let (count, mut done) = (Arc::clone(&exported), BTreeSet::<Digest>::new());
        threads::spawn_periodic("ledger export", EXPORT_INTERVAL, move || {
            let (Archive { volumes, expired, .. }, folder) = (archiver.archive(), &archiver.setup.folder);
            for digest in expired.iter() {
                done.remove(digest);
            }
            count.store(done.len(), Ordering::Relaxed);
            for volume in volumes.iter() {
                if !done.contains(&volume.digest) && folder.volume(volume.digest).exists() {
                    outbound::runtime()?.block_on(self.copy(folder, volume))?;
                    done.insert(volume.digest);
                    count.store(done.len(), Ordering::Relaxed);
                }
            }
            Ok(())
        })?;
        Ok(exported)
    }

    async fn copy(&self, folder: &Folder, volume: &Volume) -> Result<(), String> {
        let path = self.prefix.clone().join(format!("{}.parquet", volume.digest));
        // With write-only credentials this HEAD request fails, and the same bytes are uploaded again.
        if self.store.head(&path).await.is_ok_and(|metadata| metadata.size == volume.bytes) {
            return Ok(());
        }
        let bytes =
            folder.read_chunk(volume.digest, 0, usize::MAX).map_err(|error| format!("{path}: {error}"))?;
        self.store.put(&path, bytes.into()).await.map(drop).map_err(|error| error.to_string())
    }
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
