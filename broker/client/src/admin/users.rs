//! DescribeUserScramCredentials 0 and AlterUserScramCredentials 0. A password is salted here, and never sent.

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use security::sasl::{Hash, new_salt};

use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_error_code, missing_entry, only_entry};
use crate::str_bytes;

/// Weir's tagged field of DescribeUserScramCredentials. It is empty in a request, and has the encrypted credentials in the response.
pub const SEALED_USERS_TAG: i32 = 10_060;

/// A user with SCRAM credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    pub name: String,
    /// The hash algorithm and iteration count of each credential.
    pub credentials: Vec<(Hash, u32)>,
}

/// Builds a SCRAM credential upsertion with a random salt.
pub fn credential_of(user: &str, password: &str, hash: Hash, iterations: u32) -> ScramCredentialUpsertion {
    let salt = new_salt();
    ScramCredentialUpsertion::default()
        .with_name(str_bytes(user))
        .with_mechanism(hash.id())
        .with_iterations(i32::try_from(iterations).unwrap_or(i32::MAX))
        .with_salted_password(hash.salted_password(password, &salt, iterations).to_vec().into())
        .with_salt(salt.into())
}

impl Cluster {
    /// All users, ordered by name.
    pub async fn users(&self) -> Result<Vec<User>, ClientError> {
        let request = DescribeUserScramCredentialsRequest::default().with_users(None);
        let attempt = async || {
            let response = self.any().await?.call(&request).await?;
            check_error_code(response.error_code, &response.error_message, "users")?;
            Ok(response.results)
        };
        let mut users = Vec::new();
        for result in self.retry(Effect::None, attempt).await? {
            let name = result.user.to_string();
            check_error_code(result.error_code, &result.error_message, format_args!("user {name}"))?;
            let infos = result.credential_infos.iter();
            let known = infos.filter_map(|it| Some((Hash::with_id(it.mechanism)?, it.iterations.unsigned_abs())));
            let mut credentials: Vec<_> = known.collect();
            credentials.sort_unstable();
            users.push(User { name, credentials });
        }
        users.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(users)
    }

    /// The credentials of all users, encrypted with the broker's `weir.backup.users.key.file`.
    pub async fn sealed_users(&self) -> Result<Bytes, ClientError> {
        let request = DescribeUserScramCredentialsRequest::default()
            .with_users(None)
            .with_unknown_tagged_field(SEALED_USERS_TAG, Bytes::new());
        let attempt = async || {
            let mut response = self.any().await?.call(&request).await?;
            check_error_code(response.error_code, &response.error_message, "users")?;
            let sealed = response.unknown_tagged_fields.remove(&SEALED_USERS_TAG);
            sealed.ok_or_else(|| missing_entry("the broker", "credentials, which Kafka does not export"))
        };
        self.retry(Effect::None, attempt).await
    }

    /// Creates or replaces a user's credential for one SCRAM mechanism.
    pub async fn set_password(
        &self,
        user: &str,
        password: &str,
        hash: Hash,
        iterations: u32,
    ) -> Result<(), ClientError> {
        let credential = credential_of(user, password, hash, iterations);
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential]);
        self.alter_user(user, &request).await
    }

    /// Deletes a user's credential for one SCRAM mechanism. Deleting the last credential deletes the user.
    pub async fn delete_password(&self, user: &str, hash: Hash) -> Result<(), ClientError> {
        let deletion = ScramCredentialDeletion::default()
            .with_name(str_bytes(user))
            .with_mechanism(hash.id());
        let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
        self.alter_user(user, &request).await
    }

    /// Sends the request to any broker, which forwards it to the controller. This reuses an authenticated connection,
    /// which matters to users who change their own password.
    async fn alter_user(&self, user: &str, request: &AlterUserScramCredentialsRequest) -> Result<(), ClientError> {
        self.retry(Effect::Change, async || {
            let subject = &format!("user {user}");
            let broker = self.any().await?;
            let response = broker.call(request).await?;
            let result = only_entry(response.results, broker.peer(), subject)?;
            check_error_code(result.error_code, &result.error_message, subject)
        })
        .await
    }
}
