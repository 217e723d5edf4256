//! Repair of speech: packets that the engine restores from redundant copies (RED), and retransmissions in both directions.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::studio::line::Line;

const PACKET_TIME: Duration = Duration::from_millis(20);
/// Start of an RTCP packet with a generic NACK (RFC 4585 § 6.2.1). SRTCP does not encrypt the first header.
const NACK_HEADER: [u8; 2] = [0x81, 205];
const SPEAKER: usize = 0;
const LISTENER: usize = 1;

/// A speaker and a listener. One of them is behind a link with a round trip of 100 ms, which loses packets in the direction of the audio.
struct Call {
    world: World,
    line: Line,
    /// Client behind `line`.
    remote: usize,
    /// Encrypted RTP packets for the listener, by sequence number.
    sent: BTreeMap<[u8; 2], Vec<u8>>,
}

impl Call {
    /// Connect both clients. The listener requests lost packets.
    fn new(remote: usize, has_red: bool, speaker_retransmits: bool) -> Self {
        let mut world = World::new(&[]);
        let mut settings = Rtc::builder().clear_codecs().enable_opus(true, true);
        settings.codec_config()[0].set_fb_nack(speaker_retransmits);
        world.join(Some((65_000, 1)), settings);
        world.join(None, Rtc::builder().enable_opus(true, has_red));
        world.clients[SPEAKER].copies = has_red;
        world.go_on(Duration::from_secs(1));
        world.subscribe(SPEAKER, &[LISTENER]);
        world.go_on(Duration::from_secs(1));
        let Client { rtc, mid, .. } = &mut world.clients[LISTENER];
        rtc.direct_api().stream_rx_by_mid(*mid, None).unwrap().suppress_nack(remote != LISTENER);
        let mut line = Line::new(world.now);
        (line.delay, line.burst) = (Duration::from_millis(50), PACKET_TIME);
        Self { world, line, remote, sent: BTreeMap::new() }
    }

    /// Advance the time by a number of audio packets. Return the number of NACKs that the speaker has got.
    fn run(&mut self, packets: usize) -> usize {
        let Self { world, line, remote, sent } = self;
        let mut nacks = 0;
        for step in 0..4 * packets {
            world.now += STEP;
            let now = world.now;
            let mut arrived = Vec::new();
            for (index, client) in world.clients.iter_mut().enumerate() {
                client.turn(now, step % 4 == 0);
                for bytes in client.says.drain(..) {
                    match index {
                        _ if index != *remote => arrived.push((client.at, bytes)),
                        SPEAKER => line.carry(&bytes, now),
                        _ => line.carry_back(&bytes, now),
                    }
                }
            }
            let (to_node, to_client) = match *remote {
                SPEAKER => (&mut line.under_way, &mut line.on_the_way_back),
                _ => (&mut line.on_the_way_back, &mut line.under_way),
            };
            arrived.extend(take_due(to_node, now).map(|bytes| (world.clients[*remote].at, bytes)));
            take_due(to_client, now).for_each(|bytes| world.clients[*remote].receive(now, world.node, &bytes));
            arrived.iter().for_each(|(from, bytes)| world.receive(*from, bytes));
            world.sfu.wake(now);
            for (route, bytes) in world.sfu.outbox.iter() {
                let index = usize::from(route.to == world.clients[LISTENER].at);
                nacks += usize::from(index == SPEAKER && bytes.starts_with(&NACK_HEADER));
                if bytes[0] >= 128 && [OPUS, RED].contains(&bytes[1]) {
                    let first = sent.entry([bytes[2], bytes[3]]).or_insert_with(|| bytes.to_vec());
                    assert_eq!(first, bytes, "an SRTP nonce is used for two different packets");
                }
                match index {
                    _ if index != *remote => world.clients[index].receive(now, world.node, bytes),
                    SPEAKER => line.carry_back(bytes, now),
                    _ => line.carry(bytes, now),
                }
            }
            world.sfu.outbox.clear();
        }
        nacks
    }

