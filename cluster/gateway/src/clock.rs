//! Wall-clock time, as the registry stores it and as the API shows it.

/// Seconds since the epoch.
pub fn now() -> i64 {
    orama_runtime::timestamp().as_second()
}

/// RFC 3339, UTC.
pub fn rfc3339(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds).map(|time| time.to_string()).unwrap_or_default()
}

/// [`orama_failure::pause`] for the schedules, which count in seconds.
pub fn pause_seconds(first: i64, longest: i64, failures_before: u32) -> i64 {
    let [first, longest] =
        [first, longest].map(|seconds| std::time::Duration::from_secs(seconds.unsigned_abs()));
    orama_failure::pause(first, longest, failures_before).as_secs().cast_signed()
}
