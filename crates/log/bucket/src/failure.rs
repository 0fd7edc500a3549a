//! Turns an error of the store into one line for an operator. S3's own answers repeat the access key and the signed request.

use std::error::Error;

use highwater_archive::BucketError;

/// Amazon names the role, the action and the resource before it says which policy has refused them.
const REASON_CHARS_MAX: usize = 1000;
/// The keys of a role are not in the environment. These mark a word as its access key, or as part of a signed request.
const SECRET_MARKS: [&str; 4] = ["ASIA", "Credential=", "Signature=", "Token="];
/// The session token of a role is longer than this, and the name of an object is shorter.
const WORD_BYTES_MAX: usize = 350;
const XML_ESCAPES: [(&str, &str); 7] = [
    ("&quot;", "\""),
    ("&#34;", "\""),
    ("&apos;", "'"),
    ("&#39;", "'"),
    ("&lt;", "<"),
    ("&gt;", ">"),
    ("&amp;", "&"),
];

pub(crate) fn explain(error: &object_store::Error, secrets: &[String]) -> BucketError {
    let causes = std::iter::successors(Some(error as &dyn Error), |error| (*error).source());
    let cause = causes.last().map(ToString::to_string).unwrap_or_default();
    let all = error.to_string();
    let (reason, advice) = match xml_element(&all, "Code") {
        None | Some("NoSuchKey") if matches!(error, object_store::Error::NotFound { .. }) => {
            return BucketError::NotFound;
        }
        Some(code) => {
            let message = xml_element(&all, "Message").filter(|message| !message.is_empty());
            (format!("{code}: {}", unescape(message.unwrap_or("the store gives no reason"))), advice(code))
        }
        // The later lines of an error page may repeat the request.
        None => (
            cause.lines().next().unwrap_or_default().to_owned(),
            cause.contains("UnknownIssuer").then_some("name the store's authority in SSL_CERT_FILE"),
        ),
    };
    let advice = advice.map(|advice| format!(" ({advice})")).unwrap_or_default();
    BucketError::Failed { reason: format!("{}{advice}", printable(reason, secrets)) }
}

pub(crate) fn stopped() -> BucketError {
    BucketError::Failed { reason: "the operation was stopped".to_owned() }
}

/// Returns the text of the first element with this name.
fn xml_element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once('<')?;
    Some(text)
}

fn unescape(text: &str) -> String {
    XML_ESCAPES.into_iter().fold(text.to_owned(), |text, (escape, letter)| text.replace(escape, letter))
}

/// Returns one line of limited length, without secrets.
fn printable(reason: String, secrets: &[String]) -> String {
    // One secret may contain another, so the longest goes first.
    let mut secrets: Vec<&str> = secrets.iter().map(String::as_str).collect();
    secrets.sort_by_key(|secret| secret.len());
    let reason = secrets.into_iter().rfold(reason, |reason, secret| reason.replace(secret, "…"));
    let is_secret =
        |word: &str| word.len() > WORD_BYTES_MAX || SECRET_MARKS.into_iter().any(|mark| word.contains(mark));
    let words: Vec<&str> =
        reason.split_whitespace().map(|word| if is_secret(word) { "…" } else { word }).collect();
    words.join(" ").chars().filter(|letter| !letter.is_control()).take(REASON_CHARS_MAX).collect()
}

fn advice(code: &str) -> Option<&'static str> {
    Some(match code {
        "InvalidAccessKeyId" => "the store does not know the key in AWS_ACCESS_KEY_ID",
        "SignatureDoesNotMatch" => "AWS_SECRET_ACCESS_KEY does not belong to AWS_ACCESS_KEY_ID",
        "ExpiredToken" | "InvalidToken" => "AWS_SESSION_TOKEN is no longer valid",
        "AccessDenied" => {
            "a node needs GetObject, PutObject, DeleteObject and ListBucket, and the use of the bucket's KMS key if it has one"
        }
        "NoSuchBucket" => "create the bucket, or correct its name in the URL",
        "PermanentRedirect" => "the bucket is in another region; add ?region=NAME to the URL",
        "RequestTimeTooSkewed" => "correct this node's clock",
        _ => return None,
    })
}
