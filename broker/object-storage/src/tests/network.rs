//! Slow, stalled, overloaded and interrupted transfers.

use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use object_store::{ObjectStoreExt, PutPayload};

use super::mock::{Fault, LENIENT, Mock, Reply};
use super::{get, put};
use crate::Options;

const STALL: Duration = Duration::from_millis(400);
/// Retries tolerate a stall of the test machine, but would not mask a client that limits a request's total duration.
const STRICT: Options = Options {
    retry_for: Duration::from_secs(10),
    stall_timeout: STALL,
};

fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

#[tokio::test]
async fn slow_upload_does_not_time_out() {
    let mock = Mock::start(|_, _| Reply::ok().in_slow_chunks(128 << 10));
    let bytes = pattern(251).repeat(80_000);
    let variables = [
        ("AWS_SKIP_SIGNATURE", "true"),
        ("AWS_REQUEST_CHECKSUM_CALCULATION", "when_required"),
        ("AWS_ENDPOINT_URL", &mock.url),
    ];
    let (location, started) = (super::mock::open("s3://b/p", STRICT, &variables), Instant::now());
    put(&location, bytes.clone()).await.unwrap();
    assert!(started.elapsed() > 7 * STALL);
    assert!(mock.requests().pop().unwrap().body == bytes);
}

#[tokio::test]
async fn slow_download_does_not_time_out() {
    let mock = Mock::start(|_, request| Reply::object(request, &pattern(1500), "1").in_slow_chunks(10));
    let started = Instant::now();
    assert_eq!(get(&mock.s3(STRICT)).await.unwrap(), pattern(1500));
    assert!(started.elapsed() > 7 * STALL);
    assert!(mock.lines().len() < 6, "{:?}", mock.header("range"));
}

