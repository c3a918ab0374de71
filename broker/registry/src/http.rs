//! The registry's paths on the admin listener.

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

use super::{Registry, failed};

/// The types of bodies, the API's own first. A web page's form can send none of them.
const TYPES: [&str; 4] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
    "application/octet-stream",
];
/// So long a body may take to come.
const SENT_WITHIN: Duration = Duration::from_secs(30);

struct HttpState {
    registry: Arc<Registry>,
    guard: Guard,
    is_open: bool,
    bodies: Semaphore,
}

/// The paths. A request has its [`Caller`] among its extensions where the port has a login or rules. `is_open`: one without may
/// do anything, as he could at a listener for clients.
pub fn router(registry: Arc<Registry>, guard: Guard, is_open: bool) -> Router {
    let bodies = Semaphore::new(storage::memory::Budget::RegistryRequests.bytes().max(MAX_BODY_BYTES));
    let paths = ROOTS
        .iter()
        .flat_map(|root| [format!("/{root}"), format!("/{root}/"), format!("/{root}/{{*rest}}")]);
    let router = paths.fold(Router::new(), |router, path| router.route(&path, any(serve)));
    router.with_state(Arc::new(HttpState {
        registry,
        guard,
        is_open,
        bodies,
    }))
}

async fn serve(State(door): State<Arc<HttpState>>, request: Request) -> Response {
    let of_answer = type_of_answer(request.headers());
    let (origin, outcome) = match door.guard.check(request.headers()) {
        Ok(origin) if request.method() == Method::OPTIONS => return host_check::preflight(origin.as_ref()),
        Ok(origin) => (origin, door.answer(request).await),
        Err(reason) => (None, Err(Code::Denied.because(reason))),
    };
    let (status, body) = outcome.map_or_else(|refusal| (refusal.status(), refusal.body()), |body| (200, body));
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = [
        (header::CONTENT_TYPE, of_answer),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    let mut response = (status, headers, body).into_response();
    host_check::allow(&mut response, origin);
    response
}

impl HttpState {
    async fn answer(&self, request: Request) -> Result<String, ApiError> {
        let (mut head, body) = request.into_parts();
        let visitor = head.extensions.remove::<Caller>();
        if visitor.is_none() && !self.is_open {
            return Err(Code::Denied.because(
                "This port does not authenticate clients: set weir.admin.listener.name to use the authentication and ACLs of a \
                 listener. On a broker without authentication and ACLs, weir.schema.registry.open=true admits anyone who can reach \
                 the port",
            ));
        }
        let most = body
            .size_hint()
            .upper()
            .map_or(MAX_BODY_BYTES, |bytes| bytes.min(MAX_BODY_BYTES as u64) as usize);
        let _room = self.bodies.acquire_many(most as u32).await.map_err(failed)?;
        let body = whole(body).await?;
        if !body.is_empty() && !head.headers.get(header::CONTENT_TYPE).is_none_or(is_taken) {
            return Err(
                Code::NoSuchMediaType.because(format!("Send the header Content-Type: {}, or {}", TYPES[0], TYPES[2]))
            );
        }
        let target = head.uri.path_and_query().map_or("", |target| target.as_str());
        let request = registry::Request::new(head.method.as_str(), target, body)?;
        self.registry.clone().answer(request, visitor).await
    }
}

async fn whole(body: Body) -> Result<Vec<u8>, ApiError> {
    match timeout(SENT_WITHIN, axum::body::to_bytes(body, MAX_BODY_BYTES)).await {
        Ok(Ok(bytes)) => Ok(bytes.into()),
        Ok(Err(_)) => Err(Code::BodyTooLarge.because(format!(
            "The request body is truncated or larger than {MAX_BODY_BYTES} bytes"
        ))),
        Err(_) => Err(Code::BadRequest.because("Timed out reading the request body")),
    }
}

fn is_taken(said: &HeaderValue) -> bool {
    let said = said.to_str().unwrap_or_default().split(';').next().unwrap_or_default();
    TYPES.iter().any(|taken| taken.eq_ignore_ascii_case(said.trim()))
}

/// The first that the client names, else the API's own.
fn type_of_answer(headers: &HeaderMap) -> &'static str {
    let accepted = headers
        .get(header::ACCEPT)
        .and_then(|said| said.to_str().ok())
        .unwrap_or_default();
    TYPES[..3]
        .iter()
        .find(|known| accepted.contains(**known))
        .unwrap_or(&TYPES[0])
}
