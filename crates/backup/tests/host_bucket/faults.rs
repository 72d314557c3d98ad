//! The faults and dialects that providers document, injected in front of real servers.

use std::io::{Error, ErrorKind, Read as _};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use orama_backup::testing::Cluster;
use orama_backup::{Bucket, Catalog, Retention, Sink as _, Source as _, prune};

use crate::minio::Minio;
use crate::proxy::{self, Request, error, response};
use crate::{MIB, bucket, data, s3, start};

const COMPLETE: &str = "POST uploadId=";
const OPERATIONS: [&str; 7] = [
    "PUT x-amz-meta",
    "POST uploads=",
    "partNumber=2",
    COMPLETE,
    "list-type=",
    "range: rqlite.age",
    "DELETE",
];

type Fault = fn(Request) -> Vec<u8>;

/// Uses every operation: two backups, a pruning and a restore.
fn life_cycle(bucket: &Bucket, seed: u8, bytes: usize) {
    let (cluster, database) = (Cluster::new(1, seed), data(bytes));
    let old = cluster.back_up(bucket, 0, b"old", &["kept", "dropped"]).unwrap().id;
    let id = cluster.back_up(bucket, 1, &database, &["kept"]).unwrap().id;
    let (of, retention) = ((&cluster.owner(), &*cluster.id), Retention { keep_last: 1, keep_days: 0 });
    let pruned = prune(bucket, &mut |key| bucket.delete(key), of, retention, 2).unwrap();
    assert_eq!((pruned.backups, pruned.content_objects), (vec![old], 1));
    assert!(cluster.read(bucket, &id).unwrap() == (database, vec!["kept".into()]));
}

fn lose_response(request: Request) -> Vec<u8> {
    request.forward();
    Vec::new()
}

fn http_date(seconds_ahead: i64) -> String {
    (Timestamp::now() + SignedDuration::from_secs(seconds_ahead)).strftime("%a, %d %b %Y %T GMT").to_string()
}

#[test]
fn every_operation_survives_every_fault() {
    let faults: [Fault; 6] = [
        lose_response,
        |request| request.forward().split_last_chunk::<9>().unwrap().0.into(),
        |request| [lose_response(request), response(504, "", "<html>")].concat(),
        |request| error(if request.has("range:") { 500 } else { 200 }, "", "InternalError"),
        |request| match request.has("POST") || request.has("list-type=") {
            true => response(200, "", "<?xml version='1.0'?>\n  "),
            false => error(400, "", "IncompleteBody"),
        },
        |mut request| match request.has("PUT") {
            true => {
                request.body[0] ^= 1;
                request.forward()
            }
            false => error(429, "retry-after: soon\r\n", "TooManyRequests"),
        },
    ];
    let (minio, (_folder, rclone)) = (Minio::start(false), start());
    let cases = faults.map(|fault| (minio.address, fault)).into_iter().chain([(rclone.address, faults[0])]);
    std::thread::scope(|scope| {
        for ((server, fault), seed) in cases.zip(1..) {
            let run = move || {
                let pending = Arc::new(Mutex::new(Vec::from(OPERATIONS)));
                let left = pending.clone();
                let bucket = proxy::bucket(server, move |request| {
                    let hits = left.lock().unwrap().extract_if(.., |words| request.has(words)).count();
                    if hits > 0 { fault(request) } else { request.forward() }
                });
                life_cycle(&bucket, seed, 8 * MIB);
                assert_eq!(*pending.lock().unwrap(), [""; 0]);
            };
            std::thread::Builder::new().name(format!("fault {seed}")).spawn_scoped(scope, run).unwrap();
        }
    });
}

#[test]
fn a_refused_retry_succeeds_only_if_this_upload_is_stored() {
    let minio = Minio::start(false);
    for (last, bytes, status, code) in
        [("PUT", 1, 403, "ObjectLockedByBucketPolicy"), (COMPLETE, 8 * MIB, 404, "NoSuchUpload")]
    {
        let attempts = AtomicUsize::new(0);
        let bucket = proxy::bucket(minio.address, move |request| match request.has(last) {
            true if attempts.fetch_add(1, Relaxed) == 0 => lose_response(request),
            true => error(status, "", code),
            false => request.forward(),
        });
        bucket.put("a", &mut &data(bytes)[..]).unwrap();
        assert!(bucket.put("a", &mut &vec![1; bytes][..]).unwrap_err().to_string().contains(code));
    }
    assert!(!minio.get("uploads").contains("<UploadId>"), "the failed upload is aborted");
}

