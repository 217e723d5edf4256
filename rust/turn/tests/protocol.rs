//! Behaviour of the server as its clients see it, with a moved clock.
#![expect(clippy::unwrap_used, reason = "the helpers of tests may panic, too")]

#[path = "../../lab/fuzz/checks/turn.rs"]
mod checks;
#[path = "../../lab/fuzz/checks/seeded.rs"]
mod seeded;

use std::net::SocketAddr;

use checks::{
    ANNOUNCED, EXPIRY, Guest, SERVERS, START, TRANSACTION, address, build, channel_data, relayed_address,
    send_indication, start_server, take_packets,
};
use palaver_turn::{AnonymousLimits, Destination, DropReason, Limits, Now, Path, Refusal, Server};
use turn_types::AddressFamily;
use turn_types::attribute::{
    Data, DontFragment, EvenPort, RequestedAddressFamily, RequestedTransport, ReservationToken, XorPeerAddress,
};
use turn_types::message::{ALLOCATE, REFRESH};
use turn_types::stun::attribute::{ErrorCode, XorMappedAddress};
use turn_types::stun::message::{BINDING, Message, MessageClass};

const CHANNEL: u16 = 0x4000;

fn after(seconds: u64) -> Now {
    Now { monotonic: seconds as f64, unix: START.unix + seconds }
}

fn guest(room: &str, participant: &str, port: u16) -> Guest {
    Guest::new(&format!("{EXPIRY}:key:{room}:{participant}"), 1, port)
}

fn udp() -> RequestedTransport {
    RequestedTransport::new(RequestedTransport::UDP)
}

/// Return a server and a guest who has a channel to the engine.
fn start_call() -> (Server, Guest) {
    let (mut server, mut ann) = (start_server("a"), guest("room", "ann", 5000));
    ann.allocate(&mut server, START).unwrap();
    ann.bind(&mut server, START, CHANNEL, ANNOUNCED).unwrap();
    (server, ann)
}

/// Return whether a packet reaches the engine, and its reply the guest.
fn echoes(server: &mut Server, guest: &Guest, now: Now) -> bool {
    let message = channel_data(CHANNEL, b"ping");
    server.receive(&guest.client, &message, now);
    let [(Destination::Engine { allocation, announced, .. }, payload)] = &take_packets(server)[..] else {
        return false;
    };
    server.receive_from_engine(*allocation, *announced, payload);
    take_packets(server) == [(Destination::Client(guest.client), message)]
}

fn mapped_address(response: &[u8]) -> SocketAddr {
    let response = Message::from_bytes(response).unwrap();
    response.attribute::<XorMappedAddress>().unwrap().addr(response.transaction_id())
}

#[test]
fn no_packet_leaves_for_anything_but_an_engine_or_an_allocation_of_the_same_room() {
    let delivered: usize = seeded::inputs(100).map(|input| checks::check(&input)).sum();
    assert!(delivered > 300, "only {delivered} packets were relayed");
}

#[test]
fn call_of_two_days_outlives_its_nonces_credentials_and_key() {
    let (mut server, mut ann) = start_call();
    server.set_keys([("new".to_owned(), b"new".to_vec())], "new");
    let mut stale = 0;
    for now in (500..2 * 86_400).step_by(500).map(after) {
        server.expire(now);
        assert!(echoes(&mut server, &ann, now), "the permission is refreshed late, as by aioice");
        stale += usize::from(ann.ask_once(&mut server, now, REFRESH, &[]) == Err(ErrorCode::STALE_NONCE));
        ann.refresh(&mut server, now, 600).unwrap();
        ann.bind(&mut server, now, CHANNEL, ANNOUNCED).unwrap();
    }
    assert_eq!((stale, server.stats.refusals.iter().sum::<u64>()), (43, 0));
}

#[test]
fn allocation_ends_with_its_lifetime_of_ten_to_sixty_minutes() {
    for (requested, granted) in [(1, 600), (1000, 1000), (100_000, 3600)] {
        let (mut server, mut ann) = start_call();
        ann.refresh(&mut server, START, requested).unwrap();
        for (seconds, is_alive) in [(granted - 1, true), (granted, false)] {
            server.expire(after(seconds));
            assert_eq!(echoes(&mut server, &ann, after(seconds)), is_alive);
        }
        assert_eq!(ann.refresh(&mut server, after(granted), 600), Err(ErrorCode::ALLOCATION_MISMATCH));
    }
}

