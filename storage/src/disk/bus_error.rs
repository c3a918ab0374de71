//! Handles the `SIGBUS` raised when a memory-mapped page cannot be read, which would otherwise kill the process.
//!
//! Invariant: only faults inside [`with_sigbus_guard`] are handled; others are forwarded to the previous handler. A program that
//! installs its own handler later must forward likewise, or it disables this protection.

#![allow(unsafe_code)]

use std::cell::Cell;
use std::ffi::c_int;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{Ordering, compiler_fence};

use super::map::Map;

thread_local! {
    /// The memory map that this thread is currently copying from.
    static GUARDED_MAP: Cell<*const Map> = const { Cell::new(std::ptr::null()) };
}

static PREVIOUS_HANDLER: OnceLock<libc::sigaction> = OnceLock::new();
static IS_INSTALLED: OnceLock<bool> = OnceLock::new();

/// Runs `copy`. If it raises `SIGBUS`, `map` is poisoned instead of killing the process.
pub(super) fn with_sigbus_guard(map: &Map, copy: impl FnOnce()) {
    GUARDED_MAP.set(map);
    // The handler runs in this thread, in the middle of the copy.
    compiler_fence(Ordering::SeqCst);
    copy();
    compiler_fence(Ordering::SeqCst);
    GUARDED_MAP.set(std::ptr::null());
}

/// Installs the `SIGBUS` handler on the first call.
pub(super) fn install_handler() -> io::Result<()> {
    let is_installed = *IS_INSTALLED.get_or_init(|| {
        // SAFETY: an all-zero `sigaction` is valid, as are the pointers passed. The handler is async-signal-safe.
        unsafe {
            let mut previous: libc::sigaction = std::mem::zeroed();
            if libc::sigaction(libc::SIGBUS, std::ptr::null(), &mut previous) != 0 {
                return false;
            }
            let _ = PREVIOUS_HANDLER.set(previous);
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = on_signal as *const () as usize;
            action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
            libc::sigaction(libc::SIGBUS, &action, std::ptr::null_mut()) == 0
        }
    });
    match is_installed {
        true => Ok(()),
        false => Err(io::Error::other("cannot install a SIGBUS handler")),
    }
}

extern "C" fn on_signal(signal: c_int, info: *mut libc::siginfo_t, context: *mut libc::c_void) {
    // SAFETY: the pointer is null, or points to a map that this thread was borrowing when the signal arrived.
    let map = unsafe { GUARDED_MAP.get().as_ref() };
    // SAFETY: the kernel passes a valid `info` that holds the faulting address.
    let address = unsafe { (*info).si_addr() } as usize;
    if map.is_some_and(|map| map.contains(address) && map.poison()) {
        return;
    }
    // SAFETY: the previous handler is valid, and is called with the signature it was registered with.
    unsafe {
        match PREVIOUS_HANDLER.get() {
            Some(previous) if ![libc::SIG_DFL, libc::SIG_IGN].contains(&previous.sa_sigaction) => {
                if previous.sa_flags & libc::SA_SIGINFO != 0 {
                    type Handler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut libc::c_void);
                    std::mem::transmute::<usize, Handler>(previous.sa_sigaction)(signal, info, context);
                } else {
                    std::mem::transmute::<usize, extern "C" fn(c_int)>(previous.sa_sigaction)(signal);
                }
            }
            _ => {
                // The signal is redelivered after this handler returns, and terminates the process as usual.
                libc::signal(signal, libc::SIG_DFL);
                libc::raise(signal);
            }
        }
    }
}
