//! Plays the answers that S3 documents, but that a local server rarely gives: throttling, pages, and errors with status 200.

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use highwater_archive::Bucket;
use highwater_bucket::{OpenError, StorageUrl};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;

const KEY: &str = "the-access-key";

/// Returns the heads of the requests.
type Server = JoinHandle<std::io::Result<Vec<String>>>;

fn open(endpoint: &str, variables: &[(&str, &str)]) -> Arc<dyn Bucket> {
    let keys = [("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", "the-secret\n")];
    let variables = keys.iter().chain(variables).map(|&(name, value)| (name.to_owned(), value.to_owned()));
    let url = format!("s3://bucket/folder?endpoint={endpoint}");
    url.parse::<StorageUrl>().and_then(|url| url.open(variables)).expect("the address is valid")
}

async fn answering(answers: Vec<(u16, String)>) -> (Arc<dyn Bucket>, Server) {
    let (address, server) = serve(answers).await;
    (open(&format!("http://{address}"), &[]), server)
}

/// Gives these answers, each on a new connection. Status 0 closes the connection.
async fn serve(answers: Vec<(u16, String)>) -> (String, Server) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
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
    (address, server)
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

#[tokio::test]
async fn a_refusal_keeps_the_whole_message_of_the_store() {
    let message = format!("{}\n&quot;kms:Decrypt&quot; Signature=0f", "word ".repeat(80));
    let body = format!("<Error><Code>AccessDenied</Code><Message>{message}</Message></Error>");
    let (bucket, _server) = answering(vec![(403, body)]).await;
    let reason = bucket.get("a", None).await.unwrap_err().to_string();
    assert!(reason.starts_with("AccessDenied: word") && reason.contains("\"kms:Decrypt\" … ("), "{reason}");
}

#[tokio::test]
async fn an_upload_has_the_signed_checksum_that_object_lock_needs() {
    let (bucket, server) = answering(vec![(200, String::new())]).await;
    bucket.put("a", vec!["a".into(), "bc".into()]).await.unwrap();
    let head = server.await.unwrap().unwrap().remove(0);
    assert!(head.contains("x-amz-checksum-sha256: ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0="), "{head}");
    assert!(head.contains(";x-amz-checksum-sha256;"), "{head}");
}

#[tokio::test]
async fn two_variables_replace_both_uses_of_sha_256_with_a_signed_crc() {
    let (address, server) = serve(vec![(200, String::new())]).await;
    let variables = [("AWS_CHECKSUM_ALGORITHM", "crc64nvme"), ("AWS_UNSIGNED_PAYLOAD", "true")];
    open(&format!("http://{address}"), &variables).put("a", vec!["123456789".into()]).await.unwrap();
    let head = server.await.unwrap().unwrap().remove(0);
    assert!(
        head.contains("x-amz-checksum-crc64nvme: rosUhgp5mIg=") && head.contains(";x-amz-checksum-crc64nvme;"),
        "{head}"
    );
    assert!(
        head.contains("x-amz-content-sha256: UNSIGNED-PAYLOAD") && !head.contains("checksum-sha256"),
        "{head}"
    );
}

#[tokio::test]
async fn the_proxy_gets_each_request_with_its_login_unless_the_store_is_an_exception() {
    // One server plays both. Only a request to a proxy has the whole address.
    let (address, server) = serve(vec![(200, String::new()); 2]).await;
    let proxy = format!("user:p%40ss@{address}");
    for exceptions in ["other.test", "127.0.0.0/8"] {
        let variables = [("http_proxy", proxy.as_str()), ("NO_PROXY", exceptions)];
        open(&format!("http://{address}"), &variables).put("a", vec!["x".into()]).await.unwrap();
    }
    let heads = server.await.unwrap().unwrap();
    assert!(heads[0].starts_with(&format!("PUT http://{address}/bucket/folder/a ")), "{heads:?}");
    assert!(heads[0].contains("proxy-authorization: Basic dXNlcjpwQHNz"), "{heads:?}");
    assert!(heads[1].starts_with("PUT /bucket/") && !heads[1].contains("proxy-authorization"), "{heads:?}");
}

#[tokio::test]
async fn a_refused_tunnel_names_the_proxy_and_not_its_password() {
    let (address, server) = serve(vec![(407, String::new()); 5]).await;
    let proxy = format!("http://user:p%40ss@{address}");
    let bucket = open(&format!("https://{address}"), &[("HTTPS_PROXY", proxy.as_str())]);
    let reason = bucket.get("a", None).await.unwrap_err().to_string();
    assert!(
        reason.contains(&format!("authorization required (through the proxy http://{address}")),
        "{reason}"
    );
    let head = server.await.unwrap().unwrap().remove(0);
    assert!(head.starts_with(&format!("CONNECT {address} ")) && head.contains("Basic dXNlcjpwQHNz"), "{head}");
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

#[test]
fn an_error_names_the_option_and_the_variables_of_its_own_bucket() {
    for error in [OpenError::ContainsKey, OpenError::NoCredentials] {
        let message = error.worded("--from", "FROM_");
        assert!(message.starts_with("--from ") && message.contains(" FROM_AWS_ACCESS_KEY_ID "), "{message}");
        assert!(
            error.to_string().starts_with("storage.url ") && !error.to_string().contains("FROM_"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_download_reports_each_arrival_of_bytes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bucket = open(&format!("http://{}", listener.local_addr().unwrap()), &[]);
    let progress = Arc::new(Notify::new());
    let trickle = async {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        while stream.read_line(&mut String::new()).await.unwrap() > 2 {}
        for piece in ["HTTP/1.1 200 OK\r\netag: e\r\ncontent-length: 3\r\n\r\n", "a", "b", "c"] {
            stream.write_all(piece.as_bytes()).await.unwrap();
            timeout(Duration::from_secs(20), progress.notified()).await.unwrap();
        }
    };
    let (read, ()) = tokio::join!(bucket.download("a", None, Arc::clone(&progress)), trickle);
    assert_eq!(read.unwrap(), "abc");
}
