mod folder;
mod mock;
mod network;
mod object_lock;
mod profiles;
mod remote_store;
mod stores;
mod tls;

use object_store::{ObjectStoreExt, PutPayload};

use super::*;

fn parse(name: &str, variables: &[(&str, &str)]) -> Result<Location, LocationError> {
    Location::named_with(name, variables.iter().map(|&(name, value)| (name.into(), value.into())))
}

async fn get(location: &Location) -> Result<bytes::Bytes, String> {
    let bytes = async { location.store.get(&location.below("o")).await?.bytes().await };
    bytes.await.map_err(|error| describe(&error))
}

async fn put(location: &Location, content: impl Into<PutPayload>) -> Result<(), String> {
    let result = location.store.put(&location.below("o"), content.into()).await;
    result.map(drop).map_err(|error| describe(&error))
}

#[tokio::test]
async fn folder_path_keeps_special_characters() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("beside")).unwrap();
    let location = parse(&format!("{}/beside/../Größe 100% #1", dir.path().display()), &[]).unwrap();
    location.store.put(&location.below("a/b"), "text".into()).await.unwrap();
    assert_eq!(std::fs::read(dir.path().join("Größe 100% #1/a/b")).unwrap(), b"text");
}

#[test]
fn bucket_url_requires_credentials_and_valid_syntax() {
    let endpoint = ("AWS_ENDPOINT_URL", "http://127.0.0.1:1");
    assert!(matches!(parse("s3://b/p", &[endpoint]), Err(LocationError::NoKeys)));
    let keys = [endpoint, ("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];
    let location = parse("s3://b/p/q/", &keys).unwrap();
    assert_eq!((location.below("r").as_ref(), location.local), ("p/q/r", None));
    assert!(matches!(parse("s3:///p", &keys), Err(LocationError::Unusable { .. })));
    for typo in ["s3:/b/p", "s3:b", "gs//b", "az:/c"] {
        assert!(parse(typo, &keys).unwrap_err().to_string().contains("needs ://"));
    }
    for folder in ["./s3:/b", "s3/b", "s3-copy:1"] {
        assert!(parse(folder, &keys).unwrap().local.is_some());
    }
    assert!(matches!(parse("ftp://b/p", &keys), Err(LocationError::Scheme(_))));
}

#[test]
fn rejects_empty_ca_bundle_unused_kms_key_and_credentials_in_url() {
    let keys = [
        ("AWS_ENDPOINT_URL", "https://127.0.0.1:1"),
        ("AWS_ACCESS_KEY_ID", "a"),
        ("AWS_SECRET_ACCESS_KEY", "b"),
    ];
    let refusal = |name, more: &[_]| parse(name, &[&keys, more].concat()).unwrap_err().to_string();
    assert!(refusal("s3://b", &[("AWS_CA_BUNDLE", "/dev/null")]).contains("must contain CA certificates"));
    let kms = [("AWS_SSE_KMS_KEY_ID", "k"), ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms")];
    assert!(refusal("s3://b", &kms[..1]).contains("AWS_SERVER_SIDE_ENCRYPTION"));
    assert!(parse("s3://b/a@b", &[&keys[..], &kms].concat()).is_ok());
    assert!(!refusal("s3://id:hunter2/x@b/p", &[]).contains("hunter2"));
}
