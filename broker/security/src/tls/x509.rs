//! Safe wrappers around AWS-LC's X.509 path validation. This is the crate's only unsafe code.
//!
//! Invariant: every pointer is owned by one wrapper, which frees it, and AWS-LC's per-thread error queue is left empty.

#![allow(unsafe_code)]

use std::ffi::{CStr, c_int, c_long, c_uint, c_ulong};
use std::ptr::{self, NonNull};

use aws_lc_sys as sys;

/// The side of the handshake that a certificate authenticates.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    Client,
    Server,
}

/// A parsed certificate.
#[derive(Debug)]
pub(super) struct X509(OwnedPtr<sys::X509>);

// SAFETY: an `X509` is reference-counted atomically, and is not modified after parsing, except for caches that AWS-LC locks.
unsafe impl Send for X509 {}
// SAFETY: as above.
unsafe impl Sync for X509 {}

/// The result of [`verify`].
pub(super) struct Verification {
    /// Indexes of the presented certificates that form the path, leaf first. A trust anchor is not among them.
    pub path: Vec<usize>,
    /// An `X509_V_ERR_*` code, and the position in the path that caused it.
    pub error: Option<(c_int, usize)>,
}

impl X509 {
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let (mut cursor, length) = (der.as_ptr(), c_long::try_from(der.len()).ok()?);
        // SAFETY: `cursor` points to `length` readable bytes, which are copied. The result is null or ours to free.
        let parsed = unsafe { OwnedPtr::new(sys::d2i_X509(ptr::null_mut(), &mut cursor, length), sys::X509_free) };
        clear_errors();
        parsed.filter(|_| cursor == der.as_ptr_range().end).map(X509)
    }

    /// Whether this certificate's issuer name is the subject of `other`.
    pub(super) fn issuer_name_matches(&self, other: &X509) -> bool {
        // SAFETY: both certificates are alive, and own their names.
        unsafe {
            sys::X509_NAME_cmp(
                sys::X509_get_issuer_name(self.raw()),
                sys::X509_get_subject_name(other.raw()),
            ) == 0
        }
    }

    pub(super) fn is_signed_by(&self, issuer: &X509) -> bool {
        // SAFETY: both certificates are alive. The key belongs to `issuer`, and is used only if it is not null.
        let is_signed = unsafe {
            let key = sys::X509_get0_pubkey(issuer.raw());
            !key.is_null() && sys::X509_verify(self.raw(), key) == 1
        };
        clear_errors();
        is_signed
    }

    /// Whether the key usage extensions allow the purpose. Unlike AWS-LC, Java accepts `anyExtendedKeyUsage`.
    pub(super) fn allows(&self, purpose: Purpose, as_issuer: bool) -> bool {
        let id = match purpose {
            Purpose::Client => sys::X509_PURPOSE_SSL_CLIENT,
            Purpose::Server => sys::X509_PURPOSE_SSL_SERVER,
        };
        // SAFETY: the certificate is alive.
        let (allows, flags, usage, extended_usage) = unsafe {
            (
                sys::X509_check_purpose(self.raw(), id, c_int::from(as_issuer)) == 1,
                sys::X509_get_extension_flags(self.raw()),
                sys::X509_get_key_usage(self.raw()),
                sys::X509_get_extended_key_usage(self.raw()),
            )
        };
        clear_errors();
        let has = |bits: u32, bit: i32| bits & bit as u32 != 0;
        let allows_any = has(flags, sys::EXFLAG_XKUSAGE) && has(extended_usage, sys::XKU_ANYEKU);
        allows || (allows_any && (as_issuer || has(usage, sys::X509v3_KU_DIGITAL_SIGNATURE)))
    }

    fn raw(&self) -> *mut sys::X509 {
        self.0.raw()
    }
}

