//! Answers to the requests of clients: Binding, Allocate, Refresh, CreatePermission and ChannelBind.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use turn_types::AddressFamily;
use turn_types::attribute::{
    ChannelNumber, EvenPort, Lifetime, RequestedAddressFamily, RequestedTransport, ReservationToken, XorPeerAddress,
    XorRelayedAddress,
};
use turn_types::message::{ALLOCATE, CHANNEL_BIND, CREATE_PERMISSION, REFRESH};
use turn_types::stun::attribute::{
    AttributeFromRaw, AttributeStaticType, AttributeType, ErrorCode, Fingerprint, MessageIntegrity, Nonce, Realm,
    UnknownAttributes, Username, XorMappedAddress,
};
use turn_types::stun::message::{BINDING, IntegrityAlgorithm, Message, MessageWriteVec};
use turn_types::stun::prelude::{Attribute, MessageWrite, MessageWriteExt};

use crate::addresses::{Client, RelayedAddress};
use crate::allocation::{Allocation, Anonymous, PeerError};
use crate::allocations::PortRequest;
use crate::credentials::{REALM, User};
use crate::outbox::{Destination, Event};
use crate::server::{Now, Server};
use crate::stats::{DropReason, Refusal};

/// Default and maximum lifetime of an allocation, in seconds (RFC 8656 § 7.2).
const LIFETIME_SECONDS: RangeInclusive<u32> = 600..=3600;
/// Channel numbers of RFC 5766, which clients still use. RFC 8656 allows only the first quarter.
const CHANNELS: RangeInclusive<u16> = 0x4000..=0x7FFF;
/// Port of the mapped address that replaces a loopback address.
const DISCARD_PORT: u16 = 9;
/// Attributes that a request may have, besides those that a receiver is free to ignore.
const KNOWN_ATTRIBUTES: [AttributeType; 11] = [
    Username::TYPE,
    Realm::TYPE,
    Nonce::TYPE,
    MessageIntegrity::TYPE,
    Lifetime::TYPE,
    RequestedTransport::TYPE,
    RequestedAddressFamily::TYPE,
    EvenPort::TYPE,
    ReservationToken::TYPE,
    XorPeerAddress::TYPE,
    ChannelNumber::TYPE,
];

/// Error response: its code, and the reason to count, if the error is not part of normal operation.
struct Failure(u16, Option<Refusal>);

const BAD_REQUEST: Failure = Failure(ErrorCode::BAD_REQUEST, Some(Refusal::BadRequest));
/// Error for a client that has an allocation where it should have none, or the reverse.
const MISMATCH: Failure = Failure(ErrorCode::ALLOCATION_MISMATCH, None);

impl From<Refusal> for Failure {
    fn from(reason: Refusal) -> Self {
        let code = match reason {
            Refusal::Credentials | Refusal::Expired => ErrorCode::UNAUTHORIZED,
            Refusal::Revoked => ErrorCode::FORBIDDEN,
            Refusal::ParticipantLimit
            | Refusal::AddressLimit
            | Refusal::AnonymousBytes
            | Refusal::AnonymousAllocations => ErrorCode::ALLOCATION_QUOTA_REACHED,
            Refusal::BadRequest => ErrorCode::BAD_REQUEST,
            _ => ErrorCode::INSUFFICIENT_CAPACITY,
        };
        Self(code, Some(reason))
    }
}

impl From<PeerError> for Failure {
    fn from(error: PeerError) -> Self {
        match error {
            PeerError::Conflict => BAD_REQUEST,
            PeerError::Full => Refusal::PeerLimit.into(),
        }
    }
}

/// Success response without its integrity and fingerprint, or the error.
type Answer = Result<MessageWriteVec, Failure>;

impl Server {
    /// Answer a request, unless its source has had too many unauthenticated replies.
    pub(crate) fn answer(&mut self, client: &Client, request: &Message<'_>, now: Now) -> Result<(), DropReason> {
        let (answer, user) = if request.has_method(BINDING) {
            self.admit_reply(client, true, now)?;
            (self.answer_binding(client, request), None)
        } else {
            match self.authenticate(client, request) {
                Ok(user) => (self.answer_authenticated(client, request, &user, now), Some(user)),
                Err(failure) => {
                    self.admit_reply(client, false, now)?;
                    (Err(failure), None)
                }
            }
        };
        let mut response = answer.unwrap_or_else(|failure| self.refuse(client, request, failure, now));
        if let Some(user) = user {
            response.add_message_integrity_with_key(&user.key, IntegrityAlgorithm::Sha1).expect("it is not signed yet");
        }
        if request.has_attribute(Fingerprint::TYPE) {
            response.add_fingerprint().expect("it has no fingerprint yet");
        }
        self.outbox.push(Destination::Client(*client), |output| output.extend_from_slice(&response));
        Ok(())
    }

    fn answer_binding(&mut self, client: &Client, request: &Message<'_>) -> Answer {
        check_attributes(request)?;
        self.stats.bindings += 1;
        let mut response = success(request);
        response.push_attribute_unchecked(&XorMappedAddress::new(client.mapped_address(), request.transaction_id()));
        Ok(response)
    }

