//! Tests the requests sent to each kind of store, and the handling of its errors.

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::{Error, ObjectStoreExt, PutMode};

use super::mock::{Fault, LENIENT, Mock, Reply, open};
use super::{get, parse, put};
use crate::Location;

/// The input for which CRC catalogues list check values.
const CRC_INPUT: &str = "123456789";
const SHA256: &str = "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225";

async fn delete(location: &Location, names: &[&str]) -> object_store::Result<usize> {
    let paths: Vec<_> = names.iter().map(|it| Ok(location.below(it))).collect();
    let deleted = location.store.delete_stream(stream::iter(paths).boxed());
    Ok(deleted.try_collect::<Vec<_>>().await?.len())
}

fn azure(mock: &Mock, credential: &str) -> Location {
    let connection = format!("AccountName=acct;{credential};BlobEndpoint={}/acct;", mock.url);
    open("az://c/p", LENIENT, &[("AZURE_STORAGE_CONNECTION_STRING", &connection)])
}

#[tokio::test]
async fn uploads_carry_a_checksum() {
    let mock = Mock::start(|_, _| Reply::ok());
    let google = [("GOOGLE_BEARER_TOKEN", "t"), ("GOOGLE_BASE_URL", &mock.url)];
    for location in [
        mock.s3(LENIENT),
        open("gs://b/p", LENIENT, &google),
        azure(&mock, "AccountKey=a2V5"),
    ] {
        put(&location, CRC_INPUT).await.unwrap();
    }
    assert_eq!(mock.lines(), ["PUT /b/p/o", "PUT /b/p%2Fo", "PUT /acct/c/p/o"]);
    // 0xae8b14860a799888 in big-endian order, 0xe3069283, and the first in little-endian order.
    assert_eq!(mock.header("x-amz-checksum-crc64nvme")[0], "rosUhgp5mIg=");
    assert_eq!(mock.header("x-goog-hash")[1], "crc32c=4waSgw==");
    assert_eq!(mock.header("x-ms-content-crc64")[2], "iJh5CoYUi64=");
    assert_eq!(mock.header("x-amz-content-sha256")[0], "UNSIGNED-PAYLOAD");
}

#[tokio::test]
async fn payloads_are_signed_on_plain_http_to_another_host() {
    let proxy = Mock::start(|_, _| Reply::ok());
    let variables = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_ENDPOINT_URL", "http://store.invalid"),
        ("AWS_PROXY_URL", &proxy.url),
    ];
    put(&open("s3://b/p", LENIENT, &variables), CRC_INPUT).await.unwrap();
    assert_eq!(proxy.lines(), ["PUT http://store.invalid/b/p/o"]);
    assert_eq!(proxy.header("x-amz-content-sha256"), [SHA256]);
}

#[tokio::test]
async fn falls_back_to_signed_payload_if_checksum_is_rejected() {
    let mock = Mock::start(|_, request| match request.header("x-amz-checksum-crc64nvme") {
        "" => Reply::ok(),
        _ => Reply::error(501, "NotImplemented"),
    });
    let location = mock.s3(LENIENT);
    put(&location, CRC_INPUT).await.unwrap();
    put(&location, CRC_INPUT).await.unwrap();
    assert_eq!(
        mock.header("x-amz-content-sha256"),
        ["UNSIGNED-PAYLOAD", SHA256, SHA256]
    );
}

#[tokio::test]
async fn put_succeeds_if_store_disconnects_on_checksum() {
    let mock = Mock::start(|_, request| match request.header("x-amz-checksum-crc64nvme") {
        "" => Reply::ok(),
        _ => Reply::ok().failing(Fault::Close),
    });
    put(&mock.s3(LENIENT), CRC_INPUT).await.unwrap();
    assert_eq!(mock.header("x-amz-content-sha256"), ["UNSIGNED-PAYLOAD", SHA256]);
}

