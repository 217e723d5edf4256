//! Lookup and creation of the peer-to-peer connections through which the fast path relays SDP and candidates.
//!
//! This module reads the attributes of a room and of its participants when it needs them, so no change of rights has to reach the core. None of
//! these attributes runs Python code. `palaver/rooms/peer_to_peer.py` has the slow path.

use palaver_signaling::{GlareRole, negotiation_key};
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString, PyTuple};
use pyo3::{PyTraverseError, intern};

use crate::signaling::log_tail::EventLogTail;
use crate::signaling::offer_answer::OfferAnswer;
use crate::signaling::room_event_listener::RoomEventListener;

/// Conditions under which the fast path opens a connection.
pub(crate) struct OpeningRules {
    /// Class of the connections, whose constructor takes no arguments.
    pub(crate) kind: Py<PyAny>,
    /// Value of `media_rights` that both participants must have.
    pub(crate) rights: Py<PyAny>,
    /// Maximum number of connections that one participant has opened.
    pub(crate) limit: usize,
}

/// Cached data for relaying a client's SDP and candidates to one other peer: their offer/answer state, and that peer's event listener.
pub(crate) struct PeerRoute {
    transport: String,
    /// Key under which the room's replica stores the offer/answer state of the two peers.
    pub(crate) key: String,
    pub(crate) receiver_id: Py<PyString>,
    pub(crate) by: GlareRole,
    pub(crate) negotiation: Py<OfferAnswer>,
    pub(crate) receiver: Py<RoomEventListener>,
}

/// Sender, transport id and receiver of a relayed message.
#[derive(Clone, Copy)]
pub(crate) struct RouteName<'a> {
    pub(crate) from: &'a str,
    pub(crate) transport: &'a str,
    pub(crate) to: &'a str,
}

/// Cache of the peers to which a client relays SDP and candidates.
pub(crate) struct PeerRoutes {
    /// Function that replaces the lookup in the sender's room.
    find: Option<Py<PyAny>>,
    cached: Vec<PeerRoute>,
}

/// Result of the search for a route.
pub(crate) enum Lookup<'py> {
    /// Index of the route of an existing connection.
    Connected(usize),
    /// Participants who have no such connection yet.
    Unconnected(PeerPair<'py>),
    /// The receiver is unknown.
    Missing,
}

impl PeerRoutes {
    pub(crate) const fn new(find: Option<Py<PyAny>>) -> Self {
        Self { find, cached: Vec::new() }
    }

    /// Return the route at an index that the latest `look_up` or `add` has returned.
    pub(crate) fn at(&self, index: usize) -> &PeerRoute {
        &self.cached[index]
    }

    /// Search the cache, and then the room of the session `sender`.
    pub(crate) fn look_up<'py>(&mut self, sender: &Bound<'py, PyAny>, name: RouteName<'_>) -> PyResult<Lookup<'py>> {
        let py = sender.py();
        let is_match = |route: &PeerRoute| {
            route.receiver_id.bind(py) == name.to
                && route.transport == name.transport
                && !route.negotiation.borrow(py).is_over
        };
        if let Some(index) = self.cached.iter().position(is_match) {
            return Ok(Lookup::Connected(index));
        }
        if let Some(find) = &self.find {
            let found: Option<(Bound<'_, OfferAnswer>, Bound<'_, RoomEventListener>)> =
                find.bind(py).call1((name.transport, name.to))?.extract()?;
            let Some((connection, receiver)) = found else { return Ok(Lookup::Missing) };
            return Ok(Lookup::Connected(self.add(name, connection, receiver, PyString::new(py, name.to))));
        }
        let Some(pair) = PeerPair::find(sender, name)? else { return Ok(Lookup::Missing) };
        Ok(match pair.connections.get_item(&pair.key)? {
            Some(connection) => {
                Lookup::Connected(self.add(name, connection.cast_into()?, pair.receiver, pair.receiver_id))
            }
            None => Lookup::Unconnected(pair),
        })
    }

    /// Open and replicate the connection of a pair that `may_connect`, and return the index of its route.
    pub(crate) fn connect(
        &mut self,
        pair: PeerPair<'_>,
        name: RouteName<'_>,
        rules: &OpeningRules,
        log: &Bound<'_, EventLogTail>,
    ) -> PyResult<usize> {
        let (py, connection) = (log.py(), pair.connect(rules)?);
        if let Ok(news) = pair.connections.getattr(intern!(py, "changed"))?.cast_into::<PyList>() {
            let key = [name.transport, name.from.min(name.to), name.from.max(name.to)];
            // The list may have the end of an earlier connection with this key, which must reach the replica first.
            if !(news.is_empty() && log.borrow().replicate_connection(py, key, name.from)) {
                news.append(&connection)?;
                log.borrow_mut().stir(py)?;
            }
            connection.borrow_mut().news = Some(news.unbind());
        }
        Ok(self.add(name, connection, pair.receiver, pair.receiver_id))
    }

