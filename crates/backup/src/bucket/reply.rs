//! Interprets the responses of S3 servers, which differ in XML namespaces and error codes. Does no I/O.

use std::borrow::Cow;
use std::io::{Error, ErrorKind};
use std::time::Duration;

use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};

/// Codes that call for a retry, even with status 200, 400 or 409.
const TRANSIENT: &str = "BadDigest ClientDisconnect ConditionalRequestConflict IncompleteBody InternalError \
                         OperationAborted RequestTimeout ServiceUnavailable SlowDown";

/// With the shortest pause before a retry, if one may succeed.
pub type Failure = (Error, Option<Duration>);

#[derive(Default)]
pub struct Reply {
    pub status: u16,
    pub headers: ureq::http::HeaderMap,
    pub body: Vec<u8>,
}

/// The text of the first such element.
pub fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.trim())
}

impl Reply {
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// In Unix seconds.
    pub fn date(&self, header: &str) -> Option<i64> {
        Some(jiff::fmt::rfc2822::parse(self.header(header)?).ok()?.timestamp().as_second())
    }

    pub fn listing(self) -> Option<ListObjectsV2Response> {
        // The parser insists on Amazon's namespace; Google has another, and some servers have none.
        const ROOT: &str = r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#;
        // It also refuses a whole listing for one date in another format. We need no dates, so they get a name that it skips.
        let text = self.text().replace("<LastModified", "<Unused").replace("</LastModified", "</Unused");
        let rest = text.split_once("<ListBucketResult")?.1.split_once('>')?.1.trim_end();
        let page = ListObjectsV2::parse_response(&[ROOT, rest].concat()).ok()?;
        // Pruning from a partial list would delete content that an unlisted backup needs.
        let is_partial =
            element(rest, "IsTruncated") == Some("true") && page.next_continuation_token.is_none();
        (rest.ends_with("</ListBucketResult>") && !is_partial).then_some(page)
    }

    /// The bytes at this offset, and the size of their object.
    pub fn piece(self, offset: u64) -> Option<(Vec<u8>, u64)> {
        let size = match self.header("content-range") {
            Some(range) => {
                range.strip_prefix(&format!("bytes {offset}-"))?.split_once('/')?.1.parse().ok()?
            }
            None => (offset == 0 && self.status == 200).then_some(self.body.len() as u64)?,
        };
        (!self.body.is_empty() || (offset, size) == (0, 0)).then_some((self.body, size))
    }

    fn retry_after(&self) -> Option<u32> {
        let now = self.date("date").unwrap_or_else(|| jiff::Timestamp::now().as_second());
        self.header("retry-after")?.parse().ok().or_else(|| (self.date("retry-after")? - now).try_into().ok())
    }

    pub fn refusal(&self) -> Failure {
        let (status, text) = (self.status, self.text());
        let code = element(&text, "Code").unwrap_or_default();
        let code: String = code.chars().take_while(char::is_ascii_alphanumeric).take(48).collect();
        let (kind, next) = match (status, code.as_str()) {
            (_, "NoSuchBucket") => (ErrorKind::Other, "; create the bucket, or correct [backup] bucket"),
            (_, "RequestTimeTooSkewed") => (ErrorKind::Other, "; correct the clock"),
            (_, "InvalidObjectState") => (ErrorKind::Other, "; restore the object from archive storage"),
            (507, _) | (_, "QuotaExceeded") => (ErrorKind::Other, "; free space, or raise its quota"),
            (_, "ObjectLockedByBucketPolicy" | "RetentionPolicyNotMet") => {
                (ErrorKind::Other, "; the object is locked, so set keep_days above the retention period")
            }
            (300..=308, _) | (_, "AuthorizationQueryParametersError") => {
                (ErrorKind::Other, "; check [backup] endpoint and region")
            }
            (401 | 403, _) => (
                ErrorKind::PermissionDenied,
                "; check [backup] access_key_id, secret_access_key and region, and the key's permissions",
            ),
            (404, _) => (ErrorKind::NotFound, ""),
            _ => (ErrorKind::Other, ""),
        };
        let transient = matches!(status, 408 | 429 | 499 | 500 | 502..=504 | 509..)
            || TRANSIENT.split(' ').any(|known| known == code);
        let why = format!("the bucket answered {}{next}", format!("{status} {code}").trim_end());
        (
            Error::new(kind, why),
            transient.then(|| Duration::from_secs(self.retry_after().unwrap_or(0).into())),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_of_a_date_does_not_matter_to_a_listing() {
        for date in ["2027-01-02T03:04:05.000Z", "2027-01-02T03:04:05", "Sat, 02 Jan 2027 03:04:05 GMT", ""] {
            let object = format!("<Key>a</Key><LastModified>{date}</LastModified><Size>1</Size>");
            let body = format!("<ListBucketResult><Contents>{object}</Contents></ListBucketResult>").into();
            let page = Reply { body, ..Reply::default() }.listing().expect(date);
            assert_eq!(page.contents[0].key, "a");
        }
    }
}