    /// Return the user who has signed a request. The user of an allocation stays valid when its key is removed.
    fn authenticate(&mut self, client: &Client, request: &Message<'_>) -> Result<User, Failure> {
        if !request.has_attribute(MessageIntegrity::TYPE) {
            return Err(Failure(ErrorCode::UNAUTHORIZED, None));
        }
        let name = request.attribute::<Username>().map_err(|_| BAD_REQUEST)?;
        let user = match self.allocations.of_client(client) {
            Some(allocation) if allocation.user.name == name.username() => Some(allocation.user.clone()),
            _ => self.keys.derive_user(name.username()),
        };
        user.filter(|user| request.validate_integrity_with_key(&user.key).is_ok()).ok_or(Refusal::Credentials.into())
    }

    fn answer_authenticated(&mut self, client: &Client, request: &Message<'_>, user: &User, now: Now) -> Answer {
        let nonce = request.attribute::<Nonce>().map_err(|_| BAD_REQUEST)?;
        if !self.nonces.is_valid(nonce.nonce(), client, now.monotonic) {
            return Err(Failure(ErrorCode::STALE_NONCE, None));
        }
        check_attributes(request)?;
        if request.has_method(ALLOCATE) {
            return self.allocate(client, request, user, now);
        }
        let allocation = self.allocations.of_client(client).ok_or(MISMATCH)?;
        if allocation.user.name != user.name {
            return Err(Failure(ErrorCode::WRONG_CREDENTIALS, Some(Refusal::Credentials)));
        }
        let mut response = success(request);
        match request.method() {
            // A dropped packet has no response, so these requests tell the client. It keeps its allocation for the next period.
            CREATE_PERMISSION | CHANNEL_BIND
                if allocation.anonymous.as_ref().is_some_and(|client| self.quotas.is_exhausted(client.quota)) =>
            {
                return Err(Refusal::AnonymousBytes.into());
            }
            REFRESH => {
                let seconds = match optional::<Lifetime>(request)? {
                    Some(lifetime) if lifetime.seconds() == 0 => 0,
                    lifetime => grant_lifetime(lifetime),
                };
                allocation.expiry = now.monotonic + f64::from(seconds);
                response.push_attribute_unchecked(&Lifetime::new(seconds));
                if seconds == 0 {
                    self.end_allocation(client);
                }
            }
            // Unreachable peers are granted, too: some clients give up all their peers after one refusal.
            CREATE_PERMISSION => {
                for peer in peers(request)? {
                    allocation.permit(peer.ip(), now.monotonic)?;
                }
            }
            CHANNEL_BIND => {
                let number = optional::<ChannelNumber>(request)?.map(|number| number.channel());
                let number = number.filter(|number| CHANNELS.contains(number)).ok_or(BAD_REQUEST)?;
                allocation.bind(number, peers(request)?[0], now.monotonic)?;
            }
            _ => return Err(BAD_REQUEST),
        }
        Ok(response)
    }

    fn allocate(&mut self, client: &Client, request: &Message<'_>, user: &User, now: Now) -> Answer {
        let seconds = grant_lifetime(optional(request)?);
        let reserves = optional::<EvenPort>(request)?.map(|even| even.requested());
        let number = self.number;
        let allocation = match self.allocations.of_client(client) {
            Some(known) if known.transaction == request.transaction_id() && known.user.name == user.name => known,
            Some(_) => return Err(MISMATCH),
            None => self.create_allocation(client, request, user, reserves.is_some(), now)?,
        };
        allocation.expiry = now.monotonic + f64::from(seconds);
        let port = allocation.id.port;
        let relayed = RelayedAddress { server: number, port }.to_socket_address(allocation.is_ipv6);
        let mut mapped = client.mapped_address();
        if mapped.ip().is_loopback() || mapped.ip().is_unspecified() || mapped.port() == 0 {
            // Firefox gives up an allocation with such a mapped address, which a client has behind a proxy on the server's host.
            mapped = SocketAddr::new(relayed.ip(), DISCARD_PORT);
        }
        let mut response = success(request);
        response.push_attribute_unchecked(&XorRelayedAddress::new(relayed, request.transaction_id()));
        response.push_attribute_unchecked(&XorMappedAddress::new(mapped, request.transaction_id()));
        response.push_attribute_unchecked(&Lifetime::new(seconds));
        if reserves == Some(true) {
            response.push_attribute_unchecked(&ReservationToken::new(u64::from(port) + 1));
        }
        Ok(response)
    }

