use bytes::{Buf, Bytes};
use proptest::prelude::*;
use prost::Message;
use serde_json::{Value, json};
use table_api::{ApiError, Chunk, ChunkBuffer};

use crate::proto::*;
use crate::*;

const METHODS: [&str; 9] = [
    "Get",
    "Find",
    "Count",
    "Summarize",
    "Explain",
    "Write",
    "Commit",
    "Watch",
    "Define",
];

fn call(method: Method, message: &impl Message) -> Result<Decoded> {
    decode(method, Messages::of(message).into_pieces().concat().into())
}

fn body((request, _): &Decoded) -> Value {
    serde_json::from_slice(&request.to_http().1.unwrap()).unwrap()
}

fn decoded<M: Message + Default>(messages: Messages) -> Vec<M> {
    let (mut bytes, mut all) = (Bytes::from(messages.into_pieces().concat()), Vec::new());
    while !bytes.is_empty() {
        assert_eq!(bytes.get_u8(), 0);
        let length = bytes.get_u32() as usize;
        all.push(M::decode(bytes.split_to(length)).unwrap());
    }
    all
}

fn respond<M: Message + Default>(call: Decoded, answer: &Value) -> (Vec<M>, Option<Decoded>) {
    let Answer::Whole(reply) = call.1 else {
        panic!("{call:?}")
    };
    let (messages, next) = reply
        .encode(table_api::Reply::from_json(answer.to_string().as_bytes()).unwrap())
        .unwrap();
    (decoded(messages), next)
}

fn users() -> Option<Query> {
    Some(Query {
        table: "users".into(),
        ..Query::default()
    })
}

fn write(change: row_write::Change) -> Result<Decoded> {
    let writes = vec![RowWrite {
        key: "ana".into(),
        change: Some(change),
        ..RowWrite::default()
    }];
    call(
        Method::Write,
        &WriteRequest {
            table: "users".into(),
            writes,
        },
    )
}

#[test]
fn serves_every_method_in_proto_file() {
    let named = PROTO
        .lines()
        .filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next());
    assert_eq!(named.collect::<Vec<_>>(), METHODS);
    for name in METHODS {
        assert_eq!(
            format!("{:?}", Method::of(&format!("/weir.kv.v1.Kv/{name}")).unwrap()),
            name
        );
    }
    assert_eq!(
        Method::of("/weir.kv.v1.Kv/Put").unwrap_err().code(),
        Code::Unimplemented
    );
}

#[test]
fn json_value_cannot_inject_request_fields() {
    for text in [
        r#"{},"delete":true"#,
        r#"{}},{"key":"bo","put":{}"#,
        "\"AAAA\"",
        "null",
        "",
    ] {
        let refused = write(row_write::Change::PutJson(text.into())).unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{text}");
    }
    assert!(write(row_write::Change::Delete(false)).is_err());
    let exact = r#"{"b": 1.10, "a": 123456789012345678901234567890}"#;
    let asked = write(row_write::Change::PutJson(exact.into()))
        .unwrap()
        .0
        .to_http()
        .1
        .unwrap();
    assert!(str::from_utf8(&asked).unwrap().contains(exact));
}

#[test]
fn rejects_too_many_keys_before_decoding() {
    let request = GetRequest {
        table: "users".into(),
        keys: vec![Bytes::new(); 40_000],
        written: false,
    };
    assert!(
        call(Method::Get, &request)
            .unwrap_err()
            .message()
            .contains("10000 rows")
    );
}

