//! A TURN client, and the property that the relay is closed, for the fuzz target `turn` and for the tests of `palaver-turn`.

use std::mem;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use base64ct::{Base64, Encoding};
use hmac_stun::{Hmac, Mac};
use palaver_turn::{Client, Destination, Now, Path, Server, stream_message_size};
use turn_types::attribute::{ChannelNumber, Data, Lifetime, RequestedTransport, XorPeerAddress, XorRelayedAddress};
use turn_types::message::{ALLOCATE, CHANNEL_BIND, CREATE_PERMISSION, REFRESH, SEND};
use turn_types::stun::attribute::{AttributeType, AttributeWrite, ErrorCode, Nonce, RawAttribute, Realm, Username};
use turn_types::stun::message::{
    IntegrityAlgorithm, IntegrityKey, LongTermKeyCredentials, Message, MessageClass, MessageType, MessageWriteVec,
    Method, TransactionId,
};
use turn_types::stun::prelude::{MessageWrite, MessageWriteExt};

const SECRET: &[u8] = b"secret";
pub(crate) const START: Now = Now { monotonic: 0.0, unix: 1_800_000_000 };
/// Unix time at which the credentials of guests expire.
pub(crate) const EXPIRY: u64 = START.unix + 86_400;
pub(crate) const ANNOUNCED: SocketAddr = address([203, 0, 113, 7], 7883);
const INTERNAL: SocketAddr = address([10, 0, 0, 7], 7883);
pub(crate) const SERVERS: [(&str, SocketAddr); 2] =
    [("a", address([10, 0, 0, 1], 3478)), ("b", address([10, 0, 0, 2], 3478))];
pub(crate) const TRANSACTION: u128 = 7;

pub(crate) const fn address([a, b, c, d]: [u8; 4], port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(a, b, c, d)), port)
}

/// Return a server that knows the key, the engine and both `SERVERS`.
pub(crate) fn start_server(id: &str) -> Server {
    let mut server = Server::new(id, [id.as_bytes()[0]; 32]);
    server.set_keys([("key".to_owned(), SECRET.to_vec())], "key");
    server.set_engines([(ANNOUNCED, INTERNAL)]);
    server.set_servers(SERVERS.map(|(id, address)| (id.to_owned(), address)));
    server
}

/// Remove and return the packets that a server wants to send.
pub(crate) fn take_packets(server: &mut Server) -> Vec<(Destination, Vec<u8>)> {
    let outbox = mem::take(&mut server.outbox);
    outbox.packets.into_iter().map(|(destination, range)| (destination, outbox.bytes[range].to_vec())).collect()
}

pub(crate) fn build(
    class: MessageClass,
    method: Method,
    id: u128,
    attributes: &[&dyn AttributeWrite],
) -> MessageWriteVec {
    let mut message =
        Message::builder(MessageType::from_class_method(class, method), id.into(), MessageWriteVec::new());
    attributes.iter().for_each(|attribute| message.push_attribute_unchecked(*attribute));
    message
}

fn peer_attribute(peer: SocketAddr) -> XorPeerAddress {
    XorPeerAddress::new(peer, TransactionId::from(TRANSACTION))
}

pub(crate) fn send_indication(peer: SocketAddr, payload: &[u8]) -> Vec<u8> {
    build(MessageClass::Indication, SEND, TRANSACTION, &[&peer_attribute(peer), &Data::new(payload)]).finish()
}

pub(crate) fn channel_data(channel: u16, payload: &[u8]) -> Vec<u8> {
    [&channel.to_be_bytes()[..], &(payload.len() as u16).to_be_bytes(), payload].concat()
}

/// Success response, or the error code.
pub(crate) type Response = Result<Vec<u8>, u16>;

/// TURN client.
#[derive(Clone)]
pub(crate) struct Guest {
    pub(crate) client: Client,
    pub(crate) name: String,
    pub(crate) key: IntegrityKey,
    pub(crate) nonce: String,
    pub(crate) transaction: u128,
}

impl Guest {
    /// Create a guest with the user name `name`, at the address 198.51.100.`host`. An odd port means a stream.
    pub(crate) fn new(name: &str, host: u8, port: u16) -> Self {
        let path = match port % 2 {
            0 => Path::Udp { socket: 0, local: ANNOUNCED.ip() },
            _ => Path::Stream { id: port.into(), is_proxy: false },
        };
        let signature = Hmac::<sha1::Sha1>::new_from_slice(SECRET).expect("any key fits").chain_update(name).finalize();
        let password = Base64::encode_string(&signature.into_bytes());
        let key =
            LongTermKeyCredentials::new(name.into(), password, "palaver".into()).make_key(IntegrityAlgorithm::Sha1);
        let client = Client { path, address: address([198, 51, 100, host], port) };
        Self { client, name: name.into(), key, nonce: String::new(), transaction: TRANSACTION }
    }

