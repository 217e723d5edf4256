//! The Python classes of the engine's events, and the conversion of each event to its class. `_engine.pyi` documents them.

use palaver_sfu::{DataMessage, Event, LayerSelectionReason, LayerStatus, NetworkPath, PeerId, PipeId, Section, State};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;

use crate::events::EngineEvent;

/// Define immutable Python classes, and the function that adds them to a module.
macro_rules! event_classes {
    ($($name:ident { $($field:ident: $type:ty),+ })+) => {
        $(
            #[pyclass(frozen, get_all, module = "palaver.media._engine")]
            struct $name { $($field: $type),+ }
        )+

        pub(crate) fn add_classes(module: &Bound<'_, PyModule>) -> PyResult<()> {
            $(module.add_class::<$name>()?;)+
            Ok(())
        }
    };
}

event_classes! {
    RequestCompleted { request: u64, description: String }
    RequestRefused { request: u64, reason: Option<String> }
    EngineRestarted { shard: usize, reason: String }
    SpeakersChanged { shard: usize, room: String, speakers: Vec<(String, i8)> }
    PipeSilent { pipe: PipeId, has_recovered: bool }
    PipeClosed { pipe: PipeId }
    RemoteBackpressure { remote_sender: Vec<u8>, penalty: u64 }
    StateChanged { peer: PeerId, state: &'static str }
    PathChanged { peer: PeerId, path: &'static str }
    LayersChanged { peer: PeerId, mid: String, spatial: i8, temporal: u8, reason: &'static str }
    QualityChanged { peer: PeerId, loss_percent: u8, rtt_ms: u128 }
    InvalidInput { peer: PeerId, reason: String }
    ChannelChanged { peer: PeerId, label: String, is_open: bool }
    ChannelBroken { peer: PeerId, label: String, reason: String }
    MessageTooLarge { peer: PeerId, label: String, size: usize }
    MessageReceived { peer: PeerId, label: String, data: Vec<u8>, is_text: bool }
}

pub(crate) fn to_python(py: Python<'_>, event: EngineEvent) -> PyResult<Py<PyAny>> {
    match event {
        EngineEvent::Done(request, description) => RequestCompleted { request, description }.into_py_any(py),
        EngineEvent::Refused(request, reason) => RequestRefused { request, reason }.into_py_any(py),
        EngineEvent::Fault(shard, reason) => EngineRestarted { shard, reason }.into_py_any(py),
        EngineEvent::Backpressure(remote_sender, penalty) => {
            RemoteBackpressure { remote_sender, penalty }.into_py_any(py)
        }
        EngineEvent::Sfu(shard, event) => sfu_event_to_python(py, shard, event),
    }
}

fn sfu_event_to_python(py: Python<'_>, shard: usize, event: Event) -> PyResult<Py<PyAny>> {
    match event {
        Event::State(peer, state) => StateChanged { peer, state: state_name(state) }.into_py_any(py),
        Event::Path(peer, path) => PathChanged { peer, path: path_name(path) }.into_py_any(py),
        Event::Quality(peer, quality) => {
            QualityChanged { peer, loss_percent: quality.loss, rtt_ms: quality.round_trip.as_millis() }.into_py_any(py)
        }
        Event::Layer(Section { peer, mid }, LayerStatus { spatial, temporal, reason }) => {
            LayersChanged { peer, mid: mid.to_string(), spatial, temporal, reason: reason_name(reason) }.into_py_any(py)
        }
        Event::Broken(peer, reason) => InvalidInput { peer, reason }.into_py_any(py),
        Event::Speakers(room, speakers) => SpeakersChanged { shard, room, speakers }.into_py_any(py),
        Event::PipeSilent(pipe) => PipeSilent { pipe, has_recovered: false }.into_py_any(py),
        Event::PipeRecovered(pipe) => PipeSilent { pipe, has_recovered: true }.into_py_any(py),
        Event::PipeClosed(pipe) => PipeClosed { pipe }.into_py_any(py),
        Event::Channel(peer, label, is_open) => ChannelChanged { peer, label, is_open }.into_py_any(py),
        Event::ChannelBroken(peer, label, reason) => ChannelBroken { peer, label, reason }.into_py_any(py),
        Event::MessageTooLarge(peer, label, size) => MessageTooLarge { peer, label, size }.into_py_any(py),
        Event::Data(peer, label, DataMessage { is_text, bytes }) => {
            MessageReceived { peer, label, data: bytes, is_text }.into_py_any(py)
        }
    }
}

fn state_name(state: State) -> &'static str {
    match state {
        State::Connecting => "connecting",
        State::Connected => "connected",
        State::Failed => "failed",
        State::Closed => "closed",
    }
}

fn path_name(path: NetworkPath) -> &'static str {
    match path {
        NetworkPath::Udp => "udp",
        NetworkPath::Tcp => "tcp",
        NetworkPath::Relay => "relay",
    }
}

/// Return the name that `_engine.pyi` has for a reason.
fn reason_name(reason: LayerSelectionReason) -> &'static str {
    match reason {
        LayerSelectionReason::Requested => "asked",
        LayerSelectionReason::Publisher => "publisher",
        LayerSelectionReason::Bandwidth => "line",
        LayerSelectionReason::Overload => "overload",
        LayerSelectionReason::Codec => "codec",
    }
}