#[test]
fn neither_a_web_page_nor_a_partial_listing_counts_as_success() {
    let (_folder, server) = start();
    let bucket = proxy::bucket(server.address, |request| {
        if request.has("PUT") {
            return response(200, "", "<html>Sign in</html>");
        }
        let reply = String::from_utf8(request.forward()).unwrap();
        reply.replace(">false</IsTruncated>", ">true</IsTruncated> ").into()
    });
    let bucket = bucket.with_patience(Duration::ZERO);
    for result in [bucket.put("a", &mut &b"a"[..]), bucket.list("", &mut |_| Ok(()))] {
        assert!(result.unwrap_err().to_string().contains("not that of an S3 server"));
    }
}

#[test]
fn throttling_is_waited_out_for_as_long_as_the_server_asks() {
    let (_folder, server) = start();
    let (times, first) = (Arc::new(Mutex::new(Vec::new())), OnceLock::new());
    let seen = times.clone();
    let bucket = proxy::bucket(server.address, move |request| {
        let mut seen = seen.lock().unwrap();
        seen.push(first.get_or_init(Instant::now).elapsed().as_secs());
        let dates = "date: Sun, 06 Nov 1994 08:49:37 GMT\r\nretry-after: Sun, 06 Nov 1994 08:49:39 GMT\r\n";
        match seen.len() {
            1 => error(503, "retry-after: 2\r\n", "SlowDown"),
            2 => error(429, dates, "TooManyRequests"),
            3..=5 => error(503, "", "SlowDown"),
            _ => request.forward(),
        }
    });
    bucket.put("a", &mut &b"a"[..]).unwrap();
    assert!(matches!(times.lock().unwrap()[..], [_, (2..), (4..), _, _, (9..)]), "{times:?}");
}