    /// Send a signed request once, and remember a new nonce.
    pub(crate) fn ask_once(
        &mut self,
        server: &mut Server,
        now: Now,
        method: Method,
        attributes: &[&dyn AttributeWrite],
    ) -> Response {
        let mut request = build(MessageClass::Request, method, self.transaction, attributes);
        request.push_attribute_unchecked(&Username::new(&self.name).expect("the name is short"));
        request.push_attribute_unchecked(&Realm::new("palaver").expect("the realm is short"));
        request.push_attribute_unchecked(&Nonce::new(&self.nonce).expect("the nonce is short"));
        let _ = request.add_message_integrity_with_key(&self.key, IntegrityAlgorithm::Sha1); // `attributes` may have one
        server.receive(&self.client, &request, now);
        let mut packets = take_packets(server);
        let (destination, bytes) = packets.pop().ok_or(0_u16)?;
        assert!(packets.is_empty() && destination == Destination::Client(self.client));
        let response = Message::from_bytes(&bytes).expect("a response is valid");
        if let Ok(nonce) = response.attribute::<Nonce>() {
            self.nonce = nonce.nonce().into();
        }
        if let Ok(error) = response.attribute::<ErrorCode>() {
            return Err(error.code());
        }
        assert!(method.value() == 1 || response.validate_integrity_with_key(&self.key).is_ok());
        Ok(bytes)
    }

    /// Send a signed request, and repeat it once if the nonce is stale.
    pub(crate) fn ask(
        &mut self,
        server: &mut Server,
        now: Now,
        method: Method,
        attributes: &[&dyn AttributeWrite],
    ) -> Response {
        match self.ask_once(server, now, method, attributes) {
            Err(ErrorCode::STALE_NONCE) => self.ask_once(server, now, method, attributes),
            response => response,
        }
    }

    /// Return the relayed address of a new allocation, or the error code.
    pub(crate) fn allocate(&mut self, server: &mut Server, now: Now) -> Result<SocketAddr, u16> {
        self.ask(server, now, ALLOCATE, &[&RequestedTransport::new(RequestedTransport::UDP)])
            .map(|bytes| relayed_address(&bytes))
    }

    pub(crate) fn permit(&mut self, server: &mut Server, now: Now, peer: SocketAddr) -> Result<(), u16> {
        self.ask(server, now, CREATE_PERMISSION, &[&peer_attribute(peer)]).map(drop)
    }

    pub(crate) fn bind(&mut self, server: &mut Server, now: Now, channel: u16, peer: SocketAddr) -> Result<(), u16> {
        self.ask(server, now, CHANNEL_BIND, &[&ChannelNumber::new(channel), &peer_attribute(peer)]).map(drop)
    }

    pub(crate) fn refresh(&mut self, server: &mut Server, now: Now, seconds: u32) -> Result<(), u16> {
        self.ask(server, now, REFRESH, &[&Lifetime::new(seconds)]).map(drop)
    }
}

pub(crate) fn relayed_address(response: &[u8]) -> SocketAddr {
    let response = Message::from_bytes(response).expect("a response is valid");
    response.attribute::<XorRelayedAddress>().expect("the allocation has an address").addr(response.transaction_id())
}

const GUESTS: usize = 8;
const ROOMS: [&str; 2] = ["red", "blue"];

fn server_of(guest: usize) -> usize {
    guest / 2 % 2
}

fn room_of(guest: usize) -> &'static str {
    ROOMS[guest / 4]
}

/// Two servers with guests in two rooms.
struct Cluster {
    servers: [Server; 2],
    guests: [Guest; GUESTS],
    /// Addresses that guests send to: the latest relayed address of each guest, the engine's, and forbidden ones.
    peers: Vec<SocketAddr>,
    now: Now,
    /// Number of packets that have reached a guest or the engine.
    delivered: usize,
}

impl Cluster {
    /// Create a cluster in which every guest has an allocation, and permissions for all peers.
    fn new() -> Self {
        let mut servers = SERVERS.map(|(id, _)| start_server(id));
        let mut guests: [Guest; GUESTS] = std::array::from_fn(|index| {
            Guest::new(&format!("{EXPIRY}:key:{}:{index}", room_of(index)), 1, 5000 + index as u16)
        });
        let allocate = |(index, guest): (usize, &mut Guest)| guest.allocate(&mut servers[server_of(index)], START);
        let mut peers =
            guests.iter_mut().enumerate().map(allocate).collect::<Result<Vec<_>, _>>().expect("all allocate");
        peers.extend([ANNOUNCED, INTERNAL, SERVERS[1].1, address([127, 0, 0, 1], 7881), address([203, 0, 113, 7], 22)]);
        let permissions: Vec<_> = peers.iter().map(|&peer| peer_attribute(peer)).collect();
        let permissions: Vec<_> = permissions.iter().map(|permission| permission as &dyn AttributeWrite).collect();
        for (index, guest) in guests.iter_mut().enumerate() {
            guest.ask(&mut servers[server_of(index)], START, CREATE_PERMISSION, &permissions).expect("all are granted");
        }
        Self { servers, guests, peers, now: START, delivered: 0 }
    }