    /// Return the share of the speech, in percent, that misses a jitter buffer of 250 ms during 20 s with this loss.
    fn measure_missing(&mut self, loss: f64, seed: u64) -> f64 {
        (self.line.loss, self.line.seed) = (loss, seed);
        self.run(250);
        let last = self.world.heard(LISTENER).into_iter().max_by_key(|packet| packet.seq_no).unwrap();
        self.run(1_020);
        let mut played = BTreeSet::new();
        for packet in self.world.heard(LISTENER).into_iter().filter(|packet| packet.seq_no > last.seq_no) {
            let number = (*packet.seq_no - *last.seq_no) as u32;
            let copies = u32::from(*packet.header.payload_type == RED);
            let is_in_time = |&frame: &u32| packet.timestamp <= last.timestamp + frame * PACKET_TIME + 50 * STEP;
            played.extend((number - copies..=number).filter(is_in_time));
        }
        (1..=1_000).filter(|number| !played.contains(number)).count() as f64 / 10.0
    }
}

fn take_due(datagrams: &mut BTreeMap<(Instant, u32), Vec<u8>>, now: Instant) -> impl Iterator<Item = Vec<u8>> {
    let later = datagrams.split_off(&(now, u32::MAX));
    std::mem::replace(datagrams, later).into_values()
}

#[test]
fn a_listener_gets_retransmissions_of_audio_that_was_lost_in_bursts() {
    for (has_red, loss, limit) in [(true, 0.05, 0.5), (true, 0.15, 2.5), (false, 0.05, 1.5), (false, 0.15, 5.0)] {
        for seed in 0..2 {
            let missing = Call::new(LISTENER, has_red, false).measure_missing(loss, seed);
            assert!(missing <= limit, "{missing} % missing at a loss of {loss}, RED: {has_red}, seed {seed}");
        }
    }
}

#[test]
fn audio_with_red_gets_a_second_copy_only_while_the_link_loses_packets() {
    let mut call = Call::new(LISTENER, true, false);
    let Client { rtc, mid, .. } = &mut call.world.clients[LISTENER];
    rtc.direct_api().stream_rx_by_mid(*mid, None).unwrap().suppress_nack(true);
    for (loss, size) in [(0.0, 85), (0.1, 129), (0.0, 85)] {
        call.line.loss = loss;
        call.run(600);
        assert_eq!(call.world.heard(LISTENER).last().map(|packet| packet.payload.len()), Some(size), "loss {loss}");
    }
}

#[test]
fn a_speaker_is_asked_for_lost_audio_only_if_its_offer_has_nack() {
    for retransmits in [true, false] {
        let mut call = Call::new(SPEAKER, false, retransmits);
        call.line.loss = 0.15;
        assert_eq!(call.run(300) > 0, retransmits);
    }
}

/// Let the first client speak with RED. Each item is a packet's number, its time in frames, and the age in frames of its redundant copy.
fn speak(world: &mut World, packets: &[(u8, u32, u32)]) {
    let client = &mut world.clients[SPEAKER];
    for &(number, frame, age) in packets {
        let header = (0xef << 24 | (age * FRAME) << 10 | 1).to_be_bytes();
        let payload = [&header[..], &[OPUS, (frame - age) as u8, frame as u8]].concat();
        let write = RtpWrite::new(RED.into(), (1_000 + u64::from(number)).into(), frame * FRAME, world.now, payload);
        client.rtc.direct_api().stream_tx_by_mid(client.mid, None).unwrap().write_rtp(write);
        client.handle(Input::Timeout(world.now));
    }
}

/// Return the sequence number and time of each packet that a client has got, relative to the first, and the frame in its payload.
fn list_heard(world: &mut World, client: usize) -> Vec<(u64, u32, u8)> {
    let heard = world.heard(client);
    let describe = |packet: &RtpPacket| {
        let time = packet.header.timestamp.wrapping_sub(heard[0].header.timestamp);
        (*packet.seq_no - *heard[0].seq_no, time / FRAME, *packet.payload.last().unwrap())
    };
    heard.iter().map(describe).collect()
}

