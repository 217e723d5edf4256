//! Conversion of driver events, members and reachability to the Python classes of palaver/core/events.py.

use std::os::fd::{AsRawFd, IntoRawFd};

use palaver_driver::{DriverEvent, JoinProgress, Reachability, TopicEvent};
use palaver_gossip::engine::{Event, JoinCause, Lane, Member, MemberChange, Payload, RequestFailure, StreamStart};
use palaver_gossip::{NodeId, Status};
use pyo3::call::PyCallArgs;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDict, PyString, PyTuple, PyType};
use pyo3::{IntoPyObjectExt, ffi};

use crate::convert::status_text;
use crate::names::id_text;

fn new_object<'py>(py: Python<'py>, class: &str, args: impl PyCallArgs<'py>) -> PyResult<Bound<'py, PyAny>> {
    static CLASSES: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    let classes = CLASSES.get_or_try_init(py, || py.import(module_name!("events")).map(Bound::unbind))?;
    classes.bind(py).getattr(class)?.call1(args)
}

/// Class `BroadcastReceived`, with the descriptor and the setter of each slot.
struct BroadcastClass {
    class: Py<PyType>,
    slots: Vec<(Py<PyAny>, ffi::descrsetfunc)>,
}

impl BroadcastClass {
    fn import(py: Python<'_>) -> PyResult<Self> {
        let class = py.import(module_name!("events"))?.getattr("BroadcastReceived")?.cast_into::<PyType>()?;
        let mut slots = Vec::new();
        for name in ["origin", "epoch", "urgent", "number", "payload"] {
            let descriptor = class.getattr(name)?;
            // SAFETY: the thread is attached, and this slot of a type is null or a `descrsetfunc`.
            let setter: Option<ffi::descrsetfunc> =
                unsafe { std::mem::transmute(ffi::PyType_GetSlot(descriptor.get_type_ptr(), ffi::Py_tp_descr_set)) };
            slots.push((descriptor.unbind(), setter.expect("the dataclass has slots")));
        }
        Ok(Self { class: class.unbind(), slots })
    }
}

fn payload_bytes(py: Python<'_>, payload: Payload) -> PyResult<Bound<'_, PyBytes>> {
    match payload.parts() {
        [whole, []] => Ok(PyBytes::new(py, whole)),
        [first, second] => PyBytes::new_with(py, payload.len(), |bytes| {
            bytes[..first.len()].copy_from_slice(first);
            bytes[first.len()..].copy_from_slice(second);
            Ok(())
        }),
    }
}

/// Create a `BroadcastReceived` by filling its slots. The `__init__` of a frozen dataclass would take most of a reader's time.
pub(crate) fn broadcast_received<'py>(
    origin: &Bound<'py, PyAny>,
    epoch: &Bound<'py, PyAny>,
    urgent: bool,
    payload: Payload,
    number: u64,
) -> PyResult<Bound<'py, PyAny>> {
    static CLASS: PyOnceLock<BroadcastClass> = PyOnceLock::new();
    let py = origin.py();
    let BroadcastClass { class, slots } = CLASS.get_or_try_init(py, || BroadcastClass::import(py))?;
    // SAFETY: the thread is attached, and the result is a new reference, or null with an exception.
    let event = unsafe { Bound::from_owned_ptr_or_err(py, ffi::PyType_GenericAlloc(class.as_ptr().cast(), 0)) }?;
    let (urgent, number) = (urgent.into_bound_py_any(py)?, number.into_bound_py_any(py)?);
    let payload = payload_bytes(py, payload)?.into_any();
    for ((descriptor, setter), value) in slots.iter().zip([origin, epoch, &urgent, &number, &payload]) {
        // SAFETY: the thread is attached, and all three are living objects. The call takes its own reference to the value.
        if unsafe { setter(descriptor.as_ptr(), event.as_ptr(), value.as_ptr()) } < 0 {
            return Err(PyErr::fetch(py));
        }
    }
    // SAFETY: the event is a living object of a class with garbage collection. Its values refer to nothing, so it is in no cycle.
    unsafe { ffi::PyObject_GC_UnTrack(event.as_ptr().cast()) };
    Ok(event)
}

fn id_tuple<'py>(py: Python<'py>, ids: &[NodeId]) -> PyResult<Bound<'py, PyTuple>> {
    PyTuple::new(py, ids.iter().map(|id| id_text(py, id)))
}

fn change<'py>(py: Python<'py>, change: &MemberChange) -> PyResult<Bound<'py, PyAny>> {
    let MemberChange { node, before, after, incarnation } = change;
    let text = |status: &Option<Status>| status.map(|status| status_text(py, status));
    new_object(py, "Change", (id_text(py, node), text(before), text(after), incarnation))
}