    fn create_allocation(
        &mut self,
        client: &Client,
        request: &Message<'_>,
        user: &User,
        wants_even_port: bool,
        now: Now,
    ) -> Result<&mut Allocation, Failure> {
        if optional::<RequestedTransport>(request)?.ok_or(BAD_REQUEST)?.protocol() != RequestedTransport::UDP {
            return Err(Failure(ErrorCode::UNSUPPORTED_TRANSPORT_PROTOCOL, Some(Refusal::BadRequest)));
        } else if user.expiry < now.unix {
            return Err(Refusal::Expired.into());
        } else if self.revocations.covers(user) {
            return Err(Refusal::Revoked.into());
        } else if !self.is_accepting {
            return Err(Refusal::Draining.into());
        }
        let port = match (optional::<ReservationToken>(request)?, wants_even_port) {
            (Some(_), true) => return Err(BAD_REQUEST),
            (Some(token), false) => PortRequest::Reserved(token.token().try_into().map_err(|_| BAD_REQUEST)?),
            (None, true) => PortRequest::Even,
            (None, false) => PortRequest::Any,
        };
        // Browsers ask for no family, and pair a relayed address only with candidates of its own family.
        let is_ipv6 = match optional::<RequestedAddressFamily>(request)? {
            Some(requested) => requested.family() == AddressFamily::IPV6,
            None => !self.engines.is_empty() && self.engines.keys().all(SocketAddr::is_ipv6),
        };
        let quota = user.anonymous_address.map(|issued_to| self.admit_anonymous(client, issued_to)).transpose()?;
        let allocation = self.allocations.insert(*client, user.clone(), port, is_ipv6, request.transaction_id())?;
        if let Some(quota) = quota {
            self.quotas.add_allocation(quota, now.monotonic);
            allocation.anonymous = Some(Box::new(Anonymous { quota, peers: Vec::new() }));
        }
        self.stats.allocations[usize::from(client.is_stream())] += 1;
        self.stats.allocated[usize::from(client.is_stream())] += 1;
        self.outbox.events.push(Event::Allocated(*client));
        Ok(allocation)
    }

    /// Check the limits for a new allocation of an anonymous client, and return its key in `Quotas`.
    ///
    /// The source address counts, so that credentials from many addresses gain nothing. Behind a proxy, only `issued_to` is known.
    fn admit_anonymous(&self, client: &Client, issued_to: IpAddr) -> Result<IpAddr, Refusal> {
        let key = self.quotas.key_of(client.host().map_or(issued_to, |_| client.address.ip()));
        self.quotas.admit(key)?;
        if self.quotas.allocations >= self.limits().total.div_ceil(2) {
            return Err(Refusal::AnonymousShare);
        }
        Ok(key)
    }

    /// Count a failure, and return its error response.
    fn refuse(&mut self, client: &Client, request: &Message<'_>, failure: Failure, now: Now) -> MessageWriteVec {
        let Failure(code, reason) = failure;
        // The usual challenge has no text, because a forged source address would get it.
        let text = reason.map_or("", Refusal::phrase);
        if let Some(reason) = reason {
            self.stats.count_refusal(reason);
        }
        let mut response = Message::builder_error(request, MessageWriteVec::new());
        response.push_attribute_unchecked(&ErrorCode::new(code, text).expect("the code is valid"));
        if code == ErrorCode::UNKNOWN_ATTRIBUTE {
            response.push_attribute_unchecked(&UnknownAttributes::new(&unknown_attributes(request)));
        } else if code == ErrorCode::UNAUTHORIZED || code == ErrorCode::STALE_NONCE {
            let nonce = self.nonces.issue(client, now.monotonic);
            response.push_attribute_unchecked(&Realm::new(REALM).expect("the realm is short"));
            response.push_attribute_unchecked(&Nonce::new(&nonce).expect("the nonce is short"));
        }
        response
    }
}

fn success(request: &Message<'_>) -> MessageWriteVec {
    Message::builder_success(request, MessageWriteVec::new())
}

fn grant_lifetime(requested: Option<Lifetime>) -> u32 {
    requested.map_or(0, |lifetime| lifetime.seconds()).clamp(*LIFETIME_SECONDS.start(), *LIFETIME_SECONDS.end())
}

/// Return an attribute if the request has it. Fail if it is malformed.
fn optional<'a, A: AttributeFromRaw<'a> + AttributeStaticType>(request: &'a Message<'_>) -> Result<Option<A>, Failure> {
    request.raw_attribute(A::TYPE).map(A::from_raw).transpose().map_err(|_| BAD_REQUEST)
}

/// Return the peer addresses in a request, of which there is at least one.
fn peers(request: &Message<'_>) -> Result<Vec<SocketAddr>, Failure> {
    let attributes = request.iter_attributes().filter(|(_, attribute)| attribute.get_type() == XorPeerAddress::TYPE);
    let peers = attributes.map(|(_, raw)| Some(XorPeerAddress::from_raw(raw).ok()?.addr(request.transaction_id())));
    peers.collect::<Option<Vec<_>>>().filter(|peers| !peers.is_empty()).ok_or(BAD_REQUEST)
}

fn unknown_attributes(request: &Message<'_>) -> Vec<AttributeType> {
    let types = request.iter_attributes().map(|(_, attribute)| attribute.get_type());
    types.filter(|kind| kind.comprehension_required() && !KNOWN_ATTRIBUTES.contains(kind)).collect()
}

fn check_attributes(request: &Message<'_>) -> Result<(), Failure> {
    let failure = Failure(ErrorCode::UNKNOWN_ATTRIBUTE, Some(Refusal::BadRequest));
    if unknown_attributes(request).is_empty() { Ok(()) } else { Err(failure) }
}
