//! SRTP keys and peer certificate of a connection. str0m does not expose them, so the DTLS provider of this module reads them. The
//! provider also accepts RSA certificates of peers (`rsa_certificates`).

use std::cell::RefCell;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Instant;

use dimpl::{Config, Dtls, DtlsCertificate};
use str0m::crypto::dtls::{
    DtlsCert, DtlsImplError, DtlsInstance, DtlsOutput, DtlsProvider, DtlsVersion, ProtocolVersion, SrtpProfile,
};
use str0m::crypto::{CryptoError, CryptoProvider, from_feature_flags};

use crate::rsa_certificates::{MAX_GROWTH, provider, rewrite_incoming, rewrite_outgoing};

/// SRTP keys exported from DTLS (RFC 5764 § 4.2).
#[derive(Debug)]
pub(crate) struct SrtpKeyMaterial {
    pub(crate) profile: SrtpProfile,
    /// Client key, server key, client salt and server salt.
    pub(crate) material: Vec<u8>,
    /// Whether this side is the DTLS client.
    pub(crate) is_client: bool,
}

/// Results of the DTLS handshake of one connection.
#[derive(Debug, Default)]
pub(crate) struct Handshake {
    /// Certificate of the peer in DER.
    pub(crate) certificate: OnceLock<Vec<u8>>,
    /// SRTP keys, once the handshake is complete.
    pub(crate) srtp: OnceLock<SrtpKeyMaterial>,
}

pub(crate) type KeySlot = Arc<Handshake>;

/// Crypto provider that exposes the SRTP keys of connections built with `with_key_slot`.
pub(crate) static CRYPTO: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(CryptoProvider { dtls_provider: &KeyExportingProvider, ..from_feature_flags() }));

thread_local! {
    /// Key slot of the connection that this thread has created last. Passes the slot from the DTLS provider to `with_key_slot`.
    static NEWEST: RefCell<KeySlot> = RefCell::default();
    /// DTLS configurations by MTU. All connections of a unit have the same MTU.
    static CONFIGS: RefCell<BTreeMap<Option<usize>, DtlsConfigs>> = RefCell::default();
}

/// Call `build`, which creates a str0m connection. Return its result, and the cell that gets the SRTP keys after the DTLS handshake.
pub(crate) fn with_key_slot<T>(build: impl FnOnce() -> T) -> (T, KeySlot) {
    let built = build();
    (built, NEWEST.take())
}

pub(crate) fn hmac(key: &[u8], parts: &[&[u8]]) -> [u8; 20] {
    CRYPTO.sha1_hmac_provider.sha1_hmac(key, parts)
}

/// DTLS configurations for both roles. Their crypto providers differ, because each role translates other messages of its transcript.
#[derive(Clone)]
struct DtlsConfigs {
    server: Arc<Config>,
    client: Arc<Config>,
}

impl DtlsConfigs {
    /// Return the configurations that the connections of this thread share.
    ///
    /// Building a configuration runs a self-test of its provider, with signatures and key exchanges. That takes milliseconds, in which
    /// the thread forwards no packet.
    fn shared(mtu: Option<usize>) -> Result<Self, CryptoError> {
        let build = |provider| {
            // ICE has verified the client's address, so that a cookie would only add a round trip.
            let builder = Config::builder().use_server_cookie(false).with_crypto_provider(provider);
            let builder = if let Some(mtu) = mtu { builder.mtu(mtu) } else { builder };
            builder.build().map(Arc::new).map_err(|error| CryptoError::Other(error.to_string()))
        };
        CONFIGS.with_borrow_mut(|configs| match configs.entry(mtu) {
            Entry::Occupied(known) => Ok(known.get().clone()),
            Entry::Vacant(place) => {
                let built = Self { server: build(provider(false))?, client: build(provider(true))? };
                Ok(place.insert(built).clone())
            }
        })
    }
}

#[derive(Debug)]
struct KeyExportingProvider;

/// DTLS 1.2 endpoint of one connection. The endpoint is a server until `set_active` makes it a client.
#[derive(Debug)]
struct KeyExportingDtls {
    dtls: Dtls,
    keys: KeySlot,
    /// Whether `keys` has the SRTP keys. str0m polls DTLS for each RTP packet, and reading `keys` would cost a cache miss.
    has_keys: bool,
    /// Arguments for creating the client, which must not hash its transcript the way the server does. None once the role is set.
    client: Option<(Arc<Config>, DtlsCertificate, Instant)>,
}

impl DtlsProvider for KeyExportingProvider {
    fn generate_certificate(&self) -> Option<DtlsCert> {
        from_feature_flags().dtls_provider.generate_certificate()
    }