#[test]
fn a_wait_of_minutes_can_be_cancelled_and_hopeless_requests_fail_at_once() {
    let (_folder, server) = start();
    for (status, seconds, code, expected) in [
        (503, 240, "SlowDown", "cancelled retrying in 240 s: the bucket answered 503 SlowDown"),
        (503, u32::MAX, "SlowDown", "a: the bucket answered 503 SlowDown"),
        (501, 1, "NotImplemented", "a: the bucket answered 501"),
        (507, 1, "XMinioStorageFull", "a: the bucket answered 507 XMinioStorageFull; free space"),
        (403, 1, "QuotaExceeded", "a: the bucket answered 403 QuotaExceeded; free space"),
    ] {
        let bucket = proxy::bucket(server.address, move |_| {
            error(status, &format!("retry-after: {seconds}\r\n"), code)
        });
        let bucket = bucket.on_wait(|notice| Err(Error::other(format!("cancelled {}", notice.unwrap()))));
        let error = bucket.put("a", &mut &b"a"[..]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_wrong_endpoint_and_the_check_for_versions_are_retried_only_a_few_times() {
    let (_folder, server) = start();
    let attempts = |reply: Vec<u8>, call: fn(&Bucket)| {
        let count = Arc::new(AtomicUsize::new(0));
        let counted = count.clone();
        // The sixth attempt ends the retries in any case.
        call(&proxy::bucket(server.address, move |_| match counted.fetch_add(1, Relaxed) {
            ..5 => reply.clone(),
            _ => error(403, "", "AccessDenied"),
        }));
        count.load(Relaxed)
    };
    let list = |bucket: &Bucket| assert!(bucket.list("", &mut |_| Ok(())).is_err());
    assert_eq!(attempts(response(502, "", "<html>Bad Gateway</html>"), list), 5);
    assert_eq!(attempts(error(500, "", "InternalError"), |it| assert_eq!(it.versions_warning(), None)), 5);
}

#[test]
fn a_download_that_keeps_breaking_continues_where_it_broke() {
    let ((_folder, server), mut read) = (start(), Vec::new());
    let bucket =
        proxy::bucket(server.address, |request| request.forward().chunks(300_001).next().unwrap().into());
    let bucket = bucket.with_patience(Duration::ZERO);
    bucket.put("a", &mut &data(MIB)[..]).unwrap();
    bucket.open("a").unwrap().read_to_end(&mut read).unwrap();
    assert!(read == data(MIB));
}

#[test]
fn listings_are_read_in_any_namespace_but_never_in_part() {
    let (_folder, server) = start();
    let list = |xml: String| {
        let (bucket, mut keys) =
            (proxy::bucket(server.address, move |_| response(200, "", &xml)), String::new());
        let listed = bucket.on_wait(|_| Err(Error::other("retried"))).list("", &mut |key| {
            keys += key;
            Ok(())
        });
        listed.ok().map(|()| keys)
    };
    for namespace in ["", " xmlns='http://doc.s3.amazonaws.com/2006-03-01'", "\nxmlns=\"urn:other\""] {
        let xml = format!(
            "<?xml version='1.0'?><ListBucketResult{namespace}><Prefix/><IsTruncated>false</IsTruncated>\n\
             <Contents><Key>p%2Fa/b</Key><Generation>1</Generation></Contents></ListBucketResult>\n"
        );
        assert_eq!(list(xml.replace("false", "true")), None);
        assert_eq!(list(xml.replace("</ListBucketResult>", "")), None);
        assert_eq!(list(xml).as_deref(), Some("a/b"));
    }
    let web_server = proxy::bucket(server.address, |_| response(200, "", "<html></html>"));
    assert!(Catalog::read(&web_server).err().unwrap().to_string().contains("not that of an S3 server"));
}

#[test]
fn a_wrong_clock_is_compensated_or_named() {
    let (_folder, server) = start();
    for (minutes, status, code) in [
        (20, 403, "AccessDenied"),
        (-20, 403, "RequestTimeTooSkewed"),
        (60, 400, "ExpiredRequest"),
        (-600, 403, ""),
    ] {
        let bucket = proxy::bucket(server.address, move |request| {
            let signed: Timestamp = request.head.split_once("X-Amz-Date=").unwrap().1[..16].parse().unwrap();
            match (signed.duration_since(Timestamp::now()).as_mins() - minutes).abs() < 15 {
                true => response(204, "", ""),
                false => error(status, &format!("date: {}\r\n", http_date(minutes * 60)), code),
            }
        });
        let names_the_clock =
            bucket.delete("a").err().map(|error| error.to_string().contains("by 600 minutes"));
        assert_eq!(names_the_clock, (minutes == -600).then_some(true), "{minutes}");
    }
    let denied = proxy::bucket(server.address, |_| {
        error(403, &format!("date: {}\r\n", http_date(1200)), "AccessDenied")
    });
    assert_eq!(denied.delete("a").unwrap_err().kind(), ErrorKind::PermissionDenied);
}

#[test]
fn pruning_a_locked_and_versioned_bucket_warns_until_a_rule_expires_the_versions() {
    let minio = Minio::start(true);
    minio.put(
        "object-lock",
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
         <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>",
    );
    let restricted = proxy::bucket(minio.address, |request| {
        match request.has("versioning=") || request.has("lifecycle=") {
            true => error(403, "", "AccessDenied"),
            false => request.forward(),
        }
    });
    life_cycle(&restricted, 1, 8 * MIB);
    assert!(restricted.versions_warning().unwrap().contains("frees no space"));
    assert!(minio.get("versions").contains("<DeleteMarker>"));

    let bucket = bucket(&s3::settings(minio.address));
    bucket.put("empty", &mut &b""[..]).unwrap();
    assert_eq!(bucket.open("empty").unwrap().read(&mut [0]).unwrap(), 0);
    for (status, prefix, warns) in [
        ("Disabled", "", true),
        ("Enabled", "other/", true),
        ("Enabled", "p/", false),
        ("Enabled", "", false),
    ] {
        let rule = format!(
            "<LifecycleConfiguration><Rule><Status>{status}</Status><Filter><Prefix>{prefix}</Prefix></Filter>\
             <NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration>\
             </Rule></LifecycleConfiguration>"
        );
        minio.put("lifecycle", &rule);
        assert_eq!(bucket.versions_warning().is_some(), warns, "{rule}");
    }
}
