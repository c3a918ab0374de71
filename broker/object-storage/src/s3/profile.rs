//! The selected profile of `~/.aws/config` and `~/.aws/credentials`. Errors never quote the files.

use std::io::ErrorKind;

use object_store::aws::AwsCredential;

use super::ini::{self, Settings};
use crate::LocationError;
use crate::variables::{Variables, check_header_value};

/// The settings of an AWS profile. Empty if there is no default profile and no other was selected.
#[derive(Default)]
pub(super) struct Profile {
    name: String,
    settings: Settings,
    /// The `[services …]` section that the profile refers to.
    services: Settings,
}

/// Where a profile gets its credentials.
pub(super) enum CredentialSource<'a> {
    Keys(AwsCredential),
    Process(&'a str),
    WebIdentity { role: &'a str, token_file: &'a str },
}

struct ConfigFile {
    name: String,
    text: String,
}

impl Profile {
    pub(super) fn load(variables: &Variables) -> Result<Self, LocationError> {
        let selected = variables.first_set(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"]);
        let name = selected.unwrap_or("default");
        let config = ConfigFile::read(variables, "AWS_CONFIG_FILE", "~/.aws/config", selected.is_some())?;
        let keys = ConfigFile::read(
            variables,
            "AWS_SHARED_CREDENTIALS_FILE",
            "~/.aws/credentials",
            selected.is_some(),
        )?;
        // The two files use different header forms, which users often confuse, so accept both.
        let headers: [&[&str]; 2] = [&[name], &["profile", name]];
        let sections = [config.section(&headers)?, keys.section(&headers)?];
        if selected.is_some() && sections.iter().all(Option::is_none) {
            return Err(profile_error(
                name,
                format!("it is neither in {} nor in {}", config.name, keys.name),
            ));
        }
        let [mut settings, overrides] = sections.map(Option::unwrap_or_default);
        if overrides.contains_key("aws_access_key_id") {
            // A token is valid only with its own keys.
            settings.remove("aws_session_token");
        }
        settings.extend(overrides);
        let services = match settings.get("services") {
            None => Settings::new(),
            Some(services) => {
                let missing = || profile_error(name, format!("{} has no section [services {services}]", config.name));
                config.section(&[&["services", services]])?.ok_or_else(missing)?
            }
        };
        let name = name.to_owned();
        Ok(Profile {
            name,
            settings,
            services,
        })
    }

    pub(super) fn get(&self, setting: &str) -> Option<&str> {
        self.settings.get(setting).map(String::as_str)
    }

    pub(super) fn endpoint(&self) -> Option<&str> {
        let of_service = self.services.get("s3.endpoint_url").map(String::as_str);
        of_service.or(self.get("s3.endpoint_url")).or(self.get("endpoint_url"))
    }

    /// `None` if the profile says nothing about credentials.
    pub(super) fn credential_source(&self) -> Result<Option<CredentialSource<'_>>, LocationError> {
        let unsupported = |what: &str| {
            let command = format!(
                "aws configure export-credentials --profile {} --format process",
                self.name
            );
            self.error(format!(
                "{what} is not supported: use another profile with `credential_process = {command}`"
            ))
        };
        // Check the role first: static keys in the same profile belong to a different identity.
        if let Some(role) = self.get("role_arn") {
            let token_file = self
                .get("web_identity_token_file")
                .ok_or_else(|| unsupported("role_arn"))?;
            return Ok(Some(CredentialSource::WebIdentity { role, token_file }));
        }
        match (self.get("aws_access_key_id"), self.get("aws_secret_access_key")) {
            (Some(key_id), Some(secret_key)) => {
                let token = self.get("aws_session_token").or(self.get("aws_security_token"));
                return self
                    .build_credential(key_id, secret_key, token)
                    .map(|it| Some(CredentialSource::Keys(it)));
            }
            (None, None) => {}
            _ => return Err(self.error("it needs both aws_access_key_id and aws_secret_access_key")),
        }
        match self.get("credential_process") {
            Some(command) => Ok(Some(CredentialSource::Process(command))),
            None if self.settings.keys().any(|it| it.starts_with("sso_")) => Err(unsupported("SSO")),
            None if self.settings.contains_key("login_session") => Err(unsupported("login_session")),
            None => Ok(None),
        }
    }

    pub(super) fn build_credential(
        &self,
        key_id: &str,
        secret_key: &str,
        token: Option<&str>,
    ) -> Result<AwsCredential, LocationError> {
        for value in [Some(key_id), token] {
            check_header_value(&format!("a key of AWS profile {}", self.name), value)?;
        }
        Ok(AwsCredential {
            key_id: key_id.to_owned(),
            secret_key: secret_key.to_owned(),
            token: token.filter(|it| !it.is_empty()).map(str::to_owned),
        })
    }

    pub(super) fn error(&self, reason: impl std::fmt::Display) -> LocationError {
        profile_error(&self.name, reason)
    }
}

impl ConfigFile {
    /// A missing file counts as empty. So does an unreadable file that was not explicitly selected, since a service may
    /// inherit another user's `HOME`.
    fn read(variables: &Variables, variable: &str, default: &str, is_selected: bool) -> Result<Self, LocationError> {
        let given = variables.get(variable).unwrap_or(default);
        let path = variables.expand_tilde(given);
        let name = path.as_ref().map_or(given.to_owned(), |it| it.display().to_string());
        let text = match path.map(std::fs::read) {
            Some(Ok(bytes)) => model::text_encoding::decode(&bytes)
                .map_err(|error| LocationError::unusable(&name, error))?
                .into_owned(),
            Some(Err(error)) if error.kind() != ErrorKind::NotFound && (is_selected || variables.has(variable)) => {
                return Err(LocationError::unusable(&name, error));
            }
            _ => String::new(),
        };
        Ok(ConfigFile { name, text })
    }

    fn section(&self, headers: &[&[&str]]) -> Result<Option<Settings>, LocationError> {
        let malformed = |line| LocationError::unusable(&self.name, format!("line {line} is not NAME = VALUE"));
        ini::parse_section(&self.text, headers).map_err(malformed)
    }
}

fn profile_error(profile: &str, reason: impl std::fmt::Display) -> LocationError {
    LocationError::unusable(&format!("AWS profile {profile}"), reason)
}
