//! Properties of the TLS record layer, for the fuzz target `tls` and for the tests of `palaver-tls`.

use crate::record_layer::{ALERT, HANDSHAKE, RecordLayer};

/// Return a client and a server with one of the three cipher suites.
pub(crate) fn pair(choice: u8) -> (RecordLayer, RecordLayer) {
    let (suite, size) = [(0x1301, 32), (0x1302, 48), (0x1303, 32)][usize::from(choice) % 3];
    let (up, down) = ((&[1; 48][..size], 0), (&[2; 48][..size], 2));
    let layer = |receiving, sending| RecordLayer::new(suite, receiving, sending).expect("a valid suite");
    (layer(down, up), layer(up, down))
}

fn moved(layer: &RecordLayer) -> RecordLayer {
    let mut state = Vec::new();
    layer.export(&mut state);
    RecordLayer::import(&mut &state[..]).expect("an exported state")
}

/// Check that only unchanged records are decrypted, and that a connection behaves the same if it moves after each record.
pub(crate) fn check(input: &[u8]) {
    if let Some(mut layer) = RecordLayer::import(&mut &input[..]) {
        layer.seal(input, &mut Vec::new());
    }
    let Some((&[choice, high, low], message)) = input.split_first_chunk() else { return };
    let (mut client, server) = pair(choice);
    let receive = |records: &[u8]| {
        let mut plaintext = Vec::new();
        (moved(&server).open(&mut records.to_vec(), &mut plaintext), plaintext)
    };
    assert_eq!(receive(message).1, b"", "forged");

    let mut record = Vec::new();
    moved(&client).seal(message, &mut record);
    assert_eq!(receive(&record), (Ok(record.len()), message.to_vec()));
    if let Some(bit) = usize::from(u16::from_be_bytes([high, low])).checked_rem(8 * record.len()) {
        assert_eq!(receive(&record[..bit / 8]), (Ok(0), Vec::new()), "incomplete");
        assert_eq!(receive(&record.repeat(2)).1, message, "replayed");
        record[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(receive(&record).1, b"", "changed");
    }

    // Authentic records with any content. The first byte of each piece selects the content type.
    let (mut staying, mut moving) = (moved(&server), server);
    for (kind, content) in message.chunks(1 + usize::from(low) % 8).filter_map(<[u8]>::split_first).take(64) {
        let mut record = Vec::new();
        client.sending.seal([23, 23, HANDSHAKE, ALERT, 0][usize::from(*kind) % 5], content, &mut record);
        let [expected, actual] = [&mut staying, &mut moving].map(|layer| {
            let (mut plaintext, mut reply) = (Vec::new(), Vec::new());
            let result = layer.open(&mut record.clone(), &mut plaintext);
            layer.seal(&plaintext, &mut reply);
            (result, plaintext, reply, layer.has_peer_closed())
        });
        assert_eq!(actual, expected);
        if actual.0.is_err() {
            return;
        }
        moving = moved(&moving);
    }
}

#[cfg(test)]
#[allow(clippy::duplicate_mod)] // each check is also the root of a fuzz target
#[path = "seeded.rs"]
mod seeded;

#[test]
fn tls_record_layer_decrypts_only_authentic_records_and_survives_any_move() {
    seeded::inputs(1_000).for_each(|input| check(&input));
}
