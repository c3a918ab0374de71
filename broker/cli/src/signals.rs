//! Signal handling for commands that clean up before they exit.

use tokio::signal::unix::{SignalKind, signal};

use crate::sighup;

/// Completes on Ctrl-C, SIGTERM or SIGHUP (except under `nohup`). After the first poll, these signals no longer kill
/// the process.
pub(super) async fn shutdown_signal() {
    let hang_up = async {
        match sighup::is_ignored() {
            true => std::future::pending().await,
            false => wait_for_signal(SignalKind::hangup()).await,
        }
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        () = wait_for_signal(SignalKind::terminate()) => {}
        () = hang_up => {}
    }
}

async fn wait_for_signal(kind: SignalKind) {
    match signal(kind) {
        Ok(mut signals) => drop(signals.recv().await),
        // Without a handler, the signal keeps its default action.
        Err(_) => std::future::pending().await,
    }
}
