//! Replacement for `session` in builds without the feature `tls`. No `Config` can exist, so the gateway uses Python's module `ssl`.

use std::error::Error;
use std::fs::File;

pub(crate) enum Config {}

impl Config {
    pub(crate) fn new(
        _chain: &[u8],
        _key: &[u8],
        _is_movable: bool,
        _ticket_secrets: Option<File>,
    ) -> Result<Self, Box<dyn Error>> {
        Err("this native core was built without TLS: `make setup` in the source tree adds it".into())
    }
}

pub(crate) struct Session(Config);

impl Session {
    pub(crate) fn new(config: &Config) -> Result<Self, Box<dyn Error>> {
        match *config {}
    }

    pub(crate) fn import(_state: &[u8], _outgoing: &[u8]) -> Option<Self> {
        None
    }

    pub(crate) fn export(&self) -> Option<(Vec<u8>, &[u8])> {
        match self.0 {}
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        match self.0 {}
    }

    pub(crate) fn is_resumed(&self) -> Option<bool> {
        match self.0 {}
    }

    pub(crate) fn has_peer_closed(&self) -> bool {
        match self.0 {}
    }

    pub(crate) fn has_output(&self) -> bool {
        match self.0 {}
    }

    pub(crate) fn decrypt(&mut self, _received: &[u8], _plaintext: &mut Vec<u8>) -> Result<(), String> {
        match self.0 {}
    }

    pub(crate) fn encrypt(&mut self, _plaintext: &[u8], _output: &mut Vec<u8>) {
        match self.0 {}
    }

    pub(crate) fn close(&mut self, _output: &mut Vec<u8>) {
        match self.0 {}
    }

    pub(crate) fn take_output(&mut self, _output: &mut Vec<u8>) {
        match self.0 {}
    }
}