#[tokio::test]
async fn omits_checksum_after_azure_emulator_rejects_it() {
    let mock = Mock::start(|_, request| match request.header("x-ms-content-crc64") {
        "" => Reply::ok(),
        _ => Reply::error(500, "FeatureNotSupported"),
    });
    let location = azure(&mock, "AccountKey=a2V5");
    put(&location, CRC_INPUT).await.unwrap();
    put(&location, CRC_INPUT).await.unwrap();
    assert_eq!(mock.header("x-ms-content-crc64"), ["iJh5CoYUi64=", "", ""]);
}

#[tokio::test]
async fn bulk_delete_falls_back_to_single_deletes() {
    let able = Mock::start(|_, _| Reply::new(200, "<DeleteResult><Deleted><Key>p/a</Key></Deleted></DeleteResult>"));
    assert_eq!(delete(&able.s3(LENIENT), &["a", "b"]).await.unwrap(), 2);
    assert_eq!(able.lines(), ["POST /b?delete"]);

    for (status, bulk_requests) in [(501, 1), (400, 1), (404, 1), (500, 2)] {
        let unable = Mock::start(move |_, request| match &*request.line {
            "POST /b?delete" => Reply::new(status, ""),
            "DELETE /b/p/missing" => Reply::error(404, "NoSuchKey"),
            "DELETE /b/p/locked" => Reply::error(403, "AccessDenied"),
            _ => Reply::new(204, ""),
        });
        let location = unable.s3(LENIENT);
        assert_eq!(delete(&location, &["a", "missing"]).await.unwrap(), 2);
        let error = delete(&location, &["a", "locked"]).await.unwrap_err();
        assert!(error.to_string().contains("AccessDenied"));
        let count = |method| unable.lines().iter().filter(|it| it.starts_with(method)).count();
        assert_eq!((count("POST"), count("DELETE")), (bulk_requests, 4));
    }
}

#[tokio::test]
async fn distinguishes_missing_object_from_other_errors() {
    let mock = Mock::start(|number, _| match number {
        0 => Reply::error(404, "NoSuchKey"),
        1 => Reply::error(404, "NoSuchBucket"),
        2 => Reply::new(404, "<html>nginx</html>"),
        3 => Reply::error(403, "InvalidAccessKeyId"),
        _ => Reply::error(301, "PermanentRedirect").with("x-amz-bucket-region", "eu-west-1"),
    });
    let location = mock.s3(LENIENT);
    let missing = location.store.get(&location.below("o")).await;
    assert!(matches!(missing, Err(Error::NotFound { .. })));
    for expected in [
        "the bucket does not exist: 404 Not Found: NoSuchBucket",
        "the endpoint does not answer like an object store: 404 Not Found",
        "access denied, check the credentials and their permissions: 403 Forbidden: InvalidAccessKeyId",
        "301 Moved Permanently: PermanentRedirect; the bucket is in region eu-west-1, check AWS_REGION",
    ] {
        assert_eq!(
            get(&location).await.unwrap_err(),
            format!("{expected} (GET {}/b/p/o)", mock.url)
        );
    }
    assert_eq!(mock.lines().len(), 5);
}

#[tokio::test]
async fn a_conditional_put_reports_an_existing_object() {
    let mock = Mock::start(|number, _| match number {
        0 => Reply::error(409, "ConditionalRequestConflict"),
        1 => Reply::error(412, "PreconditionFailed"),
        _ => Reply::error(409, "BlobAlreadyExists"),
    });
    for location in [mock.s3(LENIENT), azure(&mock, "SharedAccessSignature=sv=1&sig=hunter2")] {
        let path = location.below("o");
        let error = location
            .store
            .put_opts(&path, "x".into(), PutMode::Create.into())
            .await
            .unwrap_err();
        assert!(matches!(error, Error::AlreadyExists { .. }), "{error}");
        assert!(!format!("{error} {error:?}").contains("hunter2"));
    }
}