    fn new_dtls(
        &self,
        certificate: &DtlsCert,
        now: Instant,
        _: DtlsVersion,
        mtu: Option<usize>,
    ) -> Result<Box<dyn DtlsInstance>, CryptoError> {
        let configs = DtlsConfigs::shared(mtu)?;
        let certificate = DtlsCertificate {
            certificate: certificate.certificate.clone(),
            private_key: certificate.private_key.clone(),
        };
        let dtls = Dtls::new_12(configs.server, certificate.clone(), now);
        let client = Some((configs.client, certificate, now));
        let keys = KeySlot::default();
        NEWEST.set(keys.clone());
        Ok(Box::new(KeyExportingDtls { dtls, keys, has_keys: false, client }))
    }
}

impl KeyExportingDtls {
    /// Poll the endpoint during its handshake, and add RSA to the messages that it sends.
    fn poll_handshake<'a>(&mut self, buffer: &'a mut [u8]) -> DtlsOutput<'a> {
        let mut scratch = vec![0; buffer.len().saturating_sub(MAX_GROWTH)];
        let copy = |bytes: &[u8], buffer: &'a mut [u8]| -> &'a [u8] {
            buffer[..bytes.len()].copy_from_slice(bytes);
            &buffer[..bytes.len()]
        };
        match self.dtls.poll_output(&mut scratch) {
            DtlsOutput::Packet(datagram) => DtlsOutput::Packet(copy(&rewrite_outgoing(datagram), buffer)),
            DtlsOutput::PeerCert(certificate) => DtlsOutput::PeerCert(copy(certificate, buffer)),
            DtlsOutput::ApplicationData(data) => DtlsOutput::ApplicationData(copy(data, buffer)),
            DtlsOutput::BufferTooSmall { needed } => DtlsOutput::BufferTooSmall { needed: needed + MAX_GROWTH },
            DtlsOutput::Timeout(due) => DtlsOutput::Timeout(due),
            DtlsOutput::Connected => DtlsOutput::Connected,
            DtlsOutput::KeyingMaterial(material, profile) => DtlsOutput::KeyingMaterial(material, profile),
            _ => DtlsOutput::CloseNotify, // the only other output of the pinned release
        }
    }
}

impl DtlsInstance for KeyExportingDtls {
    fn poll_output<'a>(&mut self, buffer: &'a mut [u8]) -> DtlsOutput<'a> {
        let is_client = self.dtls.is_active();
        let output = if self.has_keys { self.dtls.poll_output(buffer) } else { self.poll_handshake(buffer) };
        if let DtlsOutput::KeyingMaterial(material, profile) = &output {
            let keys = SrtpKeyMaterial { profile: *profile, material: material.to_vec(), is_client };
            let _ = self.keys.srtp.set(keys); // DTLS exports them only once
            self.has_keys = true;
        } else if let DtlsOutput::PeerCert(certificate) = &output {
            let _ = self.keys.certificate.set(certificate.to_vec()); // dimpl reports only the first one of a chain
        }
        output
    }

    fn set_active(&mut self, active: bool) {
        if let Some((config, certificate, now)) = self.client.take().filter(|_| active) {
            self.dtls = Dtls::new_12(config, certificate, now);
        }
        self.dtls.set_active(active);
    }

    fn handle_packet(&mut self, packet: &[u8]) -> Result<(), DtlsImplError> {
        if !self.has_keys && self.dtls.is_active() {
            return self.dtls.handle_packet(&rewrite_incoming(packet));
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_share_the_dtls_configurations_of_their_mtu() -> Result<(), CryptoError> {
        let certificate = KeyExportingProvider.generate_certificate().expect("aws-lc-rs generates certificates");
        let connect = |mtu| KeyExportingProvider.new_dtls(&certificate, Instant::now(), DtlsVersion::Dtls12, Some(mtu));
        let configs = DtlsConfigs::shared(Some(1_200))?;
        let users = || (Arc::strong_count(&configs.server), Arc::strong_count(&configs.client));
        let (servers, clients) = users();

        let _other = connect(1_000)?;
        assert_eq!(users(), (servers, clients));
        let _first = connect(1_200)?;
        let (with_first, _) = users(); // the number of references that one server holds is up to dimpl
        let _second = connect(1_200)?;

        assert!(with_first > servers);
        assert_eq!(users(), (servers + 2 * (with_first - servers), clients + 2));
        assert_eq!((configs.server.mtu(), DtlsConfigs::shared(Some(1_000))?.client.mtu()), (1_200, 1_000));
        Ok(())
    }
}
