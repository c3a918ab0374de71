//! Errors of the Kerberos library, and their usual causes.

use std::{fmt, io};

/// The library reports error N of RFC 4120, section 7.5.9, as this minor status plus N.
const PROTOCOL_ERROR_BASE: u32 = 0x96c7_3a00;
const PREAUTH_FAILED: u32 = 24;
const BAD_INTEGRITY: u32 = 31;
const TICKET_EXPIRED: u32 = 32;
const TICKET_NOT_YET_VALID: u32 = 33;
const REPEAT: u32 = 34;
const NOT_US: u32 = 35;
const SKEW: u32 = 37;
const BAD_KEY_VERSION: u32 = 44;
const NO_KEY: u32 = 45;

#[derive(Debug)]
pub(super) struct GssError {
    /// May name files and principals.
    pub(super) message: String,
    /// 0 if the error is not the library's.
    pub(super) minor_status: u32,
}

impl GssError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        GssError {
            message: message.into(),
            minor_status: 0,
        }
    }

    pub(super) fn is_ticket_expired(&self) -> bool {
        self.minor_status == PROTOCOL_ERROR_BASE + TICKET_EXPIRED
    }

    /// The cause, in words that an unauthenticated client may see.
    pub(super) fn cause(&self) -> Option<&'static str> {
        Some(match self.minor_status.wrapping_sub(PROTOCOL_ERROR_BASE) {
            PREAUTH_FAILED | BAD_INTEGRITY | BAD_KEY_VERSION | NO_KEY => {
                "the keytab does not have the key that the KDC uses"
            }
            NOT_US => "the ticket is not for the listener's principal",
            TICKET_EXPIRED => "the ticket has expired",
            TICKET_NOT_YET_VALID | SKEW => "the clocks of client, broker and KDC differ too much",
            REPEAT => "the request is a replay",
            _ => return None,
        })
    }
}

impl From<io::Error> for GssError {
    fn from(error: io::Error) -> Self {
        Self::new(error.to_string())
    }
}

impl fmt::Display for GssError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cause() {
            Some(cause) => write!(f, "{cause} ({})", self.message),
            None => f.write_str(&self.message),
        }
    }
}
