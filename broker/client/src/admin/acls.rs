//! DescribeAcls, CreateAcls and DeleteAcls. All go to the controller, so that a command sees what the one before has done.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;
use security::acl::{Names, Operation, Pattern, Permission, ResourceType, Rule};

use crate::{ClientError, Cluster, Effect, ErrorCode};

/// In a filter: whichever.
const ANY: i8 = 1;
/// So many rules are removed by one request.
const REMOVED_AT_ONCE: usize = 500;

impl Cluster {
    /// All rules, in order. Those of types that this release does not know are left out.
    pub async fn rules(&self) -> Result<Vec<Rule>, ClientError> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(Names::Any.code())
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let answer = self.retry(Effect::None, async || {
            let answer = self.controller().await?.call(&request).await?;
            check(answer.error_code, &answer.error_message).map(|()| answer)
        });
        let mut rules = Vec::new();
        for resource in answer.await?.resources {
            rules.extend(resource.acls.into_iter().filter_map(|acl| {
                Some(Rule {
                    resource: ResourceType::from_code(resource.resource_type)?,
                    name: resource.resource_name.to_string(),
                    pattern: Pattern::from_code(resource.pattern_type)?,
                    principal: acl.principal.to_string(),
                    host: acl.host.to_string(),
                    operation: Operation::from_code(acl.operation)?,
                    permission: Permission::from_code(acl.permission_type)?,
                })
            }));
        }
        rules.sort_unstable();
        Ok(rules)
    }

    /// To make or remove a rule twice does no harm, so both are tried again as reading is.
    pub async fn create_rules(&self, rules: &[Rule]) -> Result<(), ClientError> {
        let creations = rules.iter().cloned().map(|rule| {
            AclCreation::default()
                .with_resource_type(rule.resource.code())
                .with_resource_name(rule.name.into())
                .with_resource_pattern_type(rule.pattern.code())
                .with_principal(rule.principal.into())
                .with_host(rule.host.into())
                .with_operation(rule.operation.code())
                .with_permission_type(rule.permission.code())
        });
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        let created = self.retry(Effect::None, async || {
            let answer = self.controller().await?.call(&request).await?;
            answer
                .results
                .iter()
                .try_for_each(|it| check(it.error_code, &it.error_message))
        });
        created.await
    }

    /// Removes these, and no other that was made meanwhile.
    pub async fn delete_rules(&self, rules: &[Rule]) -> Result<(), ClientError> {
        for some in rules.chunks(REMOVED_AT_ONCE) {
            let filters = some.iter().cloned().map(|rule| {
                DeleteAclsFilter::default()
                    .with_resource_type_filter(rule.resource.code())
                    .with_resource_name_filter(Some(rule.name.into()))
                    .with_pattern_type_filter(rule.pattern.code())
                    .with_principal_filter(Some(rule.principal.into()))
                    .with_host_filter(Some(rule.host.into()))
                    .with_operation(rule.operation.code())
                    .with_permission_type(rule.permission.code())
            });
            let request = DeleteAclsRequest::default().with_filters(filters.collect());
            let deleted = self.retry(Effect::None, async || {
                let answer = self.controller().await?.call(&request).await?;
                answer
                    .filter_results
                    .iter()
                    .try_for_each(|it| check(it.error_code, &it.error_message))
            });
            deleted.await?;
        }
        Ok(())
    }
}

fn check(code: i16, message: &Option<StrBytes>) -> Result<(), ClientError> {
    if code == 0 {
        return Ok(());
    }
    Err(ClientError::Refused {
        subject: "ACLs".to_owned(),
        code: ErrorCode(code),
        message: message.as_deref().filter(|it| !it.is_empty()).map(str::to_owned),
    })
}
