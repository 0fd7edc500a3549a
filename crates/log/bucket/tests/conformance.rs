//! What the simulated bucket and a directory have in common. `tests/e2e/backup` uses a real S3 server.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::future::join_all;
use highwater_archive::{Bucket, BucketError, SimBucket};
use highwater_bucket::StorageUrl;
use highwater_types::SystemRandom;
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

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

#[tokio::test]
async fn only_the_owner_can_read_what_is_written_to_a_directory() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("old")).unwrap();
    for name in [".", "old"] {
        fs::set_permissions(folder.path().join(name), Permissions::from_mode(0o755)).unwrap();
    }
    let bucket = directory(folder.path());
    bucket.put("a/b/c", vec!["1".into()]).await.unwrap();
    bucket.copy("a/b/c", "old/d").await.unwrap();
    for (name, mode) in
        [(".", 0o755), ("a", 0o700), ("a/b", 0o700), ("a/b/c", 0o600), ("old", 0o700), ("old/d", 0o600)]
    {
        assert_eq!(
            fs::metadata(folder.path().join(name)).unwrap().permissions().mode() & 0o777,
            mode,
            "{name}"
        );
    }
}

#[test]
fn reads_that_time_out_in_a_hung_directory_leave_threads_for_the_disk() {
    const POOL_THREADS: usize = 80;
    let folder = tempfile::tempdir().unwrap();
    // Opening a named pipe hangs until it has a writer.
    let pipe = folder.path().join("hung");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let runtime =
        Builder::new_current_thread().max_blocking_threads(POOL_THREADS).enable_all().build().unwrap();
    let bucket = directory(folder.path());
    let has_thread = runtime.block_on(async {
        for _ in 0..3 {
            let read = |_| timeout(Duration::from_millis(200), bucket.get("hung", None));
            assert!(join_all((0..POOL_THREADS).map(read)).await.iter().all(Result::is_err));
        }
        timeout(Duration::from_secs(20), spawn_blocking(|| ())).await.is_ok()
    });
    let _writer = File::options().read(true).write(true).open(&pipe).unwrap();
    let stored =
        runtime.block_on(async { timeout(Duration::from_secs(20), bucket.put("a", vec!["1".into()])).await });
    runtime.shutdown_background();
    assert!(has_thread);
    assert_eq!(stored, Ok(Ok(())), "the bucket works again once the directory does");
}
