//! Shared library of the media engine, which source trees install as `palaver/media/_engine.abi3.so`. Wheels have the engine in the
//! library of the core.

pub use palaver_media::_engine;
