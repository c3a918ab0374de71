//! DescribeAcls, CreateAcls and DeleteAcls, versions 1 to 3. A change takes effect on the controller before the
//! response, and on other nodes as soon as they apply the metadata.
//!
//! Without an authorizer, all three return SECURITY_DISABLED. Consoles and MirrorMaker always request the ACLs and
//! handle this error, whereas an unsupported API makes them fail.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};
use node::metadata::image::Image;
use uuid::Uuid;
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, propose};
use super::response_budget::check_count;
use super::{Context, reply};
use crate::controller::decide::acls::{create_acls, delete_acls, describe_acls};
use crate::controller::decide::{ApiError, Decision};
use crate::error_fields::{ErrorFields, fail_remaining};

pub(super) fn describe(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeAclsRequest = or_close!(request.decode());
    if let Err(error) = check_authorizer_enabled(context) {
        let response = DescribeAclsResponse::default().with_error(&error);
        return reply(&request, &response, true);
    }
    or_close!(check_enum_codes(
        context,
        [[
            body.resource_type_filter,
            body.pattern_type_filter,
            body.operation,
            body.permission_type,
        ]],
    ));
    let image = Arc::clone(&context.node.image());
    Outcome::large(move || {
        let response = describe_acls(&image, &body);
        reply(&request, &response, response.error_code != 0)
    })
}

pub(super) fn create(context: &Arc<Context>, request: Request) -> Outcome {
    let body: CreateAclsRequest = or_close!(request.decode());
    let codes = body.creations.iter().map(|it| {
        [
            it.resource_type,
            it.resource_pattern_type,
            it.operation,
            it.permission_type,
        ]
    });
    or_close!(check_enum_codes(context, codes));
    let (count, max_rules) = (body.creations.len(), context.config.load().access.max_rules);
    let decide = move |image: &Image| create_acls(image, &body, max_rules, &mut Uuid::new_v4);
    let limits = context.limits.clone();
    update_acls(context, request, count, decide, move |request, mut results, error| {
        results.resize_with(count, AclCreationResult::default);
        let failed = fail_remaining(&mut results, error.map_or(Ok(()), Err));
        for result in &results {
            limits.named_in(result.error_message.as_deref());
        }
        reply(request, &CreateAclsResponse::default().with_results(results), failed)
    })
}

pub(super) fn delete(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DeleteAclsRequest = or_close!(request.decode());
    let codes = body.filters.iter().map(|it| {
        [
            it.resource_type_filter,
            it.pattern_type_filter,
            it.operation,
            it.permission_type,
        ]
    });
    or_close!(check_enum_codes(context, codes));
    let count = body.filters.len();
    let decide = move |image: &Image| delete_acls(image, &body);
    update_acls(context, request, count, decide, move |request, mut results, error| {
        if let Some(error) = error {
            let result = DeleteAclsFilterResult::default().with_error(&error);
            results = vec![result; count];
        }
        let failed = results.iter().any(|result| result.error_code != 0);
        let response = DeleteAclsResponse::default().with_filter_results(results);
        reply(request, &response, failed)
    })
}

/// Runs `decide` on the blocking pool, because it scans every ACL. `respond` receives the results, if any, and the
/// error that replaces the successful results if the change failed.
fn update_acls<R: Send + 'static>(
    context: &Arc<Context>,
    request: Request,
    count: usize,
    decide: impl FnOnce(&Image) -> Decision<Vec<R>> + Send + 'static,
    respond: impl FnOnce(&Request, Vec<R>, Option<ApiError>) -> Outcome + Send + 'static,
) -> Outcome {
    or_close!(check_count(&context.limits, count));
    if let Err(error) = check_authorizer_enabled(context) {
        return respond(&request, Vec::new(), Some(error));
    }
    let context = context.clone();
    Outcome::later(async move {
        let shared = context.clone();
        let proposed =
            tokio::task::spawn_blocking(move || (propose(&shared, &request, |it| decide(it.image)), request));
        let Ok((change, request)) = proposed.await else {
            return Outcome::Close("the ACL update was aborted".into());
        };
        let (results, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
        respond(&request, results, result.err())
    })
}

/// A client sends 0 (UNKNOWN) for an enum value that it does not recognize. Kafka treats such a request as malformed.
fn check_enum_codes(context: &Context, codes: impl IntoIterator<Item = [i8; 4]>) -> Result<(), Outcome> {
    match context.access.is_on() && codes.into_iter().flatten().any(|code| code == 0) {
        true => Err(Outcome::Close(
            "an ACL binding or filter contains an UNKNOWN element".into(),
        )),
        false => Ok(()),
    }
}

fn check_authorizer_enabled(context: &Context) -> Result<(), ApiError> {
    let message = "No Authorizer is configured on the broker.";
    match context.access.is_on() {
        true => Ok(()),
        false => Err(ApiError::new(ResponseError::SecurityDisabled, message)),
    }
}
