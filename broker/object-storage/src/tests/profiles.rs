//! AWS's `config` and `credentials` files.

use std::fs;

use tempfile::TempDir;

use super::mock::{Mock, Reply};
use super::{parse, put};

fn home(config: impl AsRef<[u8]>, credentials: impl AsRef<[u8]>) -> TempDir {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join(".aws")).unwrap();
    fs::write(home.path().join(".aws/config"), config).unwrap();
    fs::write(home.path().join(".aws/credentials"), credentials).unwrap();
    home
}

fn open(home: &TempDir, variables: &[(&str, &str)]) -> Result<crate::Location, String> {
    let home = [("HOME", home.path().to_str().unwrap())];
    parse("s3://b/p", &[&home, variables].concat()).map_err(|error| error.to_string())
}

/// The key id, region and session token of the last request.
fn identity(mock: &Mock) -> String {
    let request = mock.requests().pop().unwrap();
    let scope: Vec<_> = request.header("authorization").split(['=', '/']).collect();
    format!("{} {} {}", scope[1], scope[3], request.header("x-amz-security-token"))
}

#[tokio::test]
async fn reads_keys_region_and_endpoint_from_profile() {
    let mock = Mock::start(|_, _| Reply::ok());
    let config = format!(
        "\u{feff}[default]\r\nregion=eu-west-1 # Ireland\r\nendpoint_url = {0}/\r\noutput =\r\n\r\n[broken]\r\nnot a setting\r\n\
         [ profile  \"my work\" ] ; comment\r\n  s3 =\r\n    region = no\r\n  Region = ap-south-1\r\n  services = local\r\n\
         [services local]\r\ns3 =\r\n\tendpoint_url = {0}\r\n",
        mock.url
    );
    let credentials = "[default]\naws_access_key_id = first\naws_secret_access_key = s\n# aws_session_token = old\n\
                       [my work]\nAWS_ACCESS_KEY_ID=\"second\"\naws_secret_access_key=s\naws_session_token = t/k==  ";
    let utf16 = format!("\u{feff}{credentials}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect::<Vec<_>>();
    let home = home(config, utf16);
    fs::write(
        home.path().join("keys"),
        "[default]\naws_access_key_id=third\naws_secret_access_key=s",
    )
    .unwrap();
    let from_environment = [
        ("AWS_ACCESS_KEY_ID", "fourth\n"),
        ("AWS_SECRET_ACCESS_KEY", "s"),
        ("AWS_PROFILE", "my work"),
    ];
    for (variables, expected) in [
        (&[][..], "first eu-west-1 "),
        (&[("AWS_PROFILE", "my work")], "second ap-south-1 t/k=="),
        (
            &[("AWS_SHARED_CREDENTIALS_FILE", "~/keys"), ("AWS_REGION", "us-west-2")],
            "third us-west-2 ",
        ),
        (&from_environment, "fourth ap-south-1 "),
    ] {
        put(&open(&home, variables).unwrap(), "x").await.unwrap();
        assert_eq!(identity(&mock), expected);
    }
}

#[tokio::test]
async fn a_credential_process_runs_again_when_its_keys_expire() {
    let mock = Mock::start(|_, _| Reply::ok());
    let home = home("", "");
    let output = home.path().join("the output");
    let config = format!(
        "[default]\nendpoint_url = {}\ncredential_process = cat \"{}\"",
        mock.url,
        output.display()
    );
    fs::write(home.path().join("other"), config).unwrap();
    let location = open(&home, &[("AWS_CONFIG_FILE", "~/other")]).unwrap();

    fs::write(&output, "hunter2").unwrap();
    let expected = "cannot use AWS profile default: credential_process must print JSON with Version 1, \
                    AccessKeyId and SecretAccessKey";
    assert_eq!(put(&location, "x").await.unwrap_err(), expected);
    for (id, year, used) in [("a", 2001, "a"), ("b", 2999, "b"), ("c", 2999, "b")] {
        let keys = format!(r#""AccessKeyId": "{id}", "SecretAccessKey": "s", "SessionToken": "t""#);
        fs::write(
            &output,
            format!(r#"{{"Version": 1, {keys}, "Expiration": "{year}-01-01T00:00:00+00:00"}}"#),
        )
        .unwrap();
        put(&location, "x").await.unwrap();
        assert_eq!(identity(&mock), format!("{used} us-east-1 t"));
    }
}

#[test]
fn invalid_profiles_have_descriptive_errors() {
    let config = "[profile sso]\nsso_session = x\n[profile role]\nrole_arn = r\nsource_profile = half\n\
                  [profile half]\naws_access_key_id = a\n[profile typo]\nhunter2\n[profile bare]\nendpoint_url = localhost:9000";
    let home = home(config, "");
    for (profile, expected) in [
        (
            "sso",
            "SSO is not supported: use another profile with `credential_process = aws configure export-credentials",
        ),
        ("role", "cannot use AWS profile role: role_arn is not supported"),
        ("half", "it needs both aws_access_key_id and aws_secret_access_key"),
        ("typo", "/.aws/config: line 9 is not NAME = VALUE"),
        (
            "bare",
            "cannot use the S3 endpoint: it must be a URL like https://HOST:PORT",
        ),
        ("absent", "cannot use AWS profile absent: it is neither in "),
    ] {
        let error = open(&home, &[("AWS_PROFILE", profile)]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(open(&home, &[]).unwrap_err().starts_with("no S3 credentials"));
}

#[tokio::test]
async fn explicit_keys_work_despite_invalid_profile() {
    let mock = Mock::start(|_, _| Reply::ok());
    let home = home("[default]\nnot a setting\n[profile dangling]\nservices = absent", "");
    let keys = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "s"),
        ("AWS_ENDPOINT_URL", &mock.url),
    ];
    for other in [
        ("AWS_PROFILE", "absent"),
        ("AWS_DEFAULT_PROFILE", "absent"),
        ("AWS_PROFILE", "dangling"),
        ("AWS_CONFIG_FILE", "~/.aws"),
        ("AWS_CA_BUNDLE", "/nonexistent"),
    ] {
        put(&open(&home, &[&keys[..], &[other]].concat()).unwrap(), "x")
            .await
            .unwrap();
        assert_eq!(identity(&mock), "id us-east-1 ");
    }
}
