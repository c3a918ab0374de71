//! Bindings to MIT's GSSAPI library (RFC 2744), which is loaded on first use and never unloaded.
//!
//! Keytabs and ticket caches are passed with each call, never through the environment. Calls may block on files, and
//! those of an initiator on DNS and the KDC. Invariant: each object of the library has one owner, which releases it.

#![allow(unsafe_code)]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::ptr::null_mut;
use std::sync::OnceLock;
use std::{mem, slice};

use super::error::GssError;

const LIBRARY: &CStr = c"libgssapi_krb5.so.2";
/// 1.2.840.113554.1.2.2
const KERBEROS: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
/// 1.2.840.113554.1.2.2.1
const PRINCIPAL_NAME: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01");
/// 1.2.840.113554.1.2.1.4
const SERVICE_NAME: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04");
const COMPLETE: u32 = 0;
const CONTINUE_NEEDED: u32 = 1;
const MAJOR_STATUS: c_int = 1;
const MINOR_STATUS: c_int = 2;
const MUTUAL_FLAG: u32 = 2;
/// Sequence numbers and integrity. Credentials are never delegated.
const CONTEXT_FLAGS: u32 = 8 | 32;
const INDEFINITE: u32 = u32::MAX;

type Raw = *mut c_void;
/// An optional argument that is always left out.
type Unused<'a> = Option<&'a mut c_void>;
type Release = unsafe extern "C" fn(&mut u32, &mut Raw) -> u32;

macro_rules! library {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        #[allow(clippy::type_complexity)]
        struct Library { $($name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)* }

        fn load() -> Result<Library, GssError> {
            // SAFETY: the names end in NUL, and each function has the signature of its C declaration.
            unsafe {
                let library = loaded(libc::dlopen(LIBRARY.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL))?;
                Ok(Library { $($name: mem::transmute::<Raw, unsafe extern "C" fn($($argument),*) $(-> $result)?>(
                    loaded(libc::dlsym(library, concat!(stringify!($name), "\0").as_ptr().cast()))?,
                ),)* })
            }
        }
    };
}

library! {
    gss_import_name(&mut u32, &Input, &Oid, &mut Raw) -> u32;
    gss_canonicalize_name(&mut u32, Raw, &Oid, &mut Raw) -> u32;
    gss_display_name(&mut u32, Raw, &mut Output, Unused) -> u32;
    gss_display_status(&mut u32, u32, c_int, Unused, &mut u32, &mut Output) -> u32;
    gss_acquire_cred_from(&mut u32, Raw, u32, &OidSet, Usage, &Store, &mut Raw, Unused, Unused) -> u32;
    gss_init_sec_context(&mut u32, Raw, &mut Raw, Raw, &Oid, u32, u32, Unused, &Input, Unused, &mut Output, Unused, Unused) -> u32;
    gss_accept_sec_context(&mut u32, &mut Raw, Raw, &Input, Unused, &mut Raw, Unused, &mut Output, Unused, Unused, Unused) -> u32;
    gss_inquire_context(&mut u32, Raw, Unused, &mut Raw, &mut u32, Unused, Unused, Unused, Unused) -> u32;
    gss_wrap(&mut u32, Raw, c_int, u32, &Input, Unused, &mut Output) -> u32;
    gss_unwrap(&mut u32, Raw, &Input, &mut Output, Unused, Unused) -> u32;
    gss_release_buffer(&mut u32, &mut Output) -> u32;
    gss_release_name(&mut u32, &mut Raw) -> u32;
    gss_release_cred(&mut u32, &mut Raw) -> u32;
    gss_delete_sec_context(&mut u32, &mut Raw, Unused) -> u32;
    krb5_init_context(&mut Raw) -> i32;
    krb5_cc_resolve(Raw, *const c_char, &mut Raw) -> i32;
    krb5_cc_destroy(Raw, Raw) -> i32;
    krb5_free_context(Raw);
}

static LOADED: OnceLock<Library> = OnceLock::new();

/// A failure is not remembered, so the library can be installed while the broker runs.
fn library() -> Result<&'static Library, GssError> {
    LOADED
        .get()
        .map_or_else(|| load().map(|it| LOADED.get_or_init(|| it)), Ok)
}

fn loaded(address: Raw) -> Result<Raw, GssError> {
    if !address.is_null() {
        return Ok(address);
    }
    // SAFETY: `dlerror` returns null or a string that is valid until this thread's next call.
    let reason = unsafe {
        let reason = libc::dlerror();
        if reason.is_null() { c"" } else { CStr::from_ptr(reason) }
    };
    let [name, reason] = [LIBRARY, reason].map(CStr::to_string_lossy);
    Err(GssError::new(format!(
        "cannot load {name} ({reason}): Kerberos needs Linux with the package libgssapi-krb5-2 or krb5-libs"
    )))
}

pub(super) struct Name(Handle);