    fn step(&mut self, action: u8, sender: usize, choice: u8, bytes: &[u8]) {
        let (server, guest, now) = (&mut self.servers[server_of(sender)], &mut self.guests[sender], self.now);
        let (peer, channel) = (self.peers[usize::from(choice) % self.peers.len()], 0x4000 + u16::from(choice % 4));
        match action % 16 {
            0 | 1 => server.receive(&guest.client, &send_indication(peer, bytes), now),
            2 | 3 => server.receive(&guest.client, &channel_data(channel, bytes), now),
            4 | 5 => drop(guest.bind(server, now, channel, peer)),
            6 => drop(guest.permit(server, now, peer)),
            7 => self.peers[sender] = guest.allocate(server, now).unwrap_or(self.peers[sender]),
            8 => drop(guest.refresh(server, now, choice.into())),
            9 => {
                let attributes = split_attributes(bytes);
                let attributes: Vec<_> = attributes.iter().map(|attribute| attribute as &dyn AttributeWrite).collect();
                drop(guest.ask(server, now, Method::new(u16::from(choice % 12)), &attributes));
            }
            10 => {
                let attributes = split_attributes(bytes);
                let attributes: Vec<_> = attributes.iter().map(|attribute| attribute as &dyn AttributeWrite).collect();
                let message = build(MessageClass::Indication, SEND, TRANSACTION, &attributes);
                server.receive(&guest.client, &message, now);
            }
            11 => {
                let seconds = u64::from(choice) * 4;
                self.now = Now { monotonic: now.monotonic + seconds as f64, unix: now.unix + seconds };
                server.expire(self.now);
            }
            12 => server.revoke(room_of(sender), Some(&sender.to_string()), EXPIRY),
            13 => server.receive_from_server(bytes),
            _ => server.receive(&guest.client, bytes, now),
        }
        self.route(server_of(sender), sender);
    }

    /// Deliver a server's output, which an action of `sender` has caused, and check all its receivers.
    fn route(&mut self, server: usize, sender: usize) {
        for (destination, bytes) in take_packets(&mut self.servers[server]) {
            match destination {
                Destination::Client(client) => {
                    let receiver = self.guests.iter().position(|guest| guest.client == client).expect("it is a guest");
                    assert_eq!((room_of(receiver), server_of(receiver)), (room_of(sender), server));
                    if let (Path::Stream { .. }, Some(&start)) = (client.path, bytes.first_chunk()) {
                        assert_eq!(stream_message_size(start), Some(bytes.len()));
                    }
                    self.delivered += 1;
                }
                Destination::Engine { allocation, announced, internal } => {
                    assert_eq!((announced, internal), (ANNOUNCED, INTERNAL));
                    self.servers[server].receive_from_engine(allocation, announced, &bytes);
                    let own = Destination::Client(self.guests[sender].client);
                    assert!(take_packets(&mut self.servers[server]).iter().all(|(receiver, _)| *receiver == own));
                    self.delivered += 1;
                }
                Destination::Server(address) => {
                    assert_eq!((server, address), (server_of(sender), SERVERS[1 - server].1));
                    self.servers[1 - server].receive_from_server(&bytes);
                    self.route(1 - server, sender);
                }
            }
        }
    }
}

/// Return attributes with any content, each from a type, a length and a value.
fn split_attributes(mut bytes: &[u8]) -> Vec<RawAttribute<'_>> {
    let mut attributes = Vec::new();
    while let [kind, length, rest @ ..] = bytes {
        let value;
        (value, bytes) = rest.split_at(rest.len().min(usize::from(*length)));
        let kind = u16::from(kind & 0x80) << 8 | u16::from(kind & 0x3F);
        if ![0x0006, 0x0008, 0x001C, 0x8028].contains(&kind) {
            attributes.push(RawAttribute::new(AttributeType::new(kind), value)); // the others come from `ask_once`
        }
    }
    attributes
}

/// Run the actions in `input`, and check that no packet leaves for anything but the engine or an allocation of the sender's room.
/// Return the number of packets that have arrived.
pub(crate) fn check(mut input: &[u8]) -> usize {
    let mut cluster = Cluster::new();
    while let [action, sender, choice, length, rest @ ..] = input {
        let is_parsed = matches!(action % 16, 9 | 10 | 13..);
        let length = if is_parsed { *length } else { length % 8 }; // the content of a payload hardly matters
        let bytes;
        (bytes, input) = rest.split_at(rest.len().min(length.into()));
        cluster.step(*action, usize::from(*sender) % GUESTS, *choice, bytes);
    }
    cluster.delivered
}
