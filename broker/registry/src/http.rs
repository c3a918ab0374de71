//! The registry's REST routes on the admin listener.
//!
//! The route table, which maps each method and path to its handler, is in `broker/schemas/src/registry/route.rs`.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use schemas::registry::{self, ApiError, Code, MAX_BODY_BYTES, ROOTS};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use weir_network::authentication::Caller;
use weir_network::host_check::{self, Guard};

use super::{Registry, store_error};

/// Accepted media types, with the default first. An HTML form cannot send any of them.
const MEDIA_TYPES: [&str; 4] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
    "application/octet-stream",
];
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

struct HttpState {
    registry: Arc<Registry>,
    guard: Guard,
    is_open: bool,
    body_memory: Semaphore,
}

/// The registry's routes. If the port has authentication or ACLs, each request carries its [`Caller`] as an extension.
/// If `is_open`, requests without one have full access, as they would on a client listener.
pub fn router(registry: Arc<Registry>, guard: Guard, is_open: bool) -> Router {
    let body_memory = Semaphore::new(storage::memory::Budget::RegistryRequests.bytes().max(MAX_BODY_BYTES));
    let paths = ROOTS
        .iter()
        .flat_map(|root| [format!("/{root}"), format!("/{root}/"), format!("/{root}/{{*rest}}")]);
    let router = paths.fold(Router::new(), |router, path| router.route(&path, any(serve)));
    router.with_state(Arc::new(HttpState {
        registry,
        guard,
        is_open,
        body_memory,
    }))
}

async fn serve(State(state): State<Arc<HttpState>>, request: Request) -> Response {
    let content_type = response_type(request.headers());
    let (origin, outcome) = match state.guard.check(request.headers()) {
        Ok(origin) if request.method() == Method::OPTIONS => return host_check::preflight(origin.as_ref()),
        Ok(origin) => (origin, state.handle(request).await),
        Err(reason) => (None, Err(Code::Denied.because(reason))),
    };
    let (status, body) = outcome.map_or_else(|error| (error.status(), error.body()), |body| (200, body));
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    let mut response = (status, headers, body).into_response();
    host_check::allow(&mut response, origin);
    response
}

impl HttpState {
    async fn handle(&self, request: Request) -> Result<String, ApiError> {
        let (mut head, body) = request.into_parts();
        let caller = head.extensions.remove::<Caller>();
        if caller.is_none() && !self.is_open {
            return Err(Code::Denied.because(
                "This port does not authenticate clients: set weir.admin.listener.name to use the authentication and ACLs of a \
                 listener. On a broker without authentication and ACLs, weir.schema.registry.open=true admits anyone who can reach \
                 the port",
            ));
        }
        let max_bytes = body
            .size_hint()
            .upper()
            .map_or(MAX_BODY_BYTES, |bytes| bytes.min(MAX_BODY_BYTES as u64) as usize);
        let _permit = self
            .body_memory
            .acquire_many(max_bytes as u32)
            .await
            .map_err(store_error)?;
        let body = read_body(body).await?;
        if !body.is_empty() && !head.headers.get(header::CONTENT_TYPE).is_none_or(is_supported_type) {
            return Err(Code::NoSuchMediaType.because(format!(
                "Send the header Content-Type: {}, or {}",
                MEDIA_TYPES[0], MEDIA_TYPES[2]
            )));
        }
        let target = head.uri.path_and_query().map_or("", |target| target.as_str());
        let request = registry::Request::new(head.method.as_str(), target, body)?;
        self.registry.clone().handle(request, caller).await
    }
}

async fn read_body(body: Body) -> Result<Vec<u8>, ApiError> {
    match timeout(BODY_TIMEOUT, axum::body::to_bytes(body, MAX_BODY_BYTES)).await {
        Ok(Ok(bytes)) => Ok(bytes.into()),
        Ok(Err(_)) => Err(Code::BodyTooLarge.because(format!(
            "The request body is truncated or larger than {MAX_BODY_BYTES} bytes"
        ))),
        Err(_) => Err(Code::BadRequest.because("Timed out reading the request body")),
    }
}

fn is_supported_type(value: &HeaderValue) -> bool {
    let value = value.to_str().unwrap_or_default().split(';').next().unwrap_or_default();
    MEDIA_TYPES
        .iter()
        .any(|supported| supported.eq_ignore_ascii_case(value.trim()))
}

/// The first supported media type that `Accept` lists, or else the default.
fn response_type(headers: &HeaderMap) -> &'static str {
    let accepted = headers
        .get(header::ACCEPT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    MEDIA_TYPES[..3]
        .iter()
        .find(|known| accepted.contains(**known))
        .unwrap_or(&MEDIA_TYPES[0])
}