#[test]
fn listeners_without_red_get_each_restorable_packet_once_also_through_a_pipe() {
    let (mut origin, mut edge) = (World::new(&[Some((1, 1)), None, None]), World::new(&[None, None]));
    origin.clients[SPEAKER].speaks = None;
    origin.subscribe(SPEAKER, &[1, 2]);
    pipe_voice(&mut origin, SPEAKER, &mut edge, 1);
    go_on_together([&mut origin, &mut edge], 2_000);
    let packets = [
        (0, 10, 1), // the copy predates the subscription
        (2, 12, 1), // one packet is lost
        (5, 15, 1), // two packets are lost
        (7, 17, 1), // overtakes the next packet
        (6, 16, 1),
        (9, 30, 12), // the last packet before a silence (DTX) is lost
        (11, 31, 1), // the missing packet had no audio
    ];
    for packet in packets {
        speak(&mut origin, &[packet]);
        go_on_together([&mut origin, &mut edge], 20);
    }
    go_on_together([&mut origin, &mut edge], 100);
    let expected = [(0, 10), (1, 11), (2, 12), (4, 14), (5, 15), (6, 16), (7, 17), (8, 18), (9, 30), (11, 31)];
    let expected = expected.map(|(number, frame)| (number, u32::from(frame) - 10, frame));
    assert_eq!(list_heard(&mut origin, 1), expected);
    assert_eq!(list_heard(&mut edge, 1), expected);
    assert_eq!(origin.heard(2).len(), packets.len(), "a listener with RED restores the packets itself");
}

#[test]
fn audio_from_before_the_end_of_a_pause_is_not_restored() {
    let mut world = World::new(&[Some((1, 1)), None]);
    world.clients[SPEAKER].speaks = None;
    world.go_on(Duration::from_secs(1));
    for (listeners, packets) in [
        (&[LISTENER][..], &[(0, 10, 1)][..]),
        (&[], &[(1, 11, 1)]),
        (&[LISTENER], &[(3, 13, 1), (2, 12, 1), (5, 15, 1)]),
    ] {
        world.subscribe(SPEAKER, listeners);
        speak(&mut world, packets);
        world.go_on(PACKET_TIME);
    }
    let heard = list_heard(&mut world, LISTENER).into_iter().map(|(number, _, frame)| (number, frame));
    assert_eq!(heard.collect::<Vec<_>>(), [(0, 10), (1, 13), (2, 14), (3, 15)]);
}

#[test]
fn a_microphone_that_becomes_one_of_the_loudest_has_its_lost_packets_restored() {
    let mut world = World::new(&[&[Some((1, 1)); 7][..], &[None]].concat());
    (0..7).for_each(|client| world.sfu.add_microphone(world.section(client), "garden", &client.to_string(), world.now));
    world.clients[SPEAKER].copies = true;
    world.subscribe(SPEAKER, &[7]);
    world.go_on(Duration::from_secs(1));
    for step in 0..200 {
        let is_loud = step / 50 % 2 == 1;
        for (index, client) in world.clients.iter_mut().enumerate() {
            client.level = if (index == SPEAKER) == is_loud { -20 } else { -70 };
        }
        let (seq, time) = world.clients[SPEAKER].speaks.as_mut().unwrap();
        (*seq, *time) = (*seq + 1, *time + FRAME);
        world.go_on(PACKET_TIME);
    }
    let heard = list_heard(&mut world, 7);
    assert!(heard.windows(2).all(|pair| pair[1].0 == pair[0].0 + 1 && pair[1].1 >= pair[0].1), "{heard:?}");
    let pauses = heard.windows(2).filter(|pair| pair[1].2 != pair[0].2.wrapping_add(1)).count();
    assert!((1..=2).contains(&pauses), "{heard:?}");
}

#[test]
fn offers_of_the_node_have_nack_for_opus() {
    let mut world = World::new(&[]);
    let offer = world.sfu.offer(0, &[MediaKind::Audio], &[], false, world.now).unwrap();
    assert!(offer.contains("a=rtcp-fb:111 nack\r\n"), "{offer}");
}
