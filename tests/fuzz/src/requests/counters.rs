//! Counts request outcomes per API version.

use std::collections::BTreeMap;
use std::fmt::Write;

use parking_lot::Mutex;
use weir_wire::ApiSpec;
use weir_wire::versions::APIS;

/// The counts file is written once per this many inputs.
const WRITE_EVERY: u64 = 1_000;

static COUNTS: Mutex<Counts> = Mutex::new(Counts {
    executions: 0,
    by_version: BTreeMap::new(),
});

/// Request counts by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// Successful responses.
    pub answered: u64,
    /// Error responses.
    pub refused: u64,
    /// The broker closed the connection.
    pub closed: u64,
    /// No response, because of `acks=0` or a client disconnect.
    pub silent: u64,
}

impl Outcomes {
    /// The number of requests that their handler could decode.
    pub fn reached(&self) -> u64 {
        self.answered + self.refused + self.silent
    }
}

#[derive(Debug)]
struct Counts {
    executions: u64,
    by_version: BTreeMap<(i16, i16), Outcomes>,
}

/// Counts a completed request.
pub(super) fn count(api: &ApiSpec, version: i16, counter: impl FnOnce(&mut Outcomes) -> &mut u64) {
    let mut counts = COUNTS.lock();
    *counter(counts.by_version.entry((api.key, version)).or_default()) += 1;
}

/// Counts an input, and periodically writes the counts to the file named by `WEIR_FUZZ_COUNTS`.
pub(super) fn count_execution() {
    let mut counts = COUNTS.lock();
    counts.executions += 1;
    if !counts.executions.is_multiple_of(WRITE_EVERY) {
        return;
    }
    drop(counts);
    if let Some(path) = std::env::var_os("WEIR_FUZZ_COUNTS") {
        let _ = std::fs::write(path, table());
    }
}

/// The outcome counts of one API version.
pub fn outcomes(api: &ApiSpec, version: i16) -> Outcomes {
    let counts = COUNTS.lock();
    counts.by_version.get(&(api.key, version)).copied().unwrap_or_default()
}

/// Formats all counts as a table.
pub fn table() -> String {
    let executions = COUNTS.lock().executions;
    let mut table = format!("{executions} executions\nAPI version: responses, errors, closed, no response\n");
    for api in &APIS {
        for version in api.min..=api.max {
            let Outcomes {
                answered,
                refused,
                closed,
                silent,
            } = outcomes(api, version);
            let _ = writeln!(table, "{} {version}: {answered} {refused} {closed} {silent}", api.name);
        }
    }
    table
}
