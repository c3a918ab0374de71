//! Bugs that tests plant in this module, to show that the simulation catches them. Works like [`storage::planted`].

/// A mistake that this module could make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceBug {
    /// A marker is acknowledged before it is committed.
    MarkerAcknowledgedBeforeCommit,
    /// A marker counts as written although the partition's leader returned an error.
    RemoteMarkerErrorIgnored,
    /// A partition counts as verified although a coordinator on another node returned an error.
    RemoteVerificationErrorIgnored,
}

#[cfg(feature = "test-support")]
thread_local! {
    /// The bug that is planted in this thread.
    pub static PLANTED: std::cell::Cell<Option<ServiceBug>> = const { std::cell::Cell::new(None) };
}

impl ServiceBug {
    /// Whether this bug is planted in this thread.
    #[inline]
    pub fn is_planted(self) -> bool {
        #[cfg(feature = "test-support")]
        return cfg!(any(debug_assertions, feature = "planted-bugs")) && PLANTED.get() == Some(self);
        #[cfg(not(feature = "test-support"))]
        false
    }
}
