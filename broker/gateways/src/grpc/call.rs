//! One call: authentication, quotas, and the requests that it makes of the table service.

use axum::http::Request;
use grpc::{Answer, Code, Lines, Status, failed, status};
use hyper::body::Incoming;
use weir_network::authentication::Caller;
use weir_network::connection::Control;

use super::Channel;
use super::response::MessageSender;
use crate::http::Login;
use crate::service::{
    Outcome, ReplyStream, RequestContext, idempotency, offload_if_large, offload_request, unexpected_reply,
    wait_for_memory,
};

/// The client id for quotas.
const CLIENT_ID: &str = "grpc";

impl Channel {
    pub(super) async fn call(&self, request: Request<Incoming>, sender: &mut MessageSender) -> Result<(), Status> {
        let ((head, body), client) = (request.into_parts(), &self.client);
        let caller = self.login.lock().await.visitor(&head.headers).await;
        let caller = caller.ok_or_else(|| failed(Code::Unauthenticated, "unauthorized", Login::ASKED))?;
        self.login_state.set_authenticated();
        let method = grpc::Method::of(head.uri.path())?;
        self.throttle(&caller).await;
        let read = client.read_body(&head.headers, body, grpc::MAX_BYTES).await;
        let (message, mut reservation) = read.map_err(|error| match error.status {
            413 => status(error.with(
                "message",
                format!("a request can have at most {} bytes: split it", grpc::MAX_BYTES),
            )),
            _ => status(error),
        })?;
        let headers = idempotency::headers(&head.headers);
        let mut next = offload_request(message.len(), reservation.as_ref(), move || {
            grpc::decode(method, message)
        })
        .await
        .map_err(status)??;
        loop {
            let (request, answer) = next;
            wait_for_memory(&client.responses).await.map_err(status)?;
            let context = RequestContext {
                caller: &caller,
                connection: Some((&client.responses, &client.throttle)),
                reservation: reservation.as_ref(),
                headers: &headers,
                original: None,
            };
            let (outcome, _) = self
                .service
                .call(context, &request)
                .await
                .map_err(|error| answer.status(error))?;
            drop((request, reservation.take()));
            let (encoder, reply) = match (answer, outcome) {
                (Answer::Whole(encoder), Outcome::Reply(reply)) => (encoder, reply),
                (Answer::Lines(lines), Outcome::Stream(stream)) => return self.stream(stream, lines, sender).await,
                _ => return Err(status(unexpected_reply())),
            };
            let rows = client.charge_response_memory(reply.size());
            let (messages, page) = offload_if_large(reply.size(), move || encoder.encode(reply))
                .await
                .map_err(status)??;
            drop(rows);
            sender.send(messages, client).await?;
            let Some(page) = page else { return Ok(()) };
            self.throttle(&caller).await;
            if *client.closing.borrow() {
                return Err(failed(
                    Code::Unavailable,
                    "unavailable",
                    "the broker is stopping: resume after the last `next`",
                ));
            }
            if !caller.holds() {
                return Err(failed(
                    Code::Unauthenticated,
                    "unauthorized",
                    "the login has expired or was revoked: authenticate again",
                ));
            }
            next = page;
        }
    }

    /// Waits while the caller exceeds a quota.
    async fn throttle(&self, caller: &Caller) {
        // Each call waits on a separate `Control`, because the connection's `Control` can wake only one task.
        let control = Control::default();
        tokio::select! {
            biased;
            () = self.client.throttle.pay(caller.info().identity(), CLIENT_ID, &control) => {}
            () = self.client.closed() => {}
        }
    }

    async fn stream(
        &self,
        mut stream: Box<ReplyStream>,
        lines: Lines,
        sender: &mut MessageSender,
    ) -> Result<(), Status> {
        loop {
            let chunk = tokio::select! {
                biased;
                () = self.client.closed() => return Err(lines.broken()),
                chunk = stream.next(Lines::encode) => chunk.map_err(status)?,
            };
            let Some((messages, result)) = chunk else {
                return lines.end();
            };
            let charge = &mut stream.charge;
            charge.set(messages.bytes());
            sender
                .send_charged(messages, &self.client, || charge.is_exhausted())
                .await?;
            result?;
        }
    }
}
