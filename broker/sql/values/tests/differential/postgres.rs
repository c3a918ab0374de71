//! Runs the cases on PostgreSQL and reports the differences.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Stdio};

use values::Result;

const SETUP_SQL: &str = "create function pg_temp.ask(zone text, query text) returns json language plpgsql as $$
    declare answer text;
    begin
        perform set_config('TimeZone', zone, true);
        execute query into answer;
        return json_build_object('answer', answer);
    exception when others or query_canceled then
        return json_build_object('code', sqlstate, 'error', sqlerrm);
    end $$;
    set statement_timeout = '10s';";

pub(crate) struct Case {
    /// The heading under which a difference is reported.
    pub(crate) group: String,
    pub(crate) zone: &'static str,
    /// A query that returns a single text value.
    pub(crate) query: String,
    pub(crate) ours: Result<String>,
}

pub(crate) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Panics if Weir's result differs from PostgreSQL's, or if only one of them fails. Weir may reject a case as
/// unsupported or too large.
pub(crate) fn compare(cases: Vec<Case>) {
    let (mut problems, mut refused) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, usize>::new());
    let (mut agreed, mut both_failed) = (0, 0);
    for (case, theirs) in cases.iter().zip(run_in_postgres(&cases)) {
        match (&case.ours, theirs["answer"].as_str(), theirs["code"].as_str()) {
            (Ok(ours), Some(theirs), _) if ours == theirs => agreed += 1,
            // The signature or cast does not exist.
            (_, _, Some("42883" | "42725" | "42601" | "42846"))
                if case.ours.as_ref().err().map(|it| it.code) != theirs["code"].as_str() =>
            {
                problems.entry(&case.group).or_default().push((case, theirs));
            }
            (Err(_), None, _) => both_failed += 1,
            (Err(ours), ..) if matches!(ours.code, "0A000" | "53200") => *refused.entry(&case.group).or_default() += 1,
            _ => problems.entry(&case.group).or_default().push((case, theirs)),
        }
    }
    let mut report = String::new();
    for (group, cases) in &problems {
        report += &format!("{group}: {} differ\n", cases.len());
        for (case, theirs) in cases.iter().take(3) {
            let (ours, theirs) = (format!("{:?}", case.ours), theirs.to_string());
            report += &format!(
                "  [{}] {}\n    weir {ours:.300}\n    postgres {theirs:.300}\n",
                case.zone, case.query
            );
        }
    }
    let (refusals, differences) = (
        refused.values().sum::<usize>(),
        problems.values().map(Vec::len).sum::<usize>(),
    );
    eprintln!(
        "{agreed} agree, {both_failed} fail in both, {refusals} refused, {differences} differ; refused: {refused:?}"
    );
    assert!(problems.is_empty(), "\n{report}");
}

fn run_in_postgres(cases: &[Case]) -> Vec<serde_json::Value> {
    let server = std::env::var("WEIR_POSTGRES").expect("WEIR_POSTGRES is not set; run `./test sql`");
    let mut psql = Command::new("psql");
    psql.args(["-XqAt", "-v", "ON_ERROR_STOP=1", &server])
        .env("PGCLIENTENCODING", "UTF8");
    let mut psql = psql.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = std::io::BufWriter::new(psql.stdin.take().unwrap());
    let output = std::thread::scope(|scope| {
        scope.spawn(move || {
            writeln!(input, "{SETUP_SQL}").unwrap();
            for case in cases {
                writeln!(
                    input,
                    "select pg_temp.ask({}, {});",
                    quote(case.zone),
                    quote(&case.query)
                )
                .unwrap();
            }
        });
        psql.wait_with_output().unwrap()
    });
    let answers = output
        .stdout
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty());
    let answers: Vec<_> = answers.map(|line| serde_json::from_slice(line).unwrap()).collect();
    assert_eq!(answers.len(), cases.len(), "psql stopped early");
    answers
}
