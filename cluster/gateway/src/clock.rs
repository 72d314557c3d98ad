//! Wall-clock time, as the registry stores it and as the API shows it.

/// Seconds since the epoch.
pub fn now() -> i64 {
    orama_runtime::timestamp().as_second()
}

/// RFC 3339, UTC.
pub fn rfc3339(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds).map(|time| time.to_string()).unwrap_or_default()
}