#[test]
fn field_limit_includes_nested_query_fields() {
    // Protobuf merges repeated occurrences of the query, so their fields are counted together.
    let query = [&b"\x0a\x01t"[..], &b"\x1a\x011".repeat(5_000)].concat();
    let mut once = vec![0x0a];
    prost::encode_length_delimiter(query.len(), &mut once).unwrap();
    once.extend(query);
    let body = |message: Vec<u8>| Bytes::from([&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat());
    for method in [Method::Find, Method::Summarize, Method::Watch] {
        let refusal = decode(method, body(once.repeat(7))).unwrap_err();
        assert!(refusal.message().contains("32000 args"), "{refusal}");
    }
    assert!(decode(Method::Find, body(once.repeat(6))).is_ok());
}

#[test]
fn find_paginates_up_to_the_limit() {
    let cursor = |key: &[u8]| model::Cursor::behind(&[], Vec::new(), key).to_string();
    let (a, b) = (cursor(b"a"), cursor(b"b"));
    let row = json!({"key": "k", "revision": "0:1", "value": {"text": "x".repeat(100)}});
    let request = FindRequest {
        query: users(),
        limit: 10_002,
        ..FindRequest::default()
    };
    let first = call(Method::Find, &request).unwrap();
    assert_eq!(body(&first)["find"]["limit"], "10000");
    let (replies, second) = respond::<FindReply>(first, &json!({"rows": vec![&row; 10_000], "next": a}));
    assert_eq!(replies.iter().map(|reply| reply.rows.len()).sum::<usize>(), 10_000);
    assert!(replies.iter().all(|reply| reply.encoded_len() < PIECE_BYTES));
    assert_eq!(
        replies.iter().position(|reply| reply.next == a),
        Some(replies.len() - 1)
    );
    let second = second.unwrap();
    let words = &body(&second)["find"];
    assert_eq!((&words["limit"], &words["after"]), (&json!("2"), &json!(a)));
    let (replies, third) = respond::<FindReply>(second, &json!({"rows": [&row, &row], "next": b}));
    assert!(third.is_none() && replies[0].next == b);
}

#[test]
fn interrupted_row_stream_ends_with_error() {
    let text = b"{\"key\":\"a\",\"revision\":\"0:1\",\"value\":{}}\n{\"error\":\"timeout\",\"message\":\"late\"}\n";
    let (messages, read) = Lines::encode(Chunk::from_json(text, false));
    assert_eq!(decoded::<FindReply>(messages)[0].rows.len(), 1);
    assert_eq!(read.unwrap_err().code(), Code::DeadlineExceeded);
}

#[test]
fn read_and_write_of_same_row_become_conditional_write() {
    let read = |key: &'static str, revision: &str| RowRead {
        table: "t".into(),
        key: key.into(),
        revision: revision.into(),
    };
    let delete = |key: &'static str| RowWrite {
        table: "t".into(),
        key: key.into(),
        change: Some(row_write::Change::Delete(true)),
        ..RowWrite::default()
    };
    let mut request = CommitRequest {
        reads: vec![read("a", "0:1"), read("a", "0:1"), read("b", ""), read("c", "")],
        searches: Vec::new(),
        writes: vec![delete("a"), delete("b")],
    };
    let asked = call(Method::Commit, &request).unwrap();
    let said = body(&asked);
    assert_eq!(said["reads"], json!([{"topic": "t", "key": "c", "revision": null}]));
    assert_eq!(
        [&said["writes"][0]["only_if"], &said["writes"][1]["only_if"]],
        ["0:1", "absent"]
    );
    let exists = |key| {
        asked
            .1
            .status(ApiError::from_json(
                412,
                json!({"error": "exists", "key": key}).to_string().as_bytes(),
            ))
            .code()
    };
    assert_eq!(
        ["b", "c", "d"].map(exists),
        [Code::Aborted, Code::Aborted, Code::AlreadyExists]
    );
    request.reads.push(read("a", "0:2"));
    assert_eq!(call(Method::Commit, &request).unwrap_err().code(), Code::Aborted);
}

/// The digest of an idempotency key covers these bytes, and logs store such digests.
#[test]
fn commit_body_matches_released_encoding() {
    use row_write::{Change, End, OnlyIf};
    let write = |key: &'static [u8], change, only_if, end| RowWrite {
        table: "t".into(),
        key: key.into(),
        change: Some(change),
        only_if,
        end,
    };
    let predicate = r#"{"where":"n > 1","arg":[],"prefix":"","topic":"t","until":null,"seen":["0:9"],"found":[]}"#;
    let request = CommitRequest {
        reads: vec![RowRead {
            table: "u".into(),
            key: "r\"".into(),
            revision: "0:1".into(),
        }],
        searches: vec![commit::search_token(predicate.into(), "t", &[])],
        writes: vec![
            write(
                b"a",
                Change::PutJson(" {\"n\": 1.10} ".into()),
                Some(OnlyIf::Absent(true)),
                Some(End::TtlMs(2_000)),
            ),
            write(
                b"\n",
                Change::PutData(vec![0, 0xFF].into()),
                None,
                Some(End::ExpiresMs(7)),
            ),
            write(
                b"c",
                Change::MergeJson("{}".into()),
                Some(OnlyIf::Revision("00:2".into())),
                Some(End::TtlMs(1_234)),
            ),
            write(b"d", Change::Add(-1), None, None),
            write(b"e", Change::Delete(true), Some(OnlyIf::Present(true)), None),
        ],
    };
    let expected = [
        r#"{"reads":[{"topic":"u","key":"r\"","revision":"0:1"}],"searches":["#,
        predicate,
        r#"],"writes":[{"key":"a","put":{"n": 1.10},"only_if":"absent","ttl":2.0,"topic":"t"},"#,
        r#"{"key":{"base64":"Cg=="},"put":"AP8=","expires":7,"topic":"t"},"#,
        r#"{"key":"c","merge":{},"only_if":"00:2","ttl":1.234,"topic":"t"},{"key":"d","add":-1,"topic":"t"},"#,
        r#"{"key":"e","delete":true,"only_if":"present","topic":"t"}]}"#,
    ];
    assert_eq!(
        call(Method::Commit, &request).unwrap().0.to_http().1.unwrap(),
        expected.concat()
    );
}

