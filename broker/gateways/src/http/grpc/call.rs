//! One call: who makes it, its message, and the requests that it stands for.

use std::future::poll_fn;
use std::pin::Pin;

use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Method, Request, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use grpc::{Answer, Call, Code, Lines, Status, failed};
use hyper::body::{Body as HttpBody, Incoming};
use weir_network::authentication::Visitor;
use weir_network::connection::Control;
use weir_network::connection::budget::Held;

use super::Channel;
use super::outlet::Outlet;
use crate::http::answer::Refusal;
use crate::http::memory::Room;
use crate::http::request::Path;
use crate::http::route::Whole;
use crate::http::{LARGE_BODY, Login, in_time, once};
use crate::rights::Need;

/// What quotas call its clients.
const CLIENT_ID: &str = "grpc";

impl Channel {
    pub(super) async fn call(&self, request: Request<Incoming>, outlet: &mut Outlet) -> Result<(), Status> {
        let visitor = self.login.lock().await.visitor(request.headers()).await;
        let visitor = visitor.ok_or_else(|| failed(Code::Unauthenticated, "unauthorized", Login::ASKED))?;
        self.known.set();
        let method = grpc::Method::of(request.uri().path())?;
        self.pay(&visitor).await;
        let id = once::headers_of_id(request.headers());
        let (message, mut held) = self.message(request).await?;
        let mut call = apart(message.len(), move || Call::read(method, message)).await??;
        loop {
            let Call { path, body, answer } = call;
            let room = self.room().await?;
            let answered = self.ask(&path, body, &id, &visitor).await?;
            drop(held.take());
            let (status, answered) = (answered.status(), answered.into_body());
            if !status.is_success() {
                return Err(answer.refused(status.as_u16(), &whole(answered).await?));
            }
            let reply = match answer {
                Answer::Whole(reply) => reply,
                Answer::Lines(lines) => return self.flow(answered, lines, &visitor, outlet).await,
            };
            let text = whole(answered).await?;
            let (messages, next) = apart(text.len(), move || reply.read(&text)).await??;
            outlet.send(messages, room).await?;
            let Some(next) = next else { return Ok(()) };
            self.pay(&visitor).await;
            if *self.client.ending().borrow() {
                let message = "the broker stops: go on after the last `next`";
                return Err(failed(Code::Unavailable, "unavailable", message));
            }
            if !visitor.holds() {
                return Err(run_out());
            }
            call = next;
        }
    }

    /// Waits while somebody is above a quota.
    async fn pay(&self, visitor: &Visitor) {
        // That of the connection wakes one task alone.
        let control = Control::default();
        tokio::select! {
            biased;
            () = self.toll.pay(visitor.info().identity(), CLIENT_ID, &control) => {}
            () = self.ending() => {}
        }
    }

    /// The body of a call, which is counted as long as the second part of the answer is there.
    async fn message(&self, request: Request<Incoming>) -> Result<(Bytes, Option<Held>), Status> {
        let refused = match self.client.body(request, grpc::MAX_BYTES).await {
            Ok(read) => return Ok(read),
            Err(refusal) => refusal.into_response(),
        };
        if refused.status() != StatusCode::PAYLOAD_TOO_LARGE {
            return Err(status_of(refused).await);
        }
        let message = format!(
            "a request has {} bytes at most: send its rows in several",
            grpc::MAX_BYTES
        );
        Err(failed(Code::ResourceExhausted, "too_large", &message))
    }

    async fn room(&self) -> Result<Room, Status> {
        match in_time(async { Ok(self.client.room().await) }).await {
            Ok(room) => Ok(room),
            Err(refusal) => Err(status_of(refusal.into_response()).await),
        }
    }

    /// What the HTTP door answers.
    async fn ask(
        &self,
        path: &str,
        body: Option<Bytes>,
        id: &HeaderMap,
        visitor: &Visitor,
    ) -> Result<Response, Status> {
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let request = Request::builder().method(method).uri(path).body(());
        let (mut head, ()) = request.map_err(|_| lost())?.into_parts();
        head.headers.clone_from(id);
        let path = Path::read(head.uri.path()).map_err(|_| lost())?;
        let whole = Whole {
            head,
            body: body.unwrap_or_default(),
        };
        let (inner, client) = (self.inner.clone(), self.client.clone());
        let answered = inner.answer_whole(path, whole, client, visitor.clone(), &self.toll);
        Ok(answered.await.unwrap_or_else(Refusal::into_response))
    }

    /// Sends an answer on as it comes.
    async fn flow(
        &self,
        mut body: Body,
        mut lines: Lines,
        visitor: &Visitor,
        outlet: &mut Outlet,
    ) -> Result<(), Status> {
        loop {
            let next = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx));
            let frame = tokio::select! {
                biased;
                () = self.ending() => return Err(lines.broken()),
                frame = next => frame,
            };
            let piece = match frame {
                None => return lines.end(),
                Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
                Some(Err(_)) if !visitor.holds() => return Err(run_out()),
                Some(Err(_)) => {
                    return Err(
                        match self.inner.rights.of_table(visitor, Need::Read, lines.table(), false) {
                            Ok(()) => lines.broken(),
                            Err(denied) => failed(Code::PermissionDenied, "forbidden", &denied.to_string()),
                        },
                    );
                }
            };
            let (back, (messages, read)) = apart(piece.len(), move || {
                let read = lines.read(&piece);
                (lines, read)
            })
            .await?;
            lines = back;
            outlet.send(messages, self.client.room_at_once()).await?;
            read?;
        }
    }
}

/// Does something with so many bytes: with many, on a thread that may take its time.
async fn apart<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    match bytes < LARGE_BODY {
        true => Ok(work()),
        false => tokio::task::spawn_blocking(work).await.map_err(|_| lost()),
    }
}

async fn status_of(refused: Response) -> Status {
    let status = refused.status().as_u16();
    match whole(refused.into_body()).await {
        Ok(text) => grpc::refused(status, &text),
        Err(broken) => broken,
    }
}

/// An answer that the HTTP door has bounded.
async fn whole(answer: Body) -> Result<Bytes, Status> {
    let message =
        "the answer of the node that has the rows broke off: a write may have been done: look before you repeat it";
    let broken = |_| failed(Code::Unavailable, "unavailable", message);
    to_bytes(answer, usize::MAX).await.map_err(broken)
}

fn run_out() -> Status {
    failed(
        Code::Unauthenticated,
        "unauthorized",
        "the login has run out: call again",
    )
}

pub(super) fn lost() -> Status {
    failed(Code::Internal, "internal", "the call could not be handled: see the log")
}