#[test]
fn retransmitted_allocate_gets_the_same_address_and_a_new_one_is_a_mismatch() {
    let (mut server, mut ann) = (start_server("a"), guest("room", "ann", 5000));
    let relayed = ann.allocate(&mut server, START);
    assert_eq!(ann.allocate(&mut server, after(30)), relayed);
    ann.transaction += 1;
    assert_eq!(ann.allocate(&mut server, after(30)), Err(ErrorCode::ALLOCATION_MISMATCH));
    ann.refresh(&mut server, after(30), 0).unwrap();
    assert_ne!(ann.allocate(&mut server, after(30)).unwrap(), relayed.unwrap());
    assert_eq!((server.stats.allocations, server.stats.allocated), ([1, 0], [2, 0]));
}

#[test]
fn wrong_or_expired_credentials_cannot_allocate() {
    let mut server = start_server("a");
    let other_room = Guest { name: guest("other", "ann", 5000).name, ..guest("room", "ann", 5000) };
    let names = [format!("{EXPIRY}:unknown:room:ann"), format!("{EXPIRY}:key:room"), "soon:key:room:ann".to_owned()];
    for mut guest in names.map(|name| Guest::new(&name, 1, 5000)).into_iter().chain([other_room]) {
        assert_eq!(guest.allocate(&mut server, START), Err(ErrorCode::UNAUTHORIZED));
    }
    assert_eq!(guest("room", "ann", 5000).allocate(&mut server, after(86_401)), Err(ErrorCode::UNAUTHORIZED));
    assert_eq!(server.stats.refusals[..2], [4, 1]);
}

#[test]
fn nonce_and_allocation_serve_only_their_own_client() {
    let (mut server, ann) = start_call();
    let mut elsewhere = Guest { nonce: ann.nonce.clone(), ..guest("room", "ann", 5002) };
    assert_eq!(elsewhere.ask_once(&mut server, START, ALLOCATE, &[&udp()]), Err(ErrorCode::STALE_NONCE));
    assert_eq!(guest("room", "bob", 5000).refresh(&mut server, START, 0), Err(ErrorCode::WRONG_CREDENTIALS));
    assert!(echoes(&mut server, &ann, START) && !echoes(&mut server, &elsewhere, START));
}

#[test]
fn revocation_ends_and_refuses_only_the_credentials_that_it_covers() {
    for (participant, remaining) in [(Some("ann"), 3), (None, 2)] {
        let (mut server, mut ann) = start_call();
        let mut returned = Guest::new(&format!("{}:key:room:ann", EXPIRY + 1), 1, 5002);
        for other in [&mut returned, &mut guest("room", "bob", 5004), &mut guest("other", "ann", 5006)] {
            other.allocate(&mut server, START).unwrap();
        }
        server.revoke("room", participant, EXPIRY);
        assert_eq!(server.stats.allocations, [remaining, 0]);
        assert!(!echoes(&mut server, &ann, START));
        server.expire(after(86_400));
        assert_eq!(ann.allocate(&mut server, after(86_400)), Err(ErrorCode::FORBIDDEN));
        assert!(returned.allocate(&mut server, after(86_400)).is_ok());
    }
}

#[test]
fn full_table_of_revocations_forgets_the_one_that_ends_first() {
    let mut server = start_server("a");
    server.revoke("room", Some("ann"), EXPIRY);
    for number in 1..1 << 16 {
        server.revoke(&number.to_string(), None, EXPIRY + 1);
    }
    assert!(guest("room", "ann", 5000).allocate(&mut server, START).is_err());
    server.revoke("last", None, EXPIRY + 1);
    assert!(guest("room", "ann", 5000).allocate(&mut server, START).is_ok());
}

