//! DescribeGroups, versions 0 to 6. Each group is described by its own coordinator, in the order of the request.

use std::slice;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId};
use kafka_protocol::protocol::StrBytes;
use security::acl::ResourceType;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_descriptions::describe_each;
use super::group_response::encode;
use super::response_budget::encoded_len;

/// The first version that can request authorized operations.
const AUTHORIZED_OPERATIONS_VERSION: i16 = 3;
/// The first version with an error message.
const ERROR_MESSAGE_VERSION: i16 = 6;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeGroupsRequest = or_close!(request.decode());
    let version = request.header.api_version;
    let authorizer = context.authorizer(&request);
    let describe = |id: &GroupId| authorizer.check_group(id).and_then(|()| describe(context, id, version));
    let refused = |group_id: &GroupId, error_code, message: Option<&'static str>| {
        let message = message.filter(|_| version >= ERROR_MESSAGE_VERSION);
        DescribedGroup::default()
            .with_group_id(group_id.clone())
            .with_error_code(error_code)
            .with_error_message(message.map(StrBytes::from_static_str))
    };
    let bytes = |group: &DescribedGroup| {
        let in_memory = size_of::<DescribedGroup>() + group.members.len() * size_of::<DescribedGroupMember>();
        in_memory + encoded_len(group, version)
    };
    let mut groups = or_close!(describe_each(context, &body.groups, describe, refused, bytes));
    if version >= AUTHORIZED_OPERATIONS_VERSION && body.include_authorized_operations {
        let described = groups.iter_mut().filter(|group| group.error_code == 0);
        described.for_each(|group| {
            group.authorized_operations = authorizer.authorized_operations(ResourceType::Group, &group.group_id)
        });
    }
    let failed = groups.iter().any(|group| group.error_code != 0);
    let response = DescribeGroupsResponse::default().with_groups(groups);
    encode(&request.header, &response, failed)
}

fn describe(context: &Context, group_id: &GroupId, version: i16) -> Result<DescribedGroup, ResponseError> {
    let coordinator = context.coordinators.find(group_id)?;
    let mut described = coordinator.read(|shard| shard.describe_groups(slice::from_ref(group_id), version))?;
    Ok(described.pop().expect("one description for each group"))
}
