//! Tests of the registry's API, and of rebuilding its state from the topic.

mod api;
mod forms;
mod replay;

use serde_json::{Value, json};

use super::{ApiError, Code, Need, Permissions, Record, Request, SchemaCache, State, decide};

/// Allows all but the subjects that begin with `secret`.
struct DenySecret;

impl Permissions for DenySecret {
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

/// A registry with an in-memory topic.
#[derive(Default)]
struct Registry {
    log: Vec<Record>,
    state: State,
    cache: SchemaCache,
}

impl Registry {
    fn from_log(log: impl IntoIterator<Item = Record>) -> Self {
        let mut registry = Registry::default();
        log.into_iter().for_each(|record| registry.append(record));
        registry
    }

    fn append(&mut self, record: Record) {
        self.state
            .apply(record.key.as_bytes(), record.value.as_deref().map(str::as_bytes));
        self.log.push(record);
    }

    /// Sends `METHOD /path`. Returns the response body or the error code.
    fn send(&mut self, line: &str, body: Value) -> Result<Value, u16> {
        let (method, target) = line.split_once(' ').unwrap();
        let request = Request::new(method, target, body.to_string().into_bytes()).unwrap();
        let decision =
            decide(&request, &self.state, &self.cache, &DenySecret).map_err(|refusal| refusal.code as u16)?;
        if let Some(change) = decision.change {
            change.records.iter().for_each(|record| self.append(record.clone()));
            assert!(self.state.has(&change.records), "{line}");
        }
        Ok(serde_json::from_str(&decision.answer).unwrap())
    }

    fn call(&mut self, line: &str) -> Result<Value, u16> {
        self.send(line, Value::Null)
    }

    /// Returns the assigned schema id.
    fn register(&mut self, subject: &str, body: Value) -> Result<i64, u16> {
        let answer = self.send(&format!("POST /subjects/{subject}/versions"), body)?;
        Ok(answer["id"].as_i64().unwrap())
    }
}

/// A request body with an Avro record of these fields. A name that ends in `?` gets a default.
fn record(fields: &[&str]) -> Value {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => json!({"name": name, "type": "int", "default": 0}),
        None => json!({"name": name, "type": "int"}),
    };
    let fields: Vec<_> = fields.iter().map(field).collect();
    json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}
