//! Cases that the simulation does not cover, with a single-partition source and view.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::KeyFormat;

use super::view::fold;
use crate::{
    Checkpoint, DecodeError, Definition, FoldContext, MappedBatch, Mapper, Position, Share, ShareBuilder, SourceBounds,
    SourceRecord, State, Writer, decode_shares, encode_shares,
};

pub(super) struct Fixture {
    pub(super) mapper: Mapper,
    pub(super) state: State,
    rows: BTreeMap<Bytes, Bytes>,
    /// The source's log from offset 0, as `key=value` or separated by a tab. An empty value is a tombstone.
    log: Vec<String>,
    pub(super) start: i64,
    pub(super) resume: i64,
    /// With `--format schema`, a value is a digit and JSON. The digit is the id of its schema.
    pub(super) registered_schemas: i32,
    /// The keys of all records in the view's log.
    pub(super) logged_keys: Vec<Bytes>,
    pub(super) now_ms: i64,
    /// If set, the source is compacted and its batch has gaps.
    pub(super) source_tombstone_ms: Option<i64>,
    pub(super) max_bytes: usize,
}

fn parse(fields: &str) -> Result<Definition, String> {
    Definition::parse(&format!(r#"{{"version":1,"source":"t",{fields}}}"#)).map_err(|it| it.to_string())
}

impl Fixture {
    pub(super) fn new(fields: &str) -> Self {
        Fixture::of(parse(fields).unwrap())
    }

    pub(super) fn of(definition: Definition) -> Self {
        let mapper = Mapper::new(definition, KeyFormat::default(), 1).unwrap();
        Fixture {
            state: State::for_view(&mapper, 0),
            mapper,
            rows: BTreeMap::new(),
            log: Vec::new(),
            start: 0,
            resume: 0,
            registered_schemas: 1,
            logged_keys: Vec::new(),
            now_ms: 0,
            source_tombstone_ms: None,
            max_bytes: 1 << 20,
        }
    }

    fn share(&self, from: Position) -> Share {
        let end = self.log.len() as i64;
        let bounds = SourceBounds {
            start: self.start,
            last_stable: end,
            high_watermark: end,
            end,
            epoch_end: Some(end),
        };
        let mut batch = MappedBatch::new(0..end, 0, self.source_tombstone_ms.is_some());
        for (offset, line) in (0..).zip(&self.log) {
            let (key, value) = line.split_once('\t').or(line.split_once('=')).unwrap();
            let [key, value] = [key, value].map(|text| (!text.is_empty()).then_some(text.as_bytes()));
            let record = SourceRecord {
                offset,
                timestamp: offset,
                key,
                value,
            };
            let decode = |value: &[u8]| match i32::from(value[0] - b'0') {
                id if id > self.registered_schemas => Err(DecodeError::UnknownSchema(id)),
                _ => Ok(Bytes::copy_from_slice(&value[1..])),
            };
            self.mapper.map(&record, &decode, &mut batch).unwrap();
        }
        let mut share = ShareBuilder::new(0, from, bounds, 0, usize::MAX);
        if share.wanted().is_some() {
            share.push(&batch);
        }
        share.finish()
    }

    /// Adds records to the source, and has a new leader write up to three batches. Returns the rows as `key=value`.
    pub(super) fn feed(&mut self, records: &[&str]) -> Vec<String> {
        self.log.extend(records.iter().map(|it| it.to_string()));
        let mut writer = Writer::new(self.state.checkpoint().unwrap(), 1, 0);
        if self.mapper.definition().reads_changes() {
            writer.require_whole_source();
        }
        for _ in 0..3 {
            for share in Vec::from_iter(writer.wanted().map(|(_, from)| self.share(from))) {
                writer.receive(share, 0);
            }
            let context = FoldContext {
                mapper: &self.mapper,
                state: &self.state,
                read_row: &|key| Ok(self.rows.get(key).cloned()),
                now_ms: self.now_ms,
                source_partitions: 1,
                source_tombstone_ms: self.source_tombstone_ms,
                resume: self.resume,
                max_bytes: self.max_bytes,
                is_awaited: true,
            };
            for record in fold(&mut writer, context).into_iter().flatten() {
                self.state.apply(record.borrowed(), 0).unwrap();
                self.logged_keys.push(record.key.clone());
                self.rows.remove(&record.key);
                self.rows.extend(record.value.map(|value| (record.key, value)));
            }
        }
        let text = |(key, row): (&Bytes, &Bytes)| String::from_utf8([key, &b"="[..], row].concat()).unwrap();
        self.rows
            .iter()
            .filter(|it| !crate::is_reserved_key(it.0))
            .map(text)
            .collect()
    }

    pub(super) fn checkpoint(&self) -> &Checkpoint {
        self.state.checkpoint().unwrap().unwrap()
    }
}

#[test]
fn rejects_contradictory_definitions() {
    for (fields, reason) in [
        (r#""format":"bytes","where":"n = 1""#, "no fields"),
        (r#""key":["a"],"sum":["n"]"#, "omit --key"),
        (r#""unwrap":"debezium","group_by":["a"]"#, "never retract"),
        (r#""time_field":"at""#, "need --window"),
        (r#""window_ms":0"#, "between 1 ms"),
        (r#""group_by":["count"]"#, "two fields named 'count'"),
        (r#""sum":["a.b","a_b"]"#, "two fields named 'sum_a_b'"),
        (r#""sum":["items[].n"]"#, "several values"),
        (r#""key":["a..b"]"#, "field 'a..b'"),
    ] {
        let problem = parse(fields).unwrap_err();
        assert!(problem.contains(reason), "{fields}: {problem}");
    }
    let definition = parse(r#""key":["a"],"where":"n > 1""#).unwrap();
    assert_eq!(Definition::parse(&definition.to_json()), Ok(definition));
}

#[test]
fn the_key_type_must_fit_the_key_fields() {
    for (fields, key_type, fits) in [
        (r#""key":["a","b"]"#, "int", false),
        (r#""key":["a","b"]"#, "string/int", true),
        (r#""key":["a","b"]"#, "string", true),
        (r#""key":["a"]"#, "int/int", false),
        (r#""group_by":["a"],"window_ms":5"#, "int/time", true),
        (r#""sum":["a"]"#, "int", false),
        (r#""where":"a = 1""#, "int/uuid", true),
    ] {
        assert_eq!(
            parse(fields).unwrap().check_key_type(key_type).is_ok(),
            fits,
            "{fields}: {key_type}"
        );
    }
}

#[test]
fn high_precision_numbers_remain_distinct_keys() {
    let ids = [
        "0.10000000000000000001",
        "0.1",
        "123456789012345678901234567890",
        "123456789012345678901234567891",
        "18446744073709551615",
    ];
    let records = ids.map(|id| format!(r#"={{"d":{{"id":{id}}}}}"#));
    let rows = Fixture::new(r#""key":["d.id"]"#).feed(&records.each_ref().map(String::as_str));
    let keys: std::collections::BTreeSet<_> = rows.iter().map(|row| row.split_once('=').unwrap().0).collect();
    assert_eq!(keys, ids.into());
}

#[test]
fn fields_of_the_value_form_a_key() {
    let mut view = Fixture::new(r#""key":["d.id","n"],"where":"on = true","on_error":"skip""#);
    let on = r#"{"d":{"id":"a/b"},"n":1.0,"on":true}"#;
    let rows = view.feed(&[&format!("={on}"), r#"={"on":false}"#, r#"={"on":true}"#, "x="]);
    assert_eq!(rows, [format!("a%2Fb/1={on}")]);
    let skips = view
        .checkpoint()
        .recent_skips
        .iter()
        .map(|it| (it.offset, it.reason.as_str()));
    let expected = [
        (2, "the key field d.id is missing or null"),
        (3, "the record is a delete, which needs a view with --upsert"),
    ];
    assert_eq!(Vec::from_iter(skips), expected);
    assert!(view.feed(&[&format!("={}", on.replace("true", "false"))]).is_empty());
}

#[test]
fn sums_are_exact_across_batches() {
    let mut view = Fixture::new(r#""sum":["i","f","none"],"max":["i"],"on_error":"skip""#);
    view.feed(&[
        r#"={"i":18446744073709551615,"f":1e100}"#,
        r#"={"i":18446744073709551615,"f":0.5}"#,
    ]);
    let rows = view.feed(&[r#"={"i":-1,"f":-1e100}"#, r#"={"i":"7"}"#]);
    let row =
        r#"all={"count":3,"sum_i":36893488147419103229,"sum_f":0.5,"sum_none":null,"max_i":18446744073709551615}"#;
    assert_eq!((rows, view.checkpoint().skipped), (vec![row.to_owned()], 1));
}

#[test]
fn expired_window_is_not_recreated_by_late_record() {
    let mut view = Fixture::new(r#""window_ms":1000,"retain_ms":500,"time_field":"t""#);
    assert_eq!(view.feed(&[r#"={"t":999}"#, r#"={"t":1000}"#]).len(), 2);
    view.now_ms = 1_499;
    assert_eq!(view.feed(&[]).len(), 2);
    view.now_ms = 1_500;
    assert_eq!(view.feed(&[]).len(), 1);
    view.now_ms = 0;
    let rows = view.feed(&[r#"={"t":0}"#]);
    assert!(
        rows.len() == 1 && rows[0].starts_with("1970-01-01T00:00:01Z="),
        "{rows:?}"
    );
    assert_eq!(view.checkpoint().late, 1);
}

#[test]
fn fills_debezium_placeholders_and_stops_on_truncate() {
    let mut view = Fixture::new(r#""unwrap":"debezium","where":"text != 'hidden'","on_error":"skip""#);
    let event =
        |id: u8, n: u8, text: &str| format!(r#"{{"id":{id}}}={{"op":"u","after":{{"n":{n},"text":"{text}"}}}}"#);
    view.feed(&[&event(1, 1, "long")]);
    let missing = "__debezium_unavailable_value";
    let rows = view.feed(&[&event(1, 2, missing), &event(1, 3, missing), &event(2, 1, missing)]);
    assert_eq!(
        (rows[0].as_str(), view.checkpoint().unfilled),
        (r#"1={"n":3,"text":"long"}"#, 1)
    );
    assert_eq!(view.feed(&[r#"={"op":"t"}"#, r#"{"id":1}={"op":"d"}"#]).len(), 1);
    assert!(
        view.checkpoint()
            .stop_reason(0)
            .unwrap()
            .starts_with("t-0 at offset 4: the source table was truncated")
    );
    view.resume = 1;
    assert!(view.feed(&[]).is_empty());
}

#[test]
fn resume_skips_current_data_loss_but_stops_on_next() {
    let mut view = Fixture::new(r#""format":"bytes""#);
    view.feed(&["a=1"]);
    view.start = 2;
    assert_eq!(view.feed(&["b=2", "c=3"]), ["a=1"]);
    let reason = "t-0: offsets 1 to 1 were deleted before the view read them";
    assert_eq!(view.checkpoint().stop_reason(0), Some(reason));
    view.resume = 1;
    assert_eq!(view.feed(&[]), ["a=1", "c=3"]);
    view.log.pop();
    view.feed(&[]);
    assert!(
        view.checkpoint()
            .stop_reason(1)
            .unwrap()
            .contains("truncated or restored")
    );
    view.resume = 2;
    view.feed(&[]);
    assert_eq!(view.feed(&["d=4"]), ["a=1", "c=3", "d=4"]);
}

#[test]
fn unavailable_registry_pauses_instead_of_skipping() {
    let record = SourceRecord {
        offset: 0,
        timestamp: 0,
        key: Some(b"k"),
        value: Some(b"\0\0\0\0\x01"),
    };
    let mapped = Fixture::new(r#""format":"schema""#).mapper.map(
        &record,
        &|_| Err(DecodeError::Unavailable("down".into())),
        &mut MappedBatch::new(0..1, 0, false),
    );
    assert_eq!(mapped.unwrap_err().to_string(), "down");
}

#[test]
fn shares_round_trip_and_truncated_responses_fail() {
    let mut view = Fixture::new(r#""format":"json""#);
    view.log = ["a={}", "b=", "c=oops"].map(str::to_owned).into();
    let shares = [Err("no leader".to_owned()), Ok(view.share(Position::EARLIEST))];
    let bytes = encode_shares(&shares);
    assert_eq!(decode_shares(bytes.clone()).unwrap(), shares);
    assert!((0..bytes.len()).all(|length| decode_shares(bytes.slice(..length)).is_err()));
}