    fn add(
        &mut self,
        name: RouteName<'_>,
        connection: Bound<'_, OfferAnswer>,
        receiver: Bound<'_, RoomEventListener>,
        receiver_id: Bound<'_, PyString>,
    ) -> usize {
        let (by, key) = negotiation_key(name.transport, name.from, name.to);
        self.cached.retain(|route| !route.negotiation.borrow(connection.py()).is_over);
        self.cached.push(PeerRoute {
            transport: name.transport.to_owned(),
            key,
            receiver_id: receiver_id.unbind(),
            by,
            negotiation: connection.unbind(),
            receiver: receiver.unbind(),
        });
        self.cached.len() - 1
    }

    pub(crate) fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.find)?;
        self.cached.iter().try_for_each(|route| {
            visit.call(&route.negotiation)?;
            visit.call(&route.receiver)
        })
    }

    pub(crate) fn clear(&mut self) {
        self.cached.clear();
    }
}

/// Two different participants of a room, with the key that their connection has or would get.
pub(crate) struct PeerPair<'py> {
    room: Bound<'py, PyAny>,
    connections: Bound<'py, PyDict>,
    key: Bound<'py, PyTuple>,
    /// Sender and receiver.
    participants: [Bound<'py, PyAny>; 2],
    receiver_id: Bound<'py, PyString>,
    pub(crate) receiver: Bound<'py, RoomEventListener>,
}

impl<'py> PeerPair<'py> {
    fn find(sender: &Bound<'py, PyAny>, name: RouteName<'_>) -> PyResult<Option<Self>> {
        let py = sender.py();
        let room = sender.getattr(intern!(py, "room"))?;
        if room.is_none() || name.from == name.to {
            return Ok(None);
        }
        let participants = room.getattr(intern!(py, "participants"))?.cast_into::<PyDict>()?;
        let Some(other) = participants.get_item(name.to)? else { return Ok(None) };
        let one = sender.getattr(intern!(py, "participant"))?;
        let (from, to) = (one.getattr(intern!(py, "peer"))?, other.getattr(intern!(py, "peer"))?);
        let (smaller, larger) = if name.from < name.to { (&from, &to) } else { (&to, &from) };
        Ok(Some(Self {
            connections: room.getattr(intern!(py, "negotiation"))?.getattr(intern!(py, "connections"))?.cast_into()?,
            key: (name.transport, smaller, larger).into_pyobject(py)?,
            receiver_id: to.cast_into()?,
            receiver: other.getattr(intern!(py, "session"))?.cast_into()?,
            participants: [one, other],
            room,
        }))
    }

    /// Return whether the slow path would open the connection without listing a participant, and pass its SDP on unchanged.
    pub(crate) fn may_connect(&self, rules: &OpeningRules) -> PyResult<bool> {
        let py = self.room.py();
        let mutes = self.room.getattr(intern!(py, "mutes"))?;
        let muted = mutes.getattr(intern!(py, "single"))?;
        for participant in &self.participants {
            if !participant.getattr(intern!(py, "media_rights"))?.is(&rules.rights)
                || participant.getattr(intern!(py, "is_unlisted"))?.is_truthy()?
                || participant.getattr(intern!(py, "is_listed_for_chat"))?.is_truthy()?
                || muted.contains(participant.getattr(intern!(py, "identity"))?)?
            {
                return Ok(false);
            }
        }
        Ok(self.opened()? < rules.limit && !mutes.getattr(intern!(py, "for_all"))?.is_truthy()?)
    }

    /// Return the number of connections that the sender has opened.
    fn opened(&self) -> PyResult<usize> {
        self.participants[0].getattr(intern!(self.room.py(), "peer_connections_opened"))?.extract()
    }

    /// Create the connection, and register it as `PeerConnections.open` does.
    fn connect(&self, rules: &OpeningRules) -> PyResult<Bound<'py, OfferAnswer>> {
        let (py, opener) = (self.room.py(), &self.participants[0]);
        let connection = rules.kind.bind(py).call0()?;
        connection.setattr(intern!(py, "key"), &self.key)?;
        connection.setattr(intern!(py, "opener"), opener.getattr(intern!(py, "peer"))?)?;
        self.connections.set_item(&self.key, &connection)?;
        for participant in &self.participants {
            participant.getattr(intern!(py, "peer_connections"))?.set_item(&self.key, py.None())?;
        }
        opener.setattr(intern!(py, "peer_connections_opened"), self.opened()? + 1)?;
        Ok(connection.cast_into()?)
    }
}