#[test]
fn limits_count_participants_addresses_and_all_allocations_until_they_end() {
    let mut server = start_server("a");
    server.set_limits(Limits { total: 4, per_address: 2, per_participant: 1 });
    let mut proxied = guest("room", "dan", 5007);
    proxied.client.path = Path::Stream { id: 1, is_proxy: true };
    let at = |host, name: &str| Guest::new(&format!("{EXPIRY}:key:room:{name}"), host, 5000);
    let mut cases = [
        (guest("room", "ann", 5000), None),
        (guest("room", "ann", 5002), Some(Refusal::ParticipantLimit)),
        (guest("other", "ann", 5003), None),
        (guest("room", "cy", 5006), Some(Refusal::AddressLimit)),
        (proxied, None),
        (at(2, "eve"), None),
        (at(3, "fay"), Some(Refusal::TotalLimit)),
    ];
    for round in 1..=2 {
        for (guest, refusal) in &mut cases {
            assert_eq!(guest.allocate(&mut server, START).is_ok(), refusal.is_none());
            assert!(refusal.is_none_or(|reason| server.stats.refusals[reason as usize] == round));
        }
        server.close_allocations();
    }
}

#[test]
fn draining_server_keeps_its_calls_and_refuses_new_ones() {
    let (mut server, mut ann) = start_call();
    server.is_accepting = false;
    assert_eq!(guest("room", "bob", 5002).allocate(&mut server, START), Err(ErrorCode::INSUFFICIENT_CAPACITY));
    assert!(ann.refresh(&mut server, START, 600).is_ok() && echoes(&mut server, &ann, START));
}

#[test]
fn permissions_and_channels_are_bounded_and_give_way_when_expired() {
    let (mut server, mut ann) = start_call();
    assert_eq!(ann.bind(&mut server, START, CHANNEL + 1, ANNOUNCED), Err(ErrorCode::BAD_REQUEST));
    assert_eq!(ann.bind(&mut server, START, 0x8000, address([10, 1, 0, 0], 1)), Err(ErrorCode::BAD_REQUEST));
    for number in 1..=255 {
        ann.bind(&mut server, START, CHANNEL + u16::from(number), address([10, 1, 0, number], 1)).unwrap();
    }
    let (other_host, other_port) = (address([10, 2, 0, 0], 1), address([10, 1, 0, 1], 2));
    assert_eq!(ann.permit(&mut server, START, other_host), Err(ErrorCode::INSUFFICIENT_CAPACITY));
    assert_eq!(ann.bind(&mut server, START, 0x7FFF, other_port), Err(ErrorCode::INSUFFICIENT_CAPACITY));
    ann.bind(&mut server, after(500), CHANNEL, ANNOUNCED).unwrap();
    ann.bind(&mut server, after(600), 0x7FFF, other_host).unwrap();
    assert!(echoes(&mut server, &ann, after(600)));
}

#[test]
fn allocation_sends_at_most_100_megabits_a_second() {
    let (mut server, ann) = start_call();
    let packet = channel_data(CHANNEL, &[0; 1250]);
    for now in [after(1), after(2)] {
        (0..10_100).for_each(|_| server.receive(&ann.client, &packet, now));
        assert_eq!(take_packets(&mut server).len(), 10_000);
    }
    assert_eq!(server.stats.drops[DropReason::Bandwidth as usize], 200);
}

#[test]
fn unauthenticated_udp_replies_are_small_and_limited_per_address_without_harm_to_calls() {
    let (mut server, mut ann) = start_call();
    let now = after(10);
    for (method, size) in [(BINDING, 32), (ALLOCATE, 60)] {
        let request = build(MessageClass::Request, method, TRANSACTION, &[]);
        (0..1100).for_each(|port| server.receive(&guest("room", "eve", 2 * port).client, &request, now));
        server.receive(&Guest::new("", 2, 5000).client, &request, now);
        let replies = take_packets(&mut server);
        assert!(replies.len() == 1001 && replies.iter().all(|(_, reply)| reply.len() == size));
        assert!(ann.refresh(&mut server, now, 600).is_ok());
    }
}

#[test]
fn allocate_never_reports_a_loopback_address() {
    let mut server = start_server("a");
    for (source, is_reported) in
        [("127.0.0.1:5000", false), ("[::1]:5000", false), ("[::ffff:198.51.100.1]:5000", true)]
    {
        let mut ann = guest("room", "ann", 5000);
        ann.client.address = source.parse().unwrap();
        let mapped = mapped_address(&ann.ask(&mut server, START, ALLOCATE, &[&udp()]).unwrap());
        assert!(!mapped.ip().is_loopback());
        assert_eq!(mapped == address([198, 51, 100, 1], 5000), is_reported);
    }
}

