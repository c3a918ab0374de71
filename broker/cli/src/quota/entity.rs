//! The options that select a quota entity.

use clap::Args;
use client::admin::QuotaEntity;
use security::quota::{CLIENT_ID, IP, USER};

use crate::error::ToolError;

const HELP_HEADING: &str = "Quota entity";
const CLIENT_FLAGS: [&str; 4] = ["user", "default_user", "client_id", "default_client_id"];

#[derive(Debug, Args)]
pub(super) struct EntityArgs {
    /// User name, without `User:`; unauthenticated clients are ANONYMOUS
    #[arg(long, value_name = "NAME", help_heading = HELP_HEADING)]
    user: Option<String>,
    /// Default for users without their own quota
    #[arg(long, conflicts_with = "user", help_heading = HELP_HEADING)]
    default_user: bool,
    /// Client id
    #[arg(long, value_name = "ID", help_heading = HELP_HEADING)]
    client_id: Option<String>,
    /// Default for client ids without their own quota
    #[arg(long, conflicts_with = "client_id", help_heading = HELP_HEADING)]
    default_client_id: bool,
    /// IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = CLIENT_FLAGS, help_heading = HELP_HEADING)]
    ip: Option<String>,
    /// Default for IP addresses without their own quota
    #[arg(long, conflicts_with = "ip", conflicts_with_all = CLIENT_FLAGS, help_heading = HELP_HEADING)]
    default_ip: bool,
}

impl EntityArgs {
    /// Returns the selected entity, which may be empty.
    pub(super) fn selected_entity(&self) -> QuotaEntity {
        let all = [
            (USER, &self.user, self.default_user),
            (CLIENT_ID, &self.client_id, self.default_client_id),
            (IP, &self.ip, self.default_ip),
        ];
        let named = all
            .into_iter()
            .filter(|(_, name, is_default)| name.is_some() || *is_default);
        named.map(|(kind, name, _)| (kind.to_owned(), name.clone())).collect()
    }

    pub(super) fn require_entity(&self) -> Result<QuotaEntity, ToolError> {
        let problem =
            "select an entity with --user, --client-id, --ip, --default-user, --default-client-id or --default-ip";
        Some(self.selected_entity())
            .filter(|parts| !parts.is_empty())
            .ok_or_else(|| ToolError::usage(problem))
    }
}