#[test]
fn trailers_stay_small() {
    let key = "é".repeat(8_000);
    let reported =
        json!({"error": "conflict", "message": format!("row '{key}': read it again"), "key": key, "current": "0:7"});
    let status = status(ApiError::from_json(412, reported.to_string().as_bytes()));
    assert!(status.message().len() < 1_000 && status.message().ends_with("read it again"));
    let trailer = status
        .metadata()
        .get_bin(failure::FAILURE_TRAILER)
        .unwrap()
        .to_bytes()
        .unwrap();
    let failure = Failure::decode(trailer).unwrap();
    assert_eq!(
        (status.code(), &*failure.key, &*failure.current),
        (Code::Aborted, "", "0:7")
    );
}

proptest! {
    #[test]
    fn arbitrary_input_never_panics_or_yields_invalid_json(method in 0..METHODS.len(), message: Vec<u8>, text in ".{0,12}") {
        let method = Method::of(&format!("/weir.kv.v1.Kv/{}", METHODS[method])).unwrap();
        let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let query = Query { table: text.clone(), r#where: text.clone(), args: vec![text.clone()], prefix: message.clone().into(), ..Query::default() };
        let commit = CommitRequest { searches: vec![crate::commit::search_token(format!(r#"{{"topic":"t","seen":[],"a":{text}}}"#), "t", &[])], ..CommitRequest::default() };
        let calls = [decode(method, message.into()), decode(method, framed.into()), call(Method::Count, &query), call(Method::Commit, &commit)];
        for call in calls.iter().flatten().filter(|call| call.0.to_http().1.is_some()) {
            prop_assert!(body(call).is_object());
        }
    }

    #[test]
    fn error_event_fails_a_watch_with_a_status_that_is_not_retried(key in "[a-z]{1,8}") {
        let error = model::Error::Decode { key: key.clone(), reason: "revision 0:1: cut off".into() };
        let text = Chunk(vec![table_api::Item::Error(error.into())]).into_events();
        let status = Lines::encode(Chunk::from_json(&text, true)).1.unwrap_err();
        prop_assert_eq!(status.code(), Code::FailedPrecondition);
        let cause = format!("row '{key}': revision 0:1: cut off");
        prop_assert!(status.message().contains(&cause));
    }

    #[test]
    fn decodes_watch_events_at_any_chunk_size(size in 1..300_usize) {
        let text = "event: place\nid: 0000-0-0\ndata:{}\n\n\
            event: put\nid: 0000-1-0\ndata: {\"key\":\"é\",\"revision\":\"0:1\",\"value\":\"AP8=\"}\n\n\
            event: delete\nid: 0000-2-0\ndata: {\"key\":\"?\",\"keyBytes\":\"/w==\",\"revision\":\"0:2\",\"expired\":true}\n\n\
            event: restart\nid: 0000-3-0\ndata: {}\n\n";
        let mut buffer = ChunkBuffer::default();
        let mut read = |piece| Lines::encode(Chunk::from_json(&buffer.push(piece, true), true)).0;
        let changes: Vec<Change> = text.as_bytes().chunks(size).flat_map(|piece| decoded(read(piece))).collect();
        let reported: Vec<_> = changes.iter().map(|change| (change.kind(), &*change.place)).collect();
        use change::Kind::{Expire, Place, Put, Restart};
        prop_assert_eq!(reported, [(Place, "0000-0-0"), (Put, "0000-1-0"), (Expire, "0000-2-0"), (Restart, "0000-3-0")]);
        let (put, deleted) = (changes[1].row.clone().unwrap(), changes[2].row.clone().unwrap());
        prop_assert_eq!((&put.key[..], &deleted.key[..]), ("é".as_bytes(), &[0xFF][..]));
        prop_assert_eq!(put.value, Some(crate::proto::row::Value::Data(vec![0, 0xFF].into())));
        prop_assert_eq!(Lines { is_watch: true }.end().unwrap_err().code(), Code::Unavailable);
    }
}
