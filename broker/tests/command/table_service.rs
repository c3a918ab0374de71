//! Every gateway reaches the tables through one service, so a request has the same result by any protocol and at any node.

use std::io::{Read, Write};

use axum::body::Body;
use axum::http::Request;
use bytes::Bytes;
use grpc::{Answer, Method};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use table_api::{ApiError, Reply};

use crate::harness::Weir;
use crate::remote_cluster::start_cluster_with;
use crate::tables::{http, start};

/// A length-delimited protobuf field of less than 128 bytes.
pub(crate) fn field(number: u8, value: impl AsRef<[u8]>) -> Vec<u8> {
    let value = value.as_ref();
    assert!(value.len() < 128);
    [&[number << 3 | 2, value.len() as u8], value].concat()
}

pub(crate) fn framed(message: &[u8]) -> Bytes {
    [&[0], &(message.len() as u32).to_be_bytes()[..], message]
        .concat()
        .into()
}

/// A call's encoded response, or its gRPC status code.
type Outcome = Result<Vec<u8>, i32>;

async fn by_grpc(broker: &Weir, method: Method, message: &[u8], key: &str) -> Outcome {
    let socket = tokio::net::TcpStream::connect(&broker.kafka).await.unwrap();
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(socket))
        .await
        .unwrap();
    tokio::spawn(connection);
    let request = Request::post(format!("http://{}/weir.kv.v1.Kv/{method:?}", broker.kafka))
        .header("content-type", "application/grpc")
        .header("idempotency-key", key);
    let response = sender
        .send_request(request.body(Body::from(framed(message))).unwrap())
        .await
        .unwrap();
    match response.headers().get("grpc-status") {
        Some(code) => Err(code.to_str().unwrap().parse().unwrap()),
        None => Ok(axum::body::to_bytes(Body::new(response.into_body()), usize::MAX)
            .await
            .unwrap()
            .into()),
    }
}

/// Sends the same request by HTTP, and encodes the response as gRPC.
fn by_http(broker: &Weir, method: Method, message: &[u8], key: &str) -> Outcome {
    let (request, answer) = grpc::decode(method, framed(message)).unwrap();
    let (path, body) = request.to_http();
    let body = String::from_utf8(body.unwrap().into()).unwrap();
    let response = http(
        broker,
        &format!("POST {path}"),
        &[&format!("Idempotency-Key: {key}")],
        &body,
    );
    let json = response.body.as_bytes();
    match answer {
        _ if response.status != 200 => Err(answer.status(ApiError::from_json(response.status, json)).code() as i32),
        Answer::Whole(reply) => Ok(reply
            .encode(Reply::from_json(json).unwrap())
            .unwrap()
            .0
            .into_pieces()
            .concat()),
        Answer::Lines(_) => unreachable!("none of these requests has a streaming response"),
    }
}

fn console(broker: &Weir, query: &str) -> Value {
    let mut stream = std::net::TcpStream::connect(&broker.admin).unwrap();
    let head = "HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    write!(stream, "GET /console/api/rows?{query} {head}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// With one replica, one node serves each request and two forward it.
#[tokio::test(flavor = "multi_thread")]
async fn grpc_and_http_give_the_same_result_at_every_node() {
    let (_, brokers) = start_cluster_with(tempfile::tempdir().unwrap(), 1).await;
    let (users, counters) = (field(1, "users"), field(1, "counters"));
    let put = |key: &str, json: &str| [field(2, key), field(3, json)].concat();
    let if_absent = [9 << 3, 1];
    let add_one = [field(2, b"\xff"), vec![6 << 3, 2]].concat();
    let query = |condition: &str| [users.clone(), field(2, condition), field(3, "18")].concat();
    let requests = [
        (Method::Define, [&users[..], &field(4, "age")].concat(), true),
        (
            Method::Write,
            [
                &users[..],
                &field(2, put("ana", r#"{"age": 31.50}"#)),
                &field(2, put("bo", r#"{"age":7}"#)),
            ]
            .concat(),
            true,
        ),
        (Method::Write, [&counters[..], &field(2, &add_one)].concat(), true),
        (
            Method::Commit,
            [
                field(3, [&users[..], &put("cy", r#"{"age":40}"#)].concat()),
                field(3, [&counters[..], &add_one].concat()),
            ]
            .concat(),
            true,
        ),
        (
            Method::Commit,
            field(3, [&users[..], &put("ana", "{}"), &if_absent].concat()),
            false,
        ),
        (
            Method::Write,
            [&users[..], &field(2, [&put("ana", "{}")[..], &if_absent].concat())].concat(),
            true,
        ),
        (
            Method::Get,
            [&users[..], &field(2, "ana"), &field(2, "absent"), &[3 << 3, 1]].concat(),
            true,
        ),
        (Method::Get, [&counters[..], &field(2, b"\xff")].concat(), true),
        (
            Method::Find,
            [field(1, query("age >= $1")), field(2, "age desc")].concat(),
            true,
        ),
        (Method::Count, query("age < $1"), true),
        (Method::Explain, query("age = $1"), true),
        (
            Method::Summarize,
            [field(1, query("age > $1")), field(3, "age")].concat(),
            true,
        ),
        (Method::Count, field(1, "absent"), false),
    ];
    for (index, (method, message, succeeds)) in requests.iter().enumerate() {
        // The idempotency key makes every later write a retry of the first.
        let key = format!("request-{index}");
        let first = by_grpc(&brokers[index % 3], *method, message, &key).await;
        assert_eq!(first.is_ok(), *succeeds, "request {index}: {first:?}");
        for broker in &brokers {
            assert_eq!(
                by_http(broker, *method, message, &key),
                first,
                "request {index} by HTTP"
            );
            assert_eq!(
                by_grpc(broker, *method, message, &key).await,
                first,
                "request {index} by gRPC"
            );
        }
    }
    for broker in &brokers {
        assert_eq!(http(broker, "GET /kv/counters/%ff", &[], "").body, "2");
        assert_eq!(
            console(broker, "name=users&where=age%3E18&count=1"),
            json!({"count": 2})
        );
        assert_eq!(console(broker, "name=users&stats=1")["rows"], 3);
        assert_eq!(console(broker, "name=counters")["rows"][0]["value"]["text"], "2");
    }
}

#[tokio::test]
async fn the_console_shows_rows_without_the_http_gateway() {
    let broker = start(&["--set", "weir.doors=kafka,redis", "--set", "weir.console=on"]);
    let mut redis = std::net::TcpStream::connect(&broker.kafka).unwrap();
    redis
        .write_all(b"*3\r\n$3\r\nSET\r\n$3\r\nana\r\n$2\r\n31\r\n")
        .unwrap();
    let mut reply = [0; 5];
    redis.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+OK\r\n");
    let row = &console(&broker, "name=redis")["rows"][0];
    assert_eq!([&row["key"]["text"], &row["value"]["text"]], ["ana", "31"]);
    assert_eq!(console(&broker, "name=redis&count=1"), json!({"count": 1}));
}

#[tokio::test]
async fn a_missing_table_is_not_reported_as_a_missing_row() {
    let broker = start(&[]);
    for method in ["GET", "PATCH", "DELETE"] {
        let response = http(&broker, &format!("{method} /kv/absent/ana"), &[], "{}");
        let expected = json!({"error": "not_found", "key": "ana", "message": "table 'absent' does not exist"});
        assert_eq!((response.status, response.json()), (404, expected));
    }
}
