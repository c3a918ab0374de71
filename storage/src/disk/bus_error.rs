//! What becomes of a read from a map for which the disk has no page: the system sends `SIGBUS`, which would end the process.
//!
//! Invariant: only a signal that a guarded copy has caused is dealt with here; every other goes to whoever had the signal
//! before. A program that sets a handler of its own later passes on in turn what is not its own, or takes this protection
//! away.

#![allow(unsafe_code)]

use std::cell::Cell;
use std::ffi::c_int;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{Ordering, compiler_fence};

use super::map::Map;

thread_local! {
    /// The map that this thread copies from.
    static COPIED: Cell<*const Map> = const { Cell::new(std::ptr::null()) };
}

/// Who had the signal before.
static BEFORE: OnceLock<libc::sigaction> = OnceLock::new();
static IS_CAUGHT: OnceLock<bool> = OnceLock::new();

/// Copies from a map. Where a page cannot be had the map is lost afterwards.
pub(super) fn guard(map: &Map, copy: impl FnOnce()) {
    COPIED.set(map);
    // The handler runs in this thread, in the middle of the copy.
    compiler_fence(Ordering::SeqCst);
    copy();
    compiler_fence(Ordering::SeqCst);
    COPIED.set(std::ptr::null());
}

/// Has the signal from now on.
pub(super) fn catch() -> io::Result<()> {
    let is_caught = *IS_CAUGHT.get_or_init(|| {
        // SAFETY: all zeroes are an action, and the calls get valid ones. The handler does only what one may.
        unsafe {
            let mut before: libc::sigaction = std::mem::zeroed();
            if libc::sigaction(libc::SIGBUS, std::ptr::null(), &mut before) != 0 {
                return false;
            }
            let _ = BEFORE.set(before);
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = on_signal as *const () as usize;
            action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
            libc::sigaction(libc::SIGBUS, &action, std::ptr::null_mut()) == 0
        }
    });
    match is_caught {
        true => Ok(()),
        false => Err(io::Error::other("cannot install a SIGBUS handler")),
    }
}

extern "C" fn on_signal(signal: c_int, info: *mut libc::siginfo_t, context: *mut libc::c_void) {
    // SAFETY: the pointer is null, or of a map that this thread was borrowing when the signal came.
    let map = unsafe { COPIED.get().as_ref() };
    // SAFETY: the system gives a valid `info`, whose address lies where the fault was.
    let address = unsafe { (*info).si_addr() } as usize;
    if map.is_some_and(|map| map.has(address) && map.lose()) {
        return;
    }
    // SAFETY: what stood there before was valid as it stands, and a handler gets what it was registered for.
    unsafe {
        match BEFORE.get() {
            Some(before) if ![libc::SIG_DFL, libc::SIG_IGN].contains(&before.sa_sigaction) => {
                if before.sa_flags & libc::SA_SIGINFO != 0 {
                    type Handler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut libc::c_void);
                    std::mem::transmute::<usize, Handler>(before.sa_sigaction)(signal, info, context);
                } else {
                    std::mem::transmute::<usize, extern "C" fn(c_int)>(before.sa_sigaction)(signal);
                }
            }
            _ => {
                // It comes again when this handler returns, and ends the process as it would have without it.
                libc::signal(signal, libc::SIG_DFL);
                libc::raise(signal);
            }
        }
    }
}