#[test]
fn relayed_address_is_ipv4_unless_the_client_or_all_engines_need_ipv6() {
    let mut server = start_server("a");
    let mut ann = guest("room", "ann", 5000);
    ann.client.address = "[2001:db8::1]:5000".parse().unwrap();
    assert!(ann.allocate(&mut server, START).unwrap().is_ipv4());
    let family = RequestedAddressFamily::new(AddressFamily::IPV6);
    assert!(
        relayed_address(&guest("room", "bob", 5002).ask(&mut server, START, ALLOCATE, &[&udp(), &family]).unwrap())
            .is_ipv6()
    );
    server.set_engines([("[2001:db8::7]:7883".parse().unwrap(), ANNOUNCED)]);
    assert!(guest("room", "cy", 5004).allocate(&mut server, START).unwrap().is_ipv6());
}

#[test]
fn even_port_reserves_its_successor_for_the_same_participant() {
    let mut server = start_server("a");
    let response =
        guest("room", "ann", 5000).ask(&mut server, START, ALLOCATE, &[&udp(), &EvenPort::new(true)]).unwrap();
    let token = Message::from_bytes(&response).unwrap().attribute::<ReservationToken>().unwrap();
    assert!(guest("room", "bob", 5002).ask(&mut server, START, ALLOCATE, &[&udp(), &token]).is_err());
    guest("room", "bob", 5002).allocate(&mut server, START).unwrap();
    let second = guest("room", "ann", 5004).ask(&mut server, START, ALLOCATE, &[&udp(), &token]).unwrap();
    let port = relayed_address(&response).port();
    assert_eq!((port % 2, relayed_address(&second).port()), (0, port + 1));
}

#[test]
fn unsupported_allocations_get_the_error_of_the_rfc() {
    let (mut server, mut ann) = (start_server("a"), guest("room", "ann", 5000));
    let tcp = RequestedTransport::new(RequestedTransport::TCP);
    assert_eq!(ann.ask(&mut server, START, ALLOCATE, &[]), Err(ErrorCode::BAD_REQUEST));
    assert_eq!(ann.ask(&mut server, START, ALLOCATE, &[&tcp]), Err(ErrorCode::UNSUPPORTED_TRANSPORT_PROTOCOL));
    assert_eq!(
        ann.ask(&mut server, START, ALLOCATE, &[&udp(), &DontFragment::new()]),
        Err(ErrorCode::UNKNOWN_ATTRIBUTE)
    );
}

#[test]
fn late_packet_of_an_engine_reaches_no_later_allocation() {
    let (mut server, mut ann) = start_call();
    server.receive(&ann.client, &channel_data(CHANNEL, b"ping"), START);
    let Destination::Engine { allocation, .. } = take_packets(&mut server)[0].0 else { panic!("not for the engine") };
    server.close_allocations();
    ann.allocate(&mut server, START).unwrap();
    ann.permit(&mut server, START, ANNOUNCED).unwrap();
    server.receive_from_engine(allocation, ANNOUNCED, b"late");
    assert!(take_packets(&mut server).is_empty());
}

