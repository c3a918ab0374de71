//! DescribeAcls, CreateAcls and DeleteAcls, versions 1 to 3. A change is in force at the controller when it is answered, and at the other
//! nodes as soon as they have the metadata.
//!
//! Without an authorizer all are answered SECURITY_DISABLED. Consoles and MirrorMaker ask for rules whenever they look at a cluster, and
//! take this answer for what it is; an API that is not there is an error to them.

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
use super::response_budget::check_names;
use super::{Context, answer};
use crate::controller::decide::acls::{create_acls, delete_acls, describe_acls};
use crate::controller::decide::{ApiError, Decision};

pub(super) fn describe(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeAclsRequest = or_close!(request.decode());
    if let Err(error) = check_authorizer(context) {
        let response = DescribeAclsResponse::default()
            .with_error_code(error.code())
            .with_error_message(error.text());
        return answer(&request, &response, true);
    }
    or_close!(check_numbers(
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
        answer(&request, &response, response.error_code != 0)
    })
}

pub(super) fn create(context: &Arc<Context>, request: Request) -> Outcome {
    let body: CreateAclsRequest = or_close!(request.decode());
    let numbers = body.creations.iter().map(|it| {
        [
            it.resource_type,
            it.resource_pattern_type,
            it.operation,
            it.permission_type,
        ]
    });
    or_close!(check_numbers(context, numbers));
    let (count, max_rules) = (body.creations.len(), context.config.load().access.max_rules);
    let decide = move |image: &Image| create_acls(image, &body, max_rules, &mut Uuid::new_v4);
    let limits = context.limits.clone();
    change(context, request, count, decide, move |request, mut results, error| {
        results.resize_with(count, AclCreationResult::default);
        for (result, error) in results
            .iter_mut()
            .filter(|it| it.error_code == 0)
            .zip(error.iter().cycle())
        {
            (result.error_code, result.error_message) = (error.code(), error.text());
        }
        results
            .iter()
            .for_each(|result| limits.named_in(result.error_message.as_deref()));
        let failed = results.iter().any(|result| result.error_code != 0);
        answer(request, &CreateAclsResponse::default().with_results(results), failed)
    })
}

pub(super) fn delete(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DeleteAclsRequest = or_close!(request.decode());
    let numbers = body.filters.iter().map(|it| {
        [
            it.resource_type_filter,
            it.pattern_type_filter,
            it.operation,
            it.permission_type,
        ]
    });
    or_close!(check_numbers(context, numbers));
    let count = body.filters.len();
    let decide = move |image: &Image| delete_acls(image, &body);
    change(context, request, count, decide, move |request, mut results, error| {
        if let Some(error) = error {
            let result = DeleteAclsFilterResult::default()
                .with_error_code(error.code())
                .with_error_message(error.text());
            results = vec![result; count];
        }
        let failed = results.iter().any(|result| result.error_code != 0);
        answer(
            request,
            &DeleteAclsResponse::default().with_filter_results(results),
            failed,
        )
    })
}

/// Decides on a thread that may take its time, for each rule is looked at. `respond` gets the results, if it came to any, and the error
/// that stands in the place of those that are none.
fn change<R: Send + 'static>(
    context: &Arc<Context>,
    request: Request,
    count: usize,
    decide: impl FnOnce(&Image) -> Decision<Vec<R>> + Send + 'static,
    respond: impl FnOnce(&Request, Vec<R>, Option<ApiError>) -> Outcome + Send + 'static,
) -> Outcome {
    or_close!(check_names(&context.limits, count));
    if let Err(error) = check_authorizer(context) {
        return respond(&request, Vec::new(), Some(error));
    }
    let context = context.clone();
    Outcome::later(async move {
        let deciding = context.clone();
        let proposed =
            tokio::task::spawn_blocking(move || (propose(&deciding, &request, |it| decide(it.image)), request));
        let Ok((change, request)) = proposed.await else {
            return Outcome::Close("the ACL update was aborted".into());
        };
        let (results, result) = change.settled(&context.node, DEFAULT_TIMEOUT).await;
        respond(&request, results, result.err())
    })
}

/// Zero is what a client sends for a word that it does not know itself: to Kafka such a request is malformed.
fn check_numbers(context: &Context, numbers: impl IntoIterator<Item = [i8; 4]>) -> Result<(), Outcome> {
    match context.access.is_on() && numbers.into_iter().flatten().any(|number| number == 0) {
        true => Err(Outcome::Close(
            "an ACL binding or filter contains an UNKNOWN element".into(),
        )),
        false => Ok(()),
    }
}

fn check_authorizer(context: &Context) -> Result<(), ApiError> {
    let message = "No Authorizer is configured on the broker.";
    context
        .access
        .is_on()
        .then_some(())
        .ok_or_else(|| ApiError::new(ResponseError::SecurityDisabled, message))
}
