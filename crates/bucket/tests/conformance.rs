//! What the simulated bucket and a directory have in common. `tests/backup` runs against a real S3 server.

use std::sync::Arc;

use futures_util::TryStreamExt as _;
use highwater_archive::{Bucket, BucketError, SimBucket};
use highwater_bucket::StorageUrl;
use highwater_types::SystemRandom;

fn directory(path: &std::path::Path) -> Arc<dyn Bucket> {
    format!("file://{}", path.display())
        .parse::<StorageUrl>()
        .and_then(|url| url.open([]))
        .expect("the address is valid")
}

#[tokio::test]
async fn objects_are_stored_read_copied_listed_and_deleted() {
    let folder = tempfile::Builder::new().prefix("a b@ü").tempdir().unwrap();
    for bucket in [directory(folder.path()), SimBucket::new(Arc::new(SystemRandom))] {
        bucket.put("a/b/c", vec!["012".into(), "345".into()]).await.unwrap();
        bucket.copy("a/b/c", "ab/d").await.unwrap();
        for (range, expected) in [(None, "012345"), (Some(2..4), "23"), (Some(4..9), "45"), (Some(7..9), "")] {
            assert_eq!(bucket.get("ab/d", range).await.unwrap(), expected, "{bucket}");
        }
        assert_eq!(bucket.list("a").try_collect::<Vec<_>>().await.unwrap(), ["a/b/c"]);
        assert_eq!(bucket.list("none").try_collect::<Vec<_>>().await, Ok(Vec::new()));
        assert_eq!(bucket.folders().await.unwrap(), ["a", "ab"]);
        bucket.delete(vec!["none".to_owned(), "a/b/c".to_owned()]).await.unwrap();
        assert_eq!(bucket.get("a/b/c", Some(0..1)).await, Err(BucketError::NotFound));
        assert_eq!(bucket.copy("a/b/c", "e").await, Err(BucketError::NotFound));
    }
}

#[tokio::test]
async fn a_missing_directory_is_an_outage_and_is_not_created() {
    let folder = tempfile::tempdir().unwrap();
    let bucket = directory(&folder.path().join("mount"));
    assert!(matches!(bucket.put("a", Vec::new()).await, Err(BucketError::Failed { .. })));
    assert!(matches!(bucket.get("a", None).await, Err(BucketError::Failed { .. })));
}
