//! SRTP keys of a connection. str0m does not expose them, so a wrapper around the DTLS provider reads them.

use std::cell::RefCell;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Instant;

use str0m::crypto::dtls::{
    DtlsCert, DtlsImplError, DtlsInstance, DtlsOutput, DtlsProvider, DtlsVersion, ProtocolVersion, SrtpProfile,
};
use str0m::crypto::{CryptoError, CryptoProvider, from_feature_flags};

/// SRTP keys exported from DTLS (RFC 5764 § 4.2).
#[derive(Debug)]
pub(crate) struct SrtpKeyMaterial {
    pub(crate) profile: SrtpProfile,
    /// Client key, server key, client salt and server salt.
    pub(crate) material: Vec<u8>,
    /// Whether this side is the DTLS client.
    pub(crate) is_client: bool,
}

/// Shared cell for the SRTP keys of one connection. The cell is empty until the DTLS handshake is complete.
pub(crate) type KeySlot = Arc<OnceLock<SrtpKeyMaterial>>;

/// Crypto provider that exposes the SRTP keys of connections built with `with_key_slot`.
pub(crate) static CRYPTO: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(CryptoProvider { dtls_provider: &KeyExportingProvider, ..from_feature_flags() }));

thread_local! {
    /// Key slot of the connection that this thread has created last. Passes the slot from the DTLS provider to `with_key_slot`.
    static NEWEST: RefCell<KeySlot> = RefCell::default();
}

/// Call `build`, which creates a str0m connection. Return its result, and the cell that gets the SRTP keys after the DTLS handshake.
pub(crate) fn with_key_slot<T>(build: impl FnOnce() -> T) -> (T, KeySlot) {
    let built = build();
    (built, NEWEST.take())
}

pub(crate) fn hmac(key: &[u8], parts: &[&[u8]]) -> [u8; 20] {
    CRYPTO.sha1_hmac_provider.sha1_hmac(key, parts)
}

#[derive(Debug)]
struct KeyExportingProvider;

#[derive(Debug)]
struct KeyExportingDtls {
    dtls: Box<dyn DtlsInstance>,
    keys: KeySlot,
}

impl DtlsProvider for KeyExportingProvider {
    fn generate_certificate(&self) -> Option<DtlsCert> {
        from_feature_flags().dtls_provider.generate_certificate()
    }

    fn new_dtls(
        &self,
        certificate: &DtlsCert,
        now: Instant,
        version: DtlsVersion,
        mtu: Option<usize>,
    ) -> Result<Box<dyn DtlsInstance>, CryptoError> {
        let dtls = from_feature_flags().dtls_provider.new_dtls(certificate, now, version, mtu)?;
        let keys = KeySlot::default();
        NEWEST.set(keys.clone());
        Ok(Box::new(KeyExportingDtls { dtls, keys }))
    }
}

impl DtlsInstance for KeyExportingDtls {
    fn poll_output<'a>(&mut self, buffer: &'a mut [u8]) -> DtlsOutput<'a> {
        let is_client = self.dtls.is_active();
        let output = self.dtls.poll_output(buffer);
        if let DtlsOutput::KeyingMaterial(material, profile) = &output {
            let keys = SrtpKeyMaterial { profile: *profile, material: material.to_vec(), is_client };
            let _ = self.keys.set(keys); // DTLS exports them only once
        }
        output
    }

    fn set_active(&mut self, active: bool) {
        self.dtls.set_active(active);
    }

    fn handle_packet(&mut self, packet: &[u8]) -> Result<(), DtlsImplError> {
        self.dtls.handle_packet(packet)
    }

    fn handle_timeout(&mut self, now: Instant) -> Result<(), DtlsImplError> {
        self.dtls.handle_timeout(now)
    }

    fn send_application_data(&mut self, data: &[u8]) -> Result<usize, DtlsImplError> {
        self.dtls.send_application_data(data)
    }

    fn is_active(&self) -> bool {
        self.dtls.is_active()
    }

    fn protocol_version(&self) -> Option<ProtocolVersion> {
        self.dtls.protocol_version()
    }

    fn is_closing(&self) -> bool {
        self.dtls.is_closing()
    }

    fn is_closed(&self) -> bool {
        self.dtls.is_closed()
    }

    fn close(&mut self) -> Result<(), DtlsImplError> {
        self.dtls.close()
    }
}