/// Builds and validates a path from the first of `presented`, through any of the others, to `anchor`, which need not be a root.
/// Purposes, host names and the strength of algorithms are left to the caller. `None` if memory runs out.
pub(super) fn verify(presented: &[X509], anchor: Option<&X509>, unix_seconds: i64) -> Option<Verification> {
    let (leaf, others) = presented.split_first()?;
    let (untrusted, trusted) = (new_x509_stack(others)?, new_x509_stack(anchor)?);
    let flags = sys::X509_V_FLAG_PARTIAL_CHAIN | sys::X509_V_FLAG_TRUSTED_FIRST | sys::X509_V_FLAG_POLICY_CHECK;
    // SAFETY: the context borrows the store, both stacks and the certificates. It is declared last, so it is freed first, also
    // after a failed initialization. Its chain may be null, which counts as empty; the elements are only compared. The
    // policy is a static object, which AWS-LC never frees.
    let verification = unsafe {
        let store = OwnedPtr::new(sys::X509_STORE_new(), sys::X509_STORE_free)?;
        let owner = OwnedPtr::new(sys::X509_STORE_CTX_new(), sys::X509_STORE_CTX_free)?;
        let context = owner.raw();
        let is_ready = sys::X509_STORE_CTX_init(context, store.raw(), leaf.raw(), untrusted.raw().cast()) == 1
            // Any policy will do. Without saying so, AWS-LC fails on a CA that requires an explicit one.
            && sys::X509_VERIFY_PARAM_add0_policy(sys::X509_STORE_CTX_get0_param(context), sys::OBJ_nid2obj(sys::NID_any_policy)) == 1;
        is_ready.then(|| {
            sys::X509_STORE_CTX_set0_trusted_stack(context, trusted.raw().cast());
            sys::X509_STORE_CTX_set_flags(context, flags as c_ulong);
            sys::X509_STORE_CTX_set_time_posix(context, 0, unix_seconds);
            sys::X509_STORE_CTX_set_verify_cb(context, Some(lenient_anchor_callback));
            // A common name is often a user name. The caller never treats it as a host name if names are constrained.
            let host_flags = sys::X509_CHECK_FLAG_NEVER_CHECK_SUBJECT as c_uint;
            sys::X509_VERIFY_PARAM_set_hostflags(sys::X509_STORE_CTX_get0_param(context), host_flags);

            let error = (sys::X509_verify_cert(context) != 1).then(|| {
                let depth = usize::try_from(sys::X509_STORE_CTX_get_error_depth(context)).unwrap_or(0);
                (sys::X509_STORE_CTX_get_error(context), depth)
            });
            let chain = sys::X509_STORE_CTX_get0_chain(context).cast();
            let chain = (0..sys::OPENSSL_sk_num(chain)).map(|at| sys::OPENSSL_sk_value(chain, at));
            let path = chain.filter_map(|link| presented.iter().position(|it| it.raw() == link.cast()));
            let path = path.collect();
            Verification { path, error }
        })
    };
    clear_errors();
    verification
}

/// AWS-LC's description of an `X509_V_ERR_*` code.
pub(super) fn describe_verify_error(code: c_int) -> String {
    // SAFETY: the function returns a static C string for every code.
    let text = unsafe { CStr::from_ptr(sys::X509_verify_cert_error_string(c_long::from(code))) };
    text.to_string_lossy().into_owned()
}

/// Ignores a trust anchor's validity period and unknown extensions, as Java and webpki do (RFC 5280, section 6.1.1).
/// The caller checks its path length.
/// AWS-LC reports these errors only after it has found that the last certificate of the chain is trusted.
unsafe extern "C" fn lenient_anchor_callback(ok: c_int, context: *mut sys::X509_STORE_CTX) -> c_int {
    // SAFETY: AWS-LC passes the context that it is verifying.
    let (code, depth, length) = unsafe {
        (
            sys::X509_STORE_CTX_get_error(context),
            sys::X509_STORE_CTX_get_error_depth(context),
            sys::OPENSSL_sk_num(sys::X509_STORE_CTX_get0_chain(context).cast()),
        )
    };
    let is_anchor = depth > 0 && depth as usize + 1 == length;
    let is_exempt = matches!(
        code,
        sys::X509_V_ERR_CERT_HAS_EXPIRED
            | sys::X509_V_ERR_CERT_NOT_YET_VALID
            | sys::X509_V_ERR_PATH_LENGTH_EXCEEDED
            | sys::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION
    );
    c_int::from(ok == 1 || (is_anchor && is_exempt))
}

/// A `STACK_OF(X509)` that does not own its elements, and so must not outlive them.
fn new_x509_stack<'a>(certificates: impl IntoIterator<Item = &'a X509>) -> Option<OwnedPtr<sys::OPENSSL_STACK>> {
    // SAFETY: the new stack is null or ours to free. `OPENSSL_sk_free` does not touch the elements.
    let stack = unsafe { OwnedPtr::new(sys::OPENSSL_sk_new_null(), sys::OPENSSL_sk_free) }?;
    // SAFETY: the stack is alive.
    let push = |it: &X509| unsafe { sys::OPENSSL_sk_push(stack.raw(), it.raw().cast()) } != 0;
    certificates.into_iter().all(push).then_some(stack)
}

fn clear_errors() {
    // SAFETY: it has no preconditions.
    unsafe { sys::ERR_clear_error() }
}

/// An object of AWS-LC, with the function that frees it.
#[derive(Debug)]
struct OwnedPtr<T>(NonNull<T>, unsafe extern "C" fn(*mut T));

impl<T> OwnedPtr<T> {
    /// # Safety
    ///
    /// `pointer` must be null, or an object that the caller owns and that `free` releases.
    unsafe fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        NonNull::new(pointer).map(|pointer| OwnedPtr(pointer, free))
    }

    fn raw(&self) -> *mut T {
        self.0.as_ptr()
    }
}

impl<T> Drop for OwnedPtr<T> {
    fn drop(&mut self) {
        // SAFETY: guaranteed by the caller of `new`.
        unsafe { (self.1)(self.raw()) }
    }
}
