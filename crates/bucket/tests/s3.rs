//! Plays the answers that S3 documents, but that a local server rarely gives: throttling, pages, and errors with status 200.

use std::sync::Arc;

use futures_util::TryStreamExt as _;
use highwater_archive::Bucket;
use highwater_bucket::{OpenError, StorageUrl};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const KEY: &str = "the-access-key";

/// Gives these answers, each on a new connection, and returns the heads of the requests. Status 0 closes the connection.
async fn answering(answers: Vec<(u16, String)>) -> (Arc<dyn Bucket>, JoinHandle<std::io::Result<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("s3://bucket/folder?endpoint=http://{}", listener.local_addr().expect("it is bound"));
    let keys = [("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", "the-secret\n")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    let server = tokio::spawn(async move {
        let mut heads = Vec::new();
        for (status, body) in answers {
            let (mut stream, mut head) = (BufReader::new(listener.accept().await?.0), String::new());
            while stream.read_line(&mut head).await? > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.read_exact(&mut vec![0; length.unwrap_or(0)]).await?;
            heads.push(head);
            if status > 0 {
                let headers = format!("connection: close\r\netag: e\r\ncontent-length: {}", body.len());
                stream.write_all(format!("HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}").as_bytes()).await?;
            }
        }
        Ok(heads)
    });
    (url.parse::<StorageUrl>().and_then(|url| url.open(keys)).expect("the address is valid"), server)
}

fn error(code: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>About {KEY}.</Message><Signature>secret</Signature></Error>")
}

#[tokio::test]
async fn throttling_internal_errors_and_broken_connections_are_retried() {
    let (bucket, server) = answering(vec![
        (503, error("SlowDown")),
        (500, error("InternalError")),
        (0, String::new()),
        (200, String::new()),
    ])
    .await;
    bucket.put("a", vec!["x".into()]).await.unwrap();
    assert!(server.await.unwrap().unwrap().iter().all(|head| head.starts_with("PUT /bucket/folder/a ")));
}

#[tokio::test]
async fn a_copy_that_fails_with_status_200_does_not_count() {
    let (bucket, _server) = answering(vec![(200, error("ServiceUnavailable")), (404, String::new())]).await;
    assert!(bucket.copy("a", "b").await.is_err());
}

#[tokio::test]
async fn a_listing_follows_its_pages_past_an_empty_one() {
    let object = |key| {
        format!(
            "<Contents><Key>folder/a/{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let more = |token| {
        format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>")
    };
    let pages = [object(1) + &more("one"), more("two"), object(2)]
        .map(|page| (200, format!("<ListBucketResult>{page}</ListBucketResult>")));
    let (bucket, server) = answering(pages.into()).await;
    assert_eq!(bucket.list("a").try_collect::<Vec<_>>().await.unwrap(), ["a/1", "a/2"]);
    assert!(server.await.unwrap().unwrap()[2].contains("continuation-token=two"));
}

#[tokio::test]
async fn a_refusal_names_its_cause_and_no_key() {
    for (status, code, cause) in [
        (403, "InvalidAccessKeyId", "AWS_ACCESS_KEY_ID"),
        (404, "NoSuchBucket", "create the bucket"),
        (301, "PermanentRedirect", "region"),
        (400, "Unusual", "About …."),
    ] {
        let (bucket, _server) = answering(vec![(status, error(code))]).await;
        let message = bucket.get("a", None).await.unwrap_err().to_string();
        assert!(message.contains(cause) && !message.contains(KEY) && !message.contains("secret"), "{message}");
    }
}

#[test]
fn a_wrong_address_is_refused_before_any_request() {
    for (url, expected) in [
        ("/mnt/backup", OpenError::Syntax),
        ("file://relative", OpenError::Syntax),
        ("s3://", OpenError::Syntax),
        ("s3://host:9000/bucket", OpenError::Syntax),
        ("s3://key:se/cret@bucket", OpenError::ContainsKey),
        ("s3://bucket?secret=x", OpenError::Option),
        ("s3://bucket?endpoint=host", OpenError::Option),
        ("s3://bucket?endpoint=http://127.0.0.1:1", OpenError::NoCredentials),
    ] {
        assert_eq!(url.parse::<StorageUrl>().and_then(|url| url.open([])).err(), Some(expected), "{url}");
    }
}