impl Name {
    /// `NAME[/HOST][@REALM]`.
    pub(super) fn principal(text: &str) -> Result<Self, GssError> {
        Self::import(text, &PRINCIPAL_NAME)
    }

    /// `SERVICE[@HOST]`.
    pub(super) fn service(text: &str) -> Result<Self, GssError> {
        Self::import(text, &SERVICE_NAME)
    }

    fn import(text: &str, kind: &Oid) -> Result<Self, GssError> {
        let (text, mut name) = (c_string(text)?, Handle::new(library()?.gss_release_name));
        // SAFETY: all arguments are references.
        call(|gss, minor| unsafe { (gss.gss_import_name)(minor, &Input::new(text.as_bytes()), kind, &mut name.0) })?;
        Ok(Name(name))
    }

    /// The whole principal. A missing realm becomes the default realm.
    pub(super) fn canonical(&self) -> Result<String, GssError> {
        let (mut name, mut text) = (Handle::new(library()?.gss_release_name), Output::new());
        // SAFETY: `self` is a live name.
        call(|gss, minor| unsafe { (gss.gss_canonicalize_name)(minor, self.0.0, &KERBEROS, &mut name.0) })?;
        // SAFETY: the previous call created `name`.
        call(|gss, minor| unsafe { (gss.gss_display_name)(minor, name.0, &mut text, None) })?;
        String::from_utf8(text.to_vec()).map_err(|_| GssError::new("the principal is not UTF-8"))
    }
}

#[repr(C)]
pub(super) enum Usage {
    Initiate = 1,
    Accept = 2,
}

pub(super) struct Credential(Handle);

impl Credential {
    /// The keys of `store` are `keytab`, `client_keytab` and `ccache`.
    pub(super) fn acquire(name: Option<&Name>, usage: Usage, store: &[(&CStr, &str)]) -> Result<Self, GssError> {
        let values: Vec<_> = store.iter().map(|it| c_string(it.1)).collect::<Result<_, _>>()?;
        let pairs = store.iter().zip(&values);
        let pairs: Vec<_> = pairs.map(|((key, _), value)| [key.as_ptr(), value.as_ptr()]).collect();
        let (store, only) = (Store(pairs.len() as u32, pairs.as_ptr()), OidSet(1, &KERBEROS));
        let (name, mut new) = (
            name.map_or(null_mut(), |it| it.0.0),
            Handle::new(library()?.gss_release_cred),
        );
        // SAFETY: the name is live or null, and `pairs` and `values` outlive the call.
        call(|gss, minor| unsafe {
            (gss.gss_acquire_cred_from)(minor, name, INDEFINITE, &only, usage, &store, &mut new.0, None, None)
        })?;
        Ok(Credential(new))
    }
}

/// One side of an authentication.
pub(super) struct Context(Handle);

impl Context {
    pub(super) fn new() -> Self {
        unsafe extern "C" fn delete(minor: &mut u32, context: &mut Raw) -> u32 {
            // SAFETY: the caller passes a live context.
            library().map_or(COMPLETE, |gss| unsafe {
                (gss.gss_delete_sec_context)(minor, context, None)
            })
        }
        Context(Handle::new(delete))
    }

    /// Without a `reply`, returns the first token. With one, verifies the server, which replies only if `is_mutual`.
    pub(super) fn initiate(
        &mut self,
        own: &Credential,
        server: &Name,
        is_mutual: bool,
        reply: Option<&[u8]>,
    ) -> Result<Vec<u8>, GssError> {
        let (input, mut token) = (Input::new(reply.unwrap_or_default()), Output::new());
        let (own, this, server) = (own.0.0, &mut self.0.0, server.0.0);
        let flags = CONTEXT_FLAGS | if is_mutual { MUTUAL_FLAG } else { 0 };
        // SAFETY: the credential and the name are live, and the context is live or null.
        call(|gss, minor| {
            match unsafe {
                (gss.gss_init_sec_context)(
                    minor, own, this, server, &KERBEROS, flags, 0, None, &input, None, &mut token, None, None,
                )
            } {
                CONTINUE_NEEDED if reply.is_none() => COMPLETE,
                status => status,
            }
        })?;
        Ok(token.to_vec())
    }

    /// Verifies a client's first token. Returns its name and the reply, which may be empty.
    pub(super) fn accept(&mut self, own: &Credential, token: &[u8]) -> Result<(Name, Vec<u8>), GssError> {
        let (mut name, mut reply) = (Handle::new(library()?.gss_release_name), Output::new());
        let (own, this, token, client) = (own.0.0, &mut self.0.0, Input::new(token), &mut name.0);
        // SAFETY: the credential is live, and the context is live or null.
        call(|gss, minor| unsafe {
            (gss.gss_accept_sec_context)(
                minor, this, own, &token, None, client, None, &mut reply, None, None, None,
            )
        })?;
        Ok((Name(name), reply.to_vec()))
    }