#[tokio::test]
async fn stalled_uploads_and_downloads_time_out() {
    let options = Options {
        retry_for: STALL,
        ..STRICT
    };
    let silent = Mock::start(|_, _| Reply::ok().failing(Fault::Hang));
    let halfway = Mock::start(|_, _| Reply::new(200, "abcd").with("etag", "1").failing(Fault::HangAfter(2)));
    let (silent_store, halfway_store) = (silent.s3(options), halfway.s3(options));
    let (small, large, head, body) = tokio::join!(
        put(&silent_store, "x"),
        put(&silent_store, vec![0; 6 << 20]),
        get(&silent_store),
        get(&halfway_store)
    );
    for error in [
        small.unwrap_err(),
        large.unwrap_err(),
        head.unwrap_err(),
        body.unwrap_err(),
    ] {
        assert!(
            error.starts_with("timed out: ") || error.starts_with("cannot connect"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn retries_transient_errors_with_backoff() {
    let mock = Mock::start(|number, _| match number {
        0 => Reply::error(503, "SlowDown").with("retry-after", "1"),
        1 => Reply::ok().failing(Fault::Close),
        2 => Reply::new(429, ""),
        3 => Reply::error(400, "BadDigest"),
        4 => Reply::new(502, "<html>"),
        _ => Reply::ok(),
    });
    let started = Instant::now();
    put(&mock.s3(LENIENT), "text").await.unwrap();
    assert!(started.elapsed() > Duration::from_millis(1000 + 100 + 200 + 400 + 800));
    assert_eq!(mock.lines(), ["PUT /b/p/o"; 6]);
    assert_eq!(mock.requests()[5].body, b"text");
}

#[tokio::test]
async fn gives_up_when_retry_budget_is_exhausted() {
    let mock = Mock::start(|_, _| Reply::error(503, "SlowDown"));
    let started = Instant::now();
    let error = get(&mock.s3(Options {
        retry_for: STALL,
        ..LENIENT
    }))
    .await
    .unwrap_err();
    let expected = format!(
        "503 Service Unavailable: SlowDown (GET {}/b/p/o); gave up after ",
        mock.url
    );
    assert!(error.starts_with(&expected), "{error}");
    assert!(started.elapsed() >= STALL && mock.lines().len() <= 5);
}

#[tokio::test]
async fn refused_connection_fails_fast_unless_store_has_responded() {
    let mut mock = Mock::start(|_, _| Reply::ok());
    let retry_for = Duration::from_secs(2);
    let (known, unknown) = (mock.s3(Options { retry_for, ..LENIENT }), mock.s3(LENIENT));
    put(&known, "x").await.unwrap();
    mock.stop().await;
    let started = Instant::now();
    assert!(
        get(&known)
            .await
            .unwrap_err()
            .starts_with("cannot connect: Connection refused")
    );
    assert!(started.elapsed() >= retry_for);
    assert!(
        get(&unknown)
            .await
            .unwrap_err()
            .starts_with("cannot connect: Connection refused")
    );
    assert!(started.elapsed() < LENIENT.retry_for);
}

#[tokio::test]
async fn download_progress_resets_retry_budget() {
    let mock = Mock::start(|number, request| {
        let reply = Reply::object(request, &pattern(1000), "1").in_slow_chunks(10);
        match number {
            0 | 2 => reply.failing(Fault::CloseAfter(300)),
            _ => reply,
        }
    });
    let location = mock.s3(Options {
        retry_for: STALL / 2,
        ..LENIENT
    });
    assert_eq!(get(&location).await.unwrap(), pattern(1000));
    let range = location.store.get_range(&location.below("o"), 500..900).await.unwrap();
    assert_eq!(range, pattern(1000)[500..900]);
    assert_eq!(
        mock.header("range"),
        ["", "bytes=300-999", "bytes=500-899", "bytes=800-899"]
    );
}

#[tokio::test]
async fn a_stalled_download_resumes() {
    let mock = Mock::start(|_, request| match request.header("range") {
        "" => Reply::object(request, b"abcdef", "1").failing(Fault::HangAfter(2)),
        _ => Reply::object(request, b"abcdef", "1"),
    });
    assert_eq!(get(&mock.s3(STRICT)).await.unwrap(), &b"abcdef"[..]);
    assert_eq!(mock.header("range").pop().unwrap(), "bytes=2-5");
}

#[tokio::test]
async fn download_fails_if_object_changes_before_resume() {
    let mock = Mock::start(|number, request| match number {
        0 => Reply::object(request, b"oldold", "1").failing(Fault::CloseAfter(3)),
        1 => Reply::object(request, b"newnew", "2"),
        _ => Reply::new(200, "oldold").failing(Fault::CloseAfter(3)),
    });
    let (location, interrupted) = (mock.s3(LENIENT), "the download of p/o was interrupted at byte 3, and");
    assert_eq!(
        get(&location).await.unwrap_err(),
        format!("{interrupted} the object has changed since")
    );
    let without_etag = format!("{interrupted} cannot be resumed because the store sent no ETag");
    assert_eq!(get(&location).await.unwrap_err(), without_etag);
}

#[tokio::test]
async fn listing_retries_only_failed_page() {
    let page = |key: &str, next: &str| {
        let object = format!("<Key>p/{key}</Key><Size>7</Size><LastModified>2026-01-01T00:00:00Z</LastModified>");
        Reply::new(
            200,
            format!("<ListBucketResult><Contents>{object}</Contents>{next}</ListBucketResult>"),
        )
    };
    let mock = Mock::start(move |number, _| match number {
        0 => page("a", "<NextContinuationToken>t</NextContinuationToken>"),
        1 => page("b", "").failing(Fault::CloseAfter(30)),
        _ => page("b", ""),
    });
    let location = mock.s3(LENIENT);
    let listed = location
        .store
        .list(Some(&location.path))
        .map_ok(|it| format!("{} {}", it.location, it.size));
    assert_eq!(listed.try_collect::<Vec<_>>().await.unwrap(), ["p/a 7", "p/b 7"]);
    let second = "GET /b?continuation-token=t&list-type=2&prefix=p%2F";
    assert_eq!(mock.lines(), ["GET /b?list-type=2&prefix=p%2F", second, second]);
}

#[tokio::test]
async fn each_step_of_a_multipart_upload_is_retried() {
    let mock = Mock::start(|number, _| match number {
        0 | 2 => Reply::error(503, "SlowDown"),
        1 => Reply::new(200, "<R><UploadId>u</UploadId></R>"),
        3 | 4 => Reply::new(200, "").with("etag", format!("e{number}")),
        5 => Reply::error(200, "InternalError"),
        _ => Reply::new(200, "<R><ETag>e</ETag></R>"),
    });
    let location = mock.s3(LENIENT);
    let mut upload = location.store.put_multipart(&location.below("o")).await.unwrap();
    let [first, second] = ["a", "b"].map(|it| upload.put_part(PutPayload::from(it)));
    second.await.unwrap();
    first.await.unwrap();
    upload.complete().await.unwrap();
    let requests = mock.requests();
    assert_eq!(
        (requests.len(), &*requests[3].line),
        (7, "PUT /b/p/o?partNumber=2&uploadId=u")
    );
    let parts =
        "<Part><ETag>e4</ETag><PartNumber>1</PartNumber></Part><Part><ETag>e3</ETag><PartNumber>2</PartNumber></Part>";
    assert!(String::from_utf8_lossy(&requests[6].body).contains(parts));
}