#[test]
fn datagram_between_servers_is_delivered_only_unchanged_and_with_a_permission() {
    let (mut a, mut b) = (start_server("a"), start_server("b"));
    let (mut ann, mut bob) = (guest("room", "ann", 5000), guest("room", "bob", 5001));
    let (at_a, at_b) = (ann.allocate(&mut a, START).unwrap(), bob.allocate(&mut b, START).unwrap());
    ann.permit(&mut a, START, at_b).unwrap();
    a.receive(&ann.client, &send_indication(at_b, b"hello"), START);
    let (destination, datagram) = take_packets(&mut a).remove(0);
    assert_eq!(destination, Destination::Server(SERVERS[1].1));
    b.receive_from_server(&datagram);
    assert_eq!(b.stats.drops[DropReason::NoPermission as usize], 1);
    bob.permit(&mut b, START, at_a).unwrap();
    for index in 1..datagram.len() {
        let mut changed = datagram.clone();
        changed[index] ^= 1;
        b.receive_from_server(&changed);
        b.receive_from_server(&datagram[..index]);
    }
    assert_eq!(b.stats.drops[DropReason::BadSignature as usize] as usize, 2 * (datagram.len() - 1));
    b.receive_from_server(&datagram);
    let (_, indication) = take_packets(&mut b).remove(0);
    let indication = Message::from_bytes(&indication).unwrap();
    assert_eq!(indication.attribute::<XorPeerAddress>().unwrap().addr(indication.transaction_id()), at_a);
    assert_eq!(indication.attribute::<Data<'_>>().unwrap().data(), b"hello");

    // A third server passes the datagram on once, and only within its host.
    let mut entry = start_server("c");
    entry.receive_from_server(&datagram);
    assert!(take_packets(&mut entry).is_empty());
    entry.set_servers([("b".to_owned(), address([127, 0, 0, 1], 40_000))]);
    entry.receive_from_server(&datagram);
    let (_, passed) = take_packets(&mut entry).remove(0);
    entry.receive_from_server(&passed);
    b.receive_from_server(&passed);
    assert_eq!((take_packets(&mut entry).len(), take_packets(&mut b).len()), (0, 1));
}

/// Payload that is charged with 1,000 bytes.
const KILOBYTE: [u8; 968] = [0; 968];

/// Return an anonymous guest at 198.51.100.`host`, whose credentials were issued to another address.
fn anonymous(room: &str, host: u8, port: u16) -> Guest {
    Guest::new(&format!("{EXPIRY}:key@2001-db8--{port}:{room}:{port}"), host, port)
}

fn limited_server(allocations: usize, bytes_per_hour: u64) -> Server {
    let mut server = start_server("a");
    server.set_anonymous_limits(AnonymousLimits { allocations, bytes_per_hour, ipv6_prefix: 56 });
    server
}

/// Give two guests allocations, with a channel to each other.
fn pair(server: &mut Server, now: Now, mut first: Guest, mut second: Guest) -> (Guest, Guest) {
    let addresses = (first.allocate(server, now).unwrap(), second.allocate(server, now).unwrap());
    first.bind(server, now, CHANNEL, addresses.1).unwrap();
    second.bind(server, now, CHANNEL, addresses.0).unwrap();
    (first, second)
}

/// Send `count` kilobytes on a guest's channel, and return how many leave the server.
fn send(server: &mut Server, now: Now, guest: &Guest, count: usize) -> usize {
    (0..count).for_each(|_| server.receive(&guest.client, &channel_data(CHANNEL, &KILOBYTE), now));
    take_packets(server).len()
}

#[test]
fn anonymous_bytes_count_by_address_in_both_directions_across_credentials_and_rooms() {
    let mut server = limited_server(10, 10_000);
    let (ann, bob) = pair(&mut server, START, anonymous("red", 1, 5000), guest("red", "bob", 5002));
    assert_eq!((send(&mut server, START, &ann, 3), send(&mut server, START, &bob, 3)), (3, 3));
    server.close_allocations();
    server.expire(after(10));
    let (mut cy, dan) = pair(&mut server, after(10), anonymous("blue", 1, 5005), guest("blue", "dan", 5006));
    assert_eq!((send(&mut server, after(10), &cy, 9), send(&mut server, after(10), &dan, 9)), (4, 0));
    assert_eq!(server.stats.drops[DropReason::AnonymousBytes as usize], 14);
    assert_eq!(server.exhausted_addresses(after(10)), [(cy.client.address.ip(), 3590.0)]);

    let refusal = Some(ErrorCode::ALLOCATION_QUOTA_REACHED);
    assert_eq!(cy.permit(&mut server, after(10), ANNOUNCED).err(), refusal);
    assert_eq!(anonymous("green", 1, 5008).allocate(&mut server, after(10)).err(), refusal);
    assert!(anonymous("green", 2, 5008).allocate(&mut server, after(10)).is_ok());
    let (eve, _) = pair(&mut server, after(10), guest("blue", "eve", 5010), guest("blue", "fay", 5012));
    assert_eq!(send(&mut server, after(10), &eve, 100), 100, "token holders at the address have no such limit");
}

#[test]
fn anonymous_bytes_return_after_an_hour_or_with_a_higher_limit() {
    let mut server = limited_server(10, 2000);
    let (mut ann, _) = pair(&mut server, START, anonymous("red", 1, 5000), guest("red", "bob", 5002));
    for (seconds, passed) in [(1, 2), (3599, 0), (3600, 2), (7199, 0), (7200, 2)] {
        let now = after(seconds);
        ann.refresh(&mut server, now, 3600).unwrap();
        guest("red", "bob", 5002).refresh(&mut server, now, 3600).unwrap();
        server.expire(now);
        assert_eq!(send(&mut server, now, &ann, 5), passed);
    }
    server.set_anonymous_limits(AnonymousLimits { bytes_per_hour: 3000, ..AnonymousLimits::default() });
    assert_eq!(send(&mut server, after(7200), &ann, 5), 1);
}

#[test]
fn anonymous_bytes_from_another_server_count_at_the_receiver() {
    let (mut a, mut b) = (limited_server(10, 3000), start_server("b"));
    let (mut ann, mut bob) = (anonymous("red", 1, 5000), guest("red", "bob", 5002));
    let (at_a, at_b) = (ann.allocate(&mut a, START).unwrap(), bob.allocate(&mut b, START).unwrap());
    ann.bind(&mut a, START, CHANNEL, at_b).unwrap();
    bob.permit(&mut b, START, at_a).unwrap();
    assert_eq!(send(&mut a, START, &ann, 1), 1);
    b.receive(&bob.client, &send_indication(at_a, &KILOBYTE), START);
    let (_, datagram) = take_packets(&mut b).remove(0);
    (0..5).for_each(|_| a.receive_from_server(&datagram));
    assert_eq!(take_packets(&mut a).len(), 2);
}

#[test]
fn stranger_cannot_use_up_the_bytes_of_an_anonymous_client() {
    let mut server = limited_server(10, 2000);
    let (ann, eve) = pair(&mut server, START, anonymous("red", 1, 5000), guest("red", "eve", 5002));
    assert_eq!(send(&mut server, START, &eve, 10), 0);
    assert_eq!((send(&mut server, START, &ann, 1), send(&mut server, START, &eve, 1)), (1, 1));
}

#[test]
fn anonymous_client_reaches_no_engine() {
    let (mut server, mut ann) = (start_server("a"), anonymous("red", 1, 5000));
    ann.allocate(&mut server, START).unwrap();
    ann.bind(&mut server, START, CHANNEL, ANNOUNCED).unwrap();
    assert_eq!(send(&mut server, START, &ann, 1), 0);
}

#[test]
fn anonymous_allocations_count_by_prefix_and_leave_room_for_token_holders() {
    let mut server = limited_server(1, 1000);
    server.set_limits(Limits { total: 8, per_address: 1, per_participant: 1 });
    let from = |source: &str, port| {
        let mut guest = anonymous("red", 1, port);
        guest.client.address = SocketAddr::new(source.parse().unwrap(), port);
        guest
    };
    let proxied = |port: u16| {
        let mut guest = anonymous("red", 1, port);
        guest.client.path = Path::Stream { id: port.into(), is_proxy: true };
        guest
    };
    let mut cases = [
        (anonymous("red", 1, 5000), None),
        (from("::ffff:198.51.100.1", 5002), Some(Refusal::AnonymousAllocations)),
        (from("64:ff9b::198.51.100.1", 5002), Some(Refusal::AnonymousAllocations)),
        (from("2001:db8:1:100::1", 5004), None),
        (from("2001:db8:1:1ff::2", 5006), Some(Refusal::AnonymousAllocations)),
        (from("2001:db8:1:200::1", 5008), None),
        (proxied(5011), None),
        (from("2001:db8::9", 5012), Some(Refusal::AnonymousAllocations)), // the prefix in the proxied client's credentials
        (anonymous("red", 2, 5014), Some(Refusal::AnonymousShare)),
        (guest("red", "ann", 5016), None),
    ];
    for _ in 0..2 {
        for (guest, refusal) in &mut cases {
            let mut expected = server.stats.refusals;
            refusal.iter().for_each(|&reason| expected[reason as usize] += 1);
            assert_eq!(guest.allocate(&mut server, START).is_ok(), refusal.is_none());
            assert_eq!(server.stats.refusals, expected);
        }
        server.close_allocations();
    }
}

#[test]
fn anonymous_credentials_are_invalid_without_their_mark() {
    let mut ann = anonymous("red", 1, 5000);
    ann.name = format!("{EXPIRY}:key:red:5000");
    assert_eq!(ann.allocate(&mut start_server("a"), START), Err(ErrorCode::UNAUTHORIZED));
}
