//! The API as scripts, and the state against replays of its topic.

mod api;
mod forms;
mod replay;

use serde_json::{Value, json};

use super::{ApiError, Code, Need, Permissions, Record, Request, SchemaCache, State, decide};

/// Allows all but the subjects that begin with `secret`.
struct Most;

impl Permissions for Most {
    fn sees(&self, subject: &str) -> bool {
        !subject.starts_with("secret")
    }

    fn demand(&self, _: Need, subject: Option<&str>) -> Result<(), ApiError> {
        subject
            .is_none_or(|it| self.sees(it))
            .then_some(())
            .ok_or_else(|| Code::Denied.because("no"))
    }
}

/// A registry whose topic is a list.
#[derive(Default)]
struct Registry {
    log: Vec<Record>,
    state: State,
    parsed: SchemaCache,
}

impl Registry {
    fn of(log: impl IntoIterator<Item = Record>) -> Self {
        let mut registry = Registry::default();
        log.into_iter().for_each(|record| registry.append(record));
        registry
    }

    fn append(&mut self, record: Record) {
        self.state
            .apply(record.key.as_bytes(), record.value.as_deref().map(str::as_bytes));
        self.log.push(record);
    }

    /// The answer to `METHOD /path`, or the code of its refusal.
    fn ask(&mut self, line: &str, body: Value) -> Result<Value, u16> {
        let (method, target) = line.split_once(' ').unwrap();
        let request = Request::new(method, target, body.to_string().into_bytes()).unwrap();
        let decision = decide(&request, &self.state, &self.parsed, &Most).map_err(|refusal| refusal.code as u16)?;
        if let Some(change) = decision.change {
            change.records.iter().for_each(|record| self.append(record.clone()));
            assert!(self.state.has(&change.records), "{line}");
        }
        Ok(serde_json::from_str(&decision.answer).unwrap())
    }

    fn bare(&mut self, line: &str) -> Result<Value, u16> {
        self.ask(line, Value::Null)
    }

    /// The id that it gets.
    fn register(&mut self, subject: &str, body: Value) -> Result<i64, u16> {
        let answer = self.ask(&format!("POST /subjects/{subject}/versions"), body)?;
        Ok(answer["id"].as_i64().unwrap())
    }
}

/// A record of Avro with these fields; one that ends with `?` has a default.
fn record(fields: &[&str]) -> Value {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => json!({"name": name, "type": "int", "default": 0}),
        None => json!({"name": name, "type": "int"}),
    };
    let fields: Vec<_> = fields.iter().map(field).collect();
    json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}