    /// The server that an accepted ticket names, and the seconds for which the ticket stays acceptable.
    pub(super) fn ticket(&mut self) -> Result<(Name, u32), GssError> {
        let (mut name, mut seconds) = (Handle::new(library()?.gss_release_name), 0);
        let (this, server) = (self.0.0, &mut name.0);
        // SAFETY: the context is live, or null, which the library rejects.
        call(|gss, minor| unsafe {
            (gss.gss_inquire_context)(minor, this, None, server, &mut seconds, None, None, None, None)
        })?;
        Ok((Name(name), seconds))
    }

    pub(super) fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        let (message, mut token) = (Input::new(message), Output::new());
        // SAFETY: the context is live, or null, which the library rejects.
        call(|gss, minor| unsafe { (gss.gss_wrap)(minor, self.0.0, 0, 0, &message, None, &mut token) })?;
        Ok(token.to_vec())
    }

    /// Returns the message in a token that the other side signed.
    pub(super) fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        // The library rearranges the token in place.
        let (mut copy, mut message) = (token.to_vec(), Output::new());
        let token = Input(copy.len(), copy.as_mut_ptr(), PhantomData);
        // SAFETY: as in `sign`, and `copy` outlives the call.
        call(|gss, minor| unsafe { (gss.gss_unwrap)(minor, self.0.0, &token, &mut message, None, None) })?;
        Ok(message.to_vec())
    }
}

/// Frees a `MEMORY:` ticket cache, which would otherwise last as long as the process.
pub(super) fn destroy_cache(name: &str) {
    let (Some(krb5), Ok(name)) = (LOADED.get(), c_string(name)) else {
        return;
    };
    let (mut context, mut cache) = (null_mut(), null_mut());
    // SAFETY: each object is used only after it was created, and is freed once. The library counts a cache's other users.
    unsafe {
        if (krb5.krb5_init_context)(&mut context) == 0 {
            if (krb5.krb5_cc_resolve)(context, name.as_ptr(), &mut cache) == 0 {
                (krb5.krb5_cc_destroy)(context, cache);
            }
            (krb5.krb5_free_context)(context);
        }
    }
}

/// Describes a failure at once, because the library keeps its details per thread.
fn call(function: impl FnOnce(&Library, &mut u32) -> u32) -> Result<(), GssError> {
    let (gss, mut minor_status, mut text) = (library()?, 0, Output::new());
    let (status, kind) = match function(gss, &mut minor_status) {
        COMPLETE => return Ok(()),
        // The library replaces a minor status of 0 with a number in this range.
        major if matches!(minor_status, 0 | 100_000..101_000) => (major, MAJOR_STATUS),
        _ => (minor_status, MINOR_STATUS),
    };
    // SAFETY: all arguments are references or numbers.
    unsafe { (gss.gss_display_status)(&mut 0, status, kind, None, &mut 0, &mut text) };
    let message = String::from_utf8_lossy(&text.to_vec()).into_owned();
    Err(GssError { message, minor_status })
}

fn c_string(text: &str) -> Result<CString, GssError> {
    CString::new(text).map_err(|_| GssError::new("a name contains a NUL character"))
}

/// An object of the library, or null.
struct Handle(Raw, Release);

// SAFETY: the library's objects are not bound to a thread.
unsafe impl Send for Handle {}
// SAFETY: contexts are used only through `&mut`, and the library locks names and credentials itself.
unsafe impl Sync for Handle {}

impl Handle {
    fn new(release: Release) -> Self {
        Handle(null_mut(), release)
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if !self.0.is_null() {
            // SAFETY: this is the object's only owner, and the function is the one for its type.
            unsafe { (self.1)(&mut 0, &mut self.0) };
        }
    }
}

/// `gss_OID_desc`.
#[repr(C)]
struct Oid(u32, *const u8);

impl Oid {
    const fn new(der: &'static [u8]) -> Self {
        Oid(der.len() as u32, der.as_ptr())
    }
}

/// `gss_OID_set_desc`.
#[repr(C)]
struct OidSet(usize, &'static Oid);

/// `gss_key_value_set_desc`.
#[repr(C)]
struct Store(u32, *const [*const c_char; 2]);

/// A `gss_buffer_desc` that borrows its bytes.
#[repr(C)]
struct Input<'a>(usize, *const u8, PhantomData<&'a [u8]>);

impl<'a> Input<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        Input(bytes.len(), bytes.as_ptr(), PhantomData)
    }
}

/// A `gss_buffer_desc` that the library fills.
#[repr(C)]
struct Output(usize, *mut u8);

impl Output {
    fn new() -> Self {
        Output(0, null_mut())
    }

    fn to_vec(&self) -> Vec<u8> {
        match self.1.is_null() {
            true => Vec::new(),
            // SAFETY: the library wrote this many bytes.
            false => unsafe { slice::from_raw_parts(self.1, self.0) }.to_vec(),
        }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if let Some(gss) = LOADED.get() {
            // SAFETY: the buffer is empty, or the library allocated it.
            unsafe { (gss.gss_release_buffer)(&mut 0, self) };
        }
    }
}
