//! A bucket with Object Lock refuses uploads without a checksum.

use object_store::ObjectStoreExt;

use super::mock::{LENIENT, Mock, Reply, Request};
use super::put;

fn object_lock_reply(request: &Request) -> Reply {
    let (line, has_crc) = (&request.line, !request.header("x-amz-checksum-crc64nvme").is_empty());
    let algorithm = request.header("x-amz-checksum-algorithm");
    match line.split(' ').next().unwrap() {
        "POST" if line.contains("?uploads") => Reply::new(200, format!("<R><UploadId>u{algorithm}</UploadId></R>")),
        "POST" => Reply::new(200, "<R><ETag>e</ETag></R>"),
        "PUT" if !has_crc || line.ends_with("uploadId=u") => Reply::error(400, "InvalidRequest"),
        _ => Reply::ok(),
    }
}

#[tokio::test]
async fn put_with_object_lock_succeeds_after_transient_errors() {
    for failing in [&[0][..], &[0, 2], &[0, 1, 2]] {
        let mock = Mock::start(move |number, request| match failing.contains(&number) {
            true => Reply::error(503, "SlowDown"),
            false => object_lock_reply(request),
        });
        put(&mock.s3(LENIENT), "x").await.unwrap();
    }
}

#[tokio::test]
async fn multipart_upload_restarts_with_checksums() {
    for parts in [0, 3] {
        let mock = Mock::start(|_, request| object_lock_reply(request));
        let location = mock.s3(LENIENT);
        let mut upload = location.store.put_multipart(&location.below("o")).await.unwrap();
        let puts = Vec::from_iter((0..parts).map(|_| upload.put_part("x".into())));
        futures_util::future::try_join_all(puts).await.unwrap();
        upload.complete().await.unwrap();
        let last = mock.requests().pop().unwrap();
        assert_eq!(last.line, "POST /b/p/o?uploadId=uCRC64NVME");
        assert_eq!(
            String::from_utf8_lossy(&last.body).matches("<Part>").count(),
            parts.max(1)
        );
        assert!(mock.lines().contains(&"DELETE /b/p/o?uploadId=u".to_owned()));
    }
}
