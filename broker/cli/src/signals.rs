//! Being told to stop, where there is something to do before.

use tokio::signal::unix::{SignalKind, signal};

use crate::sighup;

/// Ends at Ctrl-C, at SIGTERM, and when the terminal is closed (not under `nohup`). They do not end the process by themselves
/// then.
pub(super) async fn stopped() {
    let hang_up = async {
        match sighup::is_ignored() {
            true => std::future::pending().await,
            false => received(SignalKind::hangup()).await,
        }
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        () = received(SignalKind::terminate()) => {}
        () = hang_up => {}
    }
}

async fn received(kind: SignalKind) {
    match signal(kind) {
        Ok(mut signals) => drop(signals.recv().await),
        // Then it ends the process, as ever.
        Err(_) => std::future::pending().await,
    }
}