pub(crate) fn events(py: Python<'_>, queued: impl IntoIterator<Item = DriverEvent>) -> PyResult<Vec<Bound<'_, PyAny>>> {
    queued.into_iter().map(|event| driver_event(py, event)).collect()
}

pub(crate) fn driver_event(py: Python<'_>, event: DriverEvent) -> PyResult<Bound<'_, PyAny>> {
    match event {
        DriverEvent::Engine(event) => engine_event(py, event),
        DriverEvent::Blocked(seconds) => new_object(py, "Blocked", (seconds,)),
        DriverEvent::Unblocked(seconds) => new_object(py, "Unblocked", (seconds,)),
        DriverEvent::LinkOffered { socket, from } => {
            let event = new_object(py, "LinkOffered", (socket.0.as_raw_fd(), from.to_string()))?;
            let _ = socket.0.into_raw_fd(); // the receiver of the event must close it
            Ok(event)
        }
        DriverEvent::LogFailed(reason) => new_object(py, "LogFailed", (reason,)),
        DriverEvent::Stopped { acknowledged, reason } => new_object(py, "Stopped", (acknowledged, reason)),
    }
}

pub(crate) fn topic_event(py: Python<'_>, event: TopicEvent) -> PyResult<Bound<'_, PyAny>> {
    match event {
        TopicEvent::Engine(event) => engine_event(py, event),
        TopicEvent::Missed(count) => new_object(py, "BroadcastsLost", (count,)),
    }
}

fn engine_event(py: Python<'_>, event: Event) -> PyResult<Bound<'_, PyAny>> {
    match event {
        Event::View(changes) => {
            let changes = changes.iter().map(|item| change(py, item)).collect::<PyResult<Vec<_>>>()?;
            new_object(py, "ViewChanged", (PyTuple::new(py, changes)?,))
        }
        Event::Suspected { node, suspect } => new_object(py, "Suspected", (id_text(py, &node), suspect)),
        Event::Broadcast { origin, epoch, lane, payload, number } => {
            let urgent = lane == Lane::Urgent;
            broadcast_received(&id_text(py, &origin), &epoch.into_bound_py_any(py)?, urgent, payload, number)
        }
        Event::BroadcastsLost { origin, epoch, lane, first, count } => {
            new_object(py, "BroadcastsLost", (count, id_text(py, &origin), first, lane == Lane::Urgent, epoch))
        }
        Event::Subscribed { starts, unconfirmed } => {
            let start = |&StreamStart { origin, epoch, lane, first }| {
                new_object(py, "StreamStart", (id_text(py, &origin), epoch, lane == Lane::Urgent, first))
            };
            let starts =
                starts.iter().filter(|start| start.lane != Lane::Topic).map(start).collect::<PyResult<Vec<_>>>()?;
            new_object(py, "Subscribed", (PyTuple::new(py, starts)?, id_tuple(py, &unconfirmed)?))
        }
        Event::StreamInterrupted { origin, epoch, .. } => {
            new_object(py, "StreamInterrupted", (id_text(py, &origin), epoch))
        }
        Event::Message { origin, payload } => new_object(py, "MessageReceived", (id_text(py, &origin), payload)),
        Event::MessagesUnconfirmed { node, count } => {
            new_object(py, "MessagesUnconfirmed", (id_text(py, &node), count))
        }
        Event::DeliveryStalled { node, is_incoming } => {
            new_object(py, "DeliveryStalled", (id_text(py, &node), is_incoming))
        }
        Event::Request { origin, id, payload, deadline } => {
            new_object(py, "RequestReceived", (id_text(py, &origin), id, payload, deadline.seconds()))
        }
        Event::Reply { origin, id, payload } => new_object(py, "ReplyReceived", (id_text(py, &origin), id, payload)),
        Event::RequestFailed { node, id, failure } => {
            let (why, text) = match &failure {
                RequestFailure::Timeout => ("timeout", "".into()),
                RequestFailure::Unreachable => ("unreachable", "".into()),
                RequestFailure::Restarted => ("restarted", "".into()),
                RequestFailure::Refused(text) => ("refused", String::from_utf8_lossy(text)),
            };
            new_object(py, "RequestFailed", (id_text(py, &node), id, why, text))
        }
        Event::Writable => new_object(py, "Writable", ()),
        Event::Flushed { id, unconfirmed, awaits_join } => {
            new_object(py, "Flushed", (id, id_tuple(py, &unconfirmed)?, awaits_join))
        }
        Event::PartitionSuspected { unreachable, members } => {
            new_object(py, "PartitionSuspected", (unreachable, members))
        }
        Event::PartitionEnded => new_object(py, "PartitionEnded", ()),
        Event::Hidden => new_object(py, "Hidden", ()),
        Event::Unhidden => new_object(py, "Unhidden", ()),
        Event::Paused(seconds) => new_object(py, "Paused", (seconds,)),
        Event::Equivocation(records) => new_object(py, "Equivocation", (id_text(py, &records.0.node_id()),)),
        Event::IdentityConflict => new_object(py, "IdentityConflict", ()),
        Event::Refused { node, reason } => new_object(py, "Refused", (id_text(py, &node), reason)),
        Event::Joined => new_object(py, "Joined", ()),
        Event::JoinProblem { seed, address, cause } => {
            let (why, text) = match cause {
                JoinCause::Refused(reason) => ("refused", reason),
                JoinCause::Address { source } => ("address", source.to_string()),
                JoinCause::Udp { source } => ("udp", source.map(|source| source.to_string()).unwrap_or_default()),
                JoinCause::SeedAddress { announced } => ("seed_address", announced.to_string()),
                JoinCause::OtherCluster => ("cluster", String::new()),
                JoinCause::Tcp => ("tcp", String::new()),
                JoinCause::Ended => ("ended", String::new()),
            };
            new_object(py, "JoinProblem", (why, seed.to_string(), address.to_string(), text))
        }
        Event::Alone => new_object(py, "Alone", ()),
        Event::Stopped { acknowledged, banned, .. } => {
            new_object(py, "Stopped", (acknowledged, if banned { "banned" } else { "left" }))
        }
    }
}

/// Create an object of a class with slots without its `__init__`, which takes most of the time for a frozen dataclass.
fn with_slots<'py>(
    class: &Bound<'py, PyType>,
    slots: &[(&Bound<'py, PyString>, Bound<'py, PyAny>)],
) -> PyResult<Bound<'py, PyAny>> {
    let py = class.py();
    // SAFETY: the thread is attached, and the result is a new reference, or null with an exception.
    let object = unsafe { Bound::from_owned_ptr_or_err(py, ffi::PyType_GenericAlloc(class.as_ptr().cast(), 0)) }?;
    for (name, value) in slots {
        // SAFETY: the thread is attached, and all three are living objects. The call takes its own reference to the value.
        if unsafe { ffi::PyObject_GenericSetAttr(object.as_ptr(), name.as_ptr(), value.as_ptr()) } < 0 {
            return Err(PyErr::fetch(py));
        }
    }
    Ok(object)
}

pub(crate) fn member<'py>(py: Python<'py>, member: &Member) -> PyResult<Bound<'py, PyAny>> {
    static MEMBER: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    static TAGS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    macro_rules! slots {
        ($($name:ident: $value:expr),+ $(,)?) => {
            &[$((pyo3::intern!(py, stringify!($name)), $value.into_bound_py_any(py)?)),+]
        };
    }
    let pairs = PyDict::new(py);
    member.tags.iter().try_for_each(|(name, value)| pairs.set_item(name, value))?;
    let tags = with_slots(TAGS.import(py, module_name!("events"), "Tags")?, slots! { _pairs: pairs })?;
    let slots = slots! {
        node_id: id_text(py, &member.id),
        status: status_text(py, member.status),
        suspected: member.suspected,
        incarnation: member.incarnation,
        name: member.name.as_str(),
        address: member.address.map(|address| address.to_string()),
        region: member.metadata.region(),
        zone: member.metadata.zone(),
        load: member.vitals.load,
        sessions: member.vitals.sessions,
        draining: member.vitals.draining,
        last_heartbeat: member.last_heartbeat.seconds(),
        rtt: member.round_trip,
        takes_links: member.takes_links,
        proven_status: status_text(py, member.proven_status),
        tags: tags,
        hidden: member.hidden,
    };
    with_slots(MEMBER.import(py, module_name!("events"), "Member")?, slots)
}

pub(crate) fn members<'py>(py: Python<'py>, members: &[Member]) -> PyResult<Vec<Bound<'py, PyAny>>> {
    members.iter().map(|item| member(py, item)).collect()
}

pub(crate) fn reachability<'py>(py: Python<'py>, reachability: &Reachability) -> PyResult<Bound<'py, PyAny>> {
    let ids = |ids: &[NodeId]| id_tuple(py, ids);
    let seeds = match reachability.seeds {
        JoinProgress::None => "none",
        JoinProgress::Asking => "asking",
        JoinProgress::Silent => "silent",
        JoinProgress::Joined => "joined",
    };
    let fields = (
        reachability.members,
        ids(&reachability.suspected)?,
        ids(&reachability.unreachable)?,
        ids(&reachability.dead)?,
        reachability.partition_suspected,
        seeds,
    );
    new_object(py, "Reachability", fields)
}
