//! DescribeAcls, CreateAcls and DeleteAcls. All go to the controller, so that each command sees the previous command's
//! changes. The client's own permissions come from Metadata.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, MetadataRequest};
use security::acl::{Names, Operation, Pattern, Permission, ResourceType, Rule};

use crate::error::check_error_code;
use crate::{ClientError, Cluster, Effect, topic_name};

/// The wildcard in an ACL filter.
const ACL_FILTER_ANY: i8 = 1;
const MAX_DELETES_PER_REQUEST: usize = 500;

impl Cluster {
    /// Whether the broker reports that this client may not read a topic's settings. Unlike a refused request, asking
    /// is not audited.
    pub async fn denies_topic_configs(&self, name: &str) -> Result<bool, ClientError> {
        const AUTHORIZED_OPERATIONS_VERSION: i16 = 8;
        let connection = self.any().await?;
        if connection.version::<MetadataRequest>()? < AUTHORIZED_OPERATIONS_VERSION {
            return Ok(false);
        }
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let response = connection.call(&request).await?;
        // The mask is not positive if the broker did not compute it.
        let allowed = response.topics.first().map_or(0, |it| it.topic_authorized_operations);
        Ok(allowed > 0 && allowed & (1 << Operation::DescribeConfigs.code()) == 0)
    }

    /// Returns all ACLs, sorted. Skips ACLs with types that this release does not know.
    pub async fn rules(&self) -> Result<Vec<Rule>, ClientError> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ACL_FILTER_ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(Names::Any.code())
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ACL_FILTER_ANY)
            .with_permission_type(ACL_FILTER_ANY);
        let response = self.retry(Effect::None, async || {
            let response = self.controller().await?.call(&request).await?;
            check_error_code(response.error_code, &response.error_message, "ACLs").map(|()| response)
        });
        let mut rules = Vec::new();
        for resource in response.await?.resources {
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

    /// Creates ACLs. Creation and deletion are idempotent, so both are retried like reads.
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
            let response = self.controller().await?.call(&request).await?;
            let mut results = response.results.iter();
            results.try_for_each(|it| check_error_code(it.error_code, &it.error_message, "ACLs"))
        });
        created.await
    }

    /// Deletes exactly these ACLs, so that concurrently created ACLs are not affected.
    pub async fn delete_rules(&self, rules: &[Rule]) -> Result<(), ClientError> {
        for chunk in rules.chunks(MAX_DELETES_PER_REQUEST) {
            let filters = chunk.iter().cloned().map(|rule| {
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
                let response = self.controller().await?.call(&request).await?;
                let mut results = response.filter_results.iter();
                results.try_for_each(|it| check_error_code(it.error_code, &it.error_message, "ACLs"))
            });
            deleted.await?;
        }
        Ok(())
    }
}
