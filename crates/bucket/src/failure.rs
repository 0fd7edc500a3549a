//! Turns an error of the store into one line for an operator. S3's own answers repeat the access key and the signed request.

use std::error::Error;

use highwater_archive::BucketError;

const REASON_CHARS_MAX: usize = 300;

pub(crate) fn explain(error: &object_store::Error, secrets: &[String]) -> BucketError {
    let causes = std::iter::successors(Some(error as &dyn Error), |error| (*error).source());
    let (all, cause) = (error.to_string(), causes.last().map(ToString::to_string).unwrap_or_default());
    let element = |name| Some(all.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let reason = match element("Code") {
        None | Some("NoSuchKey") if matches!(error, object_store::Error::NotFound { .. }) => {
            return BucketError::NotFound;
        }
        Some(code) => {
            format!("{code}: {}", advice(code).or(element("Message")).unwrap_or("the store gives no reason"))
        }
        None if cause.contains("UnknownIssuer") => {
            format!("{cause}; name the store's authority in SSL_CERT_FILE")
        }
        None => cause,
    };
    let reason = secrets.iter().fold(reason, |reason, secret| reason.replace(secret, "…"));
    BucketError::Failed {
        reason: reason.chars().take_while(|letter| !letter.is_control()).take(REASON_CHARS_MAX).collect(),
    }
}

fn advice(code: &str) -> Option<&'static str> {
    Some(match code {
        "InvalidAccessKeyId" => "the store does not know the key in AWS_ACCESS_KEY_ID",
        "SignatureDoesNotMatch" => "AWS_SECRET_ACCESS_KEY does not belong to AWS_ACCESS_KEY_ID",
        "ExpiredToken" | "InvalidToken" => "AWS_SESSION_TOKEN is no longer valid",
        "AccessDenied" => "the key needs the rights GetObject, PutObject, DeleteObject and ListBucket",
        "NoSuchBucket" => "create the bucket, or correct its name in storage.url",
        "PermanentRedirect" => "the bucket is in another region; add ?region=NAME to storage.url",
        "RequestTimeTooSkewed" => "correct this node's clock",
        _ => return None,
    })
}
