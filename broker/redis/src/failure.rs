//! How a temporary failure reaches a client. Libraries take `ERR` for a bug in the application, and some workers exit on it. They
//! recover from the two things that a restart of Redis causes:
//!
//! - A command that was **not executed** gets a `LOADING` error.
//! - A command whose **outcome is unknown** gets no reply: the connection closes after the replies to the earlier commands.
//!
//! Inside the cluster an unknown outcome is an error reply, which keeps its position through batching and forwarding. The client's
//! node [cuts off](crate::reply::Replies::cut_at_unknown_outcome) the replies there.

use std::fmt::Display;

use model::Error;
use model::unavailable::is_permanent;

/// Part of the protocol between nodes: such an error ends with it.
const UNKNOWN_OUTCOME: &str = "; the data may have been written, so check before retrying";

/// Whether the same request may succeed later, without an operator's help.
pub fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Unavailable(reason) => !is_permanent(reason),
        _ => matches!(error, Error::Elsewhere(_) | Error::Timeout),
    }
}

/// The error for a command that had no effect and can be sent again.
pub fn not_executed(reason: impl Display) -> String {
    format!("LOADING {reason}")
}

/// The error for a command that may have taken effect.
pub fn unknown_outcome(reason: impl Display) -> String {
    format!("ERR {reason}{UNKNOWN_OUTCOME}")
}

/// Whether an error message comes from [`unknown_outcome`].
pub fn is_unknown_outcome(error: &[u8]) -> bool {
    error.starts_with(b"ERR ") && error.trim_ascii_end().ends_with(UNKNOWN_OUTCOME.as_bytes())
}

#[cfg(test)]
mod tests {
    use tables::BatchPause;

    use super::*;
    use crate::reply::Replies;
    use crate::rows::{Halt, error_message};

    /// As another node sends it.
    const RELAYED: &[u8] = b"-ERR the request timed out; the data may have been written, so check before retrying\r\n";

    #[test]
    fn keeps_only_the_replies_before_an_unknown_outcome() {
        let failures: [fn(&mut Replies); 3] = [
            |out| out.error(&unknown_outcome(Error::Timeout)),
            |out| out.append(RELAYED),
            |out| out.replace(out.len()..out.len(), &RELAYED.repeat(2)),
        ];
        for fail in failures {
            let mut out = Replies::default();
            out.bulk(RELAYED);
            out.error(&not_executed("no leader"));
            let earlier = out.bytes().to_vec();
            assert!(!out.has_unknown_outcome());
            fail(&mut out);
            out.ok();
            assert!(out.cut_at_unknown_outcome().unwrap().contains("timed out"));
            assert_eq!(out.bytes(), earlier);
            assert_eq!(out.cut_at_unknown_outcome(), None);
        }
    }

    #[test]
    fn permanent_failure_is_an_ordinary_error() {
        let error = Error::Unavailable("cannot decode row 'k' of table t: no schema".into());
        assert_eq!(error_message(&error), format!("ERR {error}"));
        assert!(matches!(Halt::from(BatchPause::Refused(error)), Halt::Error(_)));
    }

    /// A client that found `LOADING` among the replies of `EXEC` would repeat the commands that succeeded.
    #[test]
    fn temporary_failure_stops_the_whole_transaction() {
        for error in [
            Error::Timeout,
            Error::Unavailable("x".into()),
            Error::Elsewhere("x".into()),
        ] {
            assert!(error_message(&error).starts_with("LOADING "));
            assert!(matches!(BatchPause::Refused(error).into(), Halt::Pause(_)));
        }
        assert_eq!(Halt::from(BatchPause::Refused(Error::invalid("x"))), "ERR x".into());
    }
}