#[tokio::test]
async fn errors_do_not_show_credentials() {
    let mock = Mock::start(|_, request| {
        let quoted = [
            &request.line,
            request.header("authorization"),
            request.header("x-amz-security-token"),
        ]
        .join(" ");
        Reply::new(
            403,
            format!("<Error><Code>No</Code><Message>bad {quoted}</Message><Sent>{quoted}</Sent></Error>"),
        )
    });
    let secret = "hunter2hunter2hunter2";
    let s3 = [
        ("AWS_ACCESS_KEY_ID", secret),
        ("AWS_SECRET_ACCESS_KEY", secret),
        ("AWS_SESSION_TOKEN", secret),
        ("AWS_ENDPOINT_URL", &mock.url),
    ];
    let google = [("GOOGLE_BEARER_TOKEN", secret), ("GOOGLE_BASE_URL", &mock.url)];
    let sas = format!("SharedAccessSignature=sv=1&sig={secret}");
    for location in [
        open("s3://b/p", LENIENT, &s3),
        open("gs://b/p", LENIENT, &google),
        azure(&mock, &sas),
    ] {
        let errors = [
            get(&location).await.unwrap_err(),
            put(&location, "x").await.unwrap_err(),
            format!("{:?}", delete(&location, &["a", "b"]).await.unwrap_err()),
            format!("{:?}", location.store.list_with_delimiter(None).await.unwrap_err()),
        ];
        for error in errors.map(|it| format!("{it} {location:?}")) {
            assert!(error.contains("403 Forbidden: No: bad"), "{error}");
            assert!(!error.contains("hunter2") && !error.contains("Signature="), "{error}");
        }
    }
    let key = "\"{\\\"private_key\\\": \\\"hunter2\\\"}\"";
    for (name, variable, value) in [
        ("az://c/p?sv=1&sig=hunter2", "", ""),
        ("gs://b", "GOOGLE_SERVICE_ACCOUNT_KEY", key),
        ("gs://b", "GOOGLE_APPLICATION_CREDENTIALS", key),
        ("s3://b", "AWS_ENDPOINT_URL", "https://id:hunter2@127.0.0.1"),
        ("s3://b", "AWS_SESSION_TOKEN", "hunter2\nhunter2"),
    ] {
        let error = parse(name, &[s3[0], s3[1], (variable, value)]).unwrap_err().to_string();
        assert!(!error.contains("hunter2"), "{error}");
    }
}

/// No request is made: the locations are only opened.
#[test]
fn metadata_service_requires_opt_in() {
    let account = ("AZURE_STORAGE_ACCOUNT_NAME", "acct");
    for (name, incomplete, request) in [
        (
            "s3://b",
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "/t"),
            ("AWS_EC2_METADATA_DISABLED", "false"),
        ),
        (
            "s3://b",
            ("AWS_SKIP_SIGNATURE", "0"),
            ("AWS_EC2_METADATA_DISABLED", "false"),
        ),
        (
            "gs://b",
            ("GOOGLE_SKIP_SIGNATURE", "false"),
            ("GOOGLE_USE_METADATA_SERVER", "true"),
        ),
        (
            "az://c",
            ("AZURE_CLIENT_ID", "id"),
            ("AZURE_CREDENTIAL_TYPE", "managed_identity"),
        ),
    ] {
        let error = parse(name, &[account, incomplete]).unwrap_err().to_string();
        assert!(error.contains(&format!("set {}={}", request.0, request.1)), "{error}");
        // The builder for Google would read the credentials of whoever runs the test.
        assert!(name == "gs://b" || parse(name, &[account, request]).is_ok());
    }
}

#[test]
fn hadoop_urls_name_the_azure_account() {
    let location = parse(
        "abfss://c@acct.dfs.core.windows.net/p/q",
        &[("AZURE_STORAGE_KEY", "a2V5")],
    )
    .unwrap();
    assert_eq!(
        location.store.to_string(),
        "MicrosoftAzure { account: acct, container: c }"
    );
    assert_eq!(location.path.as_ref(), "p/q");
}
