//! Records have no input format, so their cases are built from fields.

use rand::RngExt;
use rand::seq::IndexedRandom;
use values::{Call, Field, Type, Value};

use super::{Generator, is_sampled, show_sql};
use crate::postgres::Case;
use crate::samples;

impl Generator {
    /// The formats of records, and their conversion to JSON.
    pub(crate) fn records(&mut self) -> Vec<Case> {
        let mut cases = self.repeat("record", true, |this| {
            let (text, value) = this.record(2);
            let ours = this.show(Type::Record, &value);
            Some(this.case("record output".to_owned(), format!("select {}", show_sql(&text)), ours))
        });
        cases.extend(self.repeat("record", true, |this| {
            let ((text, value), mut bytes) = (this.record(2), Vec::new());
            let ours = values::to_binary(Type::Record, &value, &this.session, &mut bytes);
            let ours = ours.map(|()| bytes.iter().map(|byte| format!("{byte:02x}")).collect());
            let query = format!("select encode(record_send({text}), 'hex')");
            Some(this.case("record binary".to_owned(), query, ours))
        }));
        for function in values::functions().filter(|it| matches!(it.name, "row_to_json" | "to_jsonb")) {
            cases.extend(self.repeat("record", true, |this| {
                let (text, value) = this.record(2);
                let (count, returns) = (function.signature.arguments.len(), function.signature.returns);
                let call = Call {
                    types: &[Type::Record, Type::Bool][..count],
                    returns,
                    session: &this.session,
                };
                let ours = (function.body)(&[value, true.into()][..count], &call);
                let expression = format!("{}({})", function.name, [&text, "true"][..count].join(", "));
                let query = format!("select {}", show_sql(&expression));
                Some(this.case(
                    function.name.to_owned(),
                    query,
                    ours.and_then(|it| this.show(returns, &it)),
                ))
            }));
        }
        cases
    }

    fn record(&mut self, depth: usize) -> (String, Value) {
        let types: Vec<_> = Type::all().filter(|it| is_sampled(*it)).collect();
        let fields = (1..=self.random.random_range(0..4)).map(|at| {
            let (of, (text, value)) = match *types.choose(&mut self.random).unwrap() {
                _ if depth > 0 && self.random.random_bool(0.2) => (Type::Record, self.record(depth - 1)),
                of => (of, self.argument(of, |random| samples::input(of, random))),
            };
            let name = format!("f{at}");
            (text, Field { name, of, value })
        });
        let (texts, fields): (Vec<_>, _) = fields.unzip();
        (format!("row({})", texts.join(", ")), Value::Record(fields))
    }
}
