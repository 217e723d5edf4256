//! Fuzzes the merge of a Python dict: text ids, incarnations, status names, heartbeats.
//!
//! Each line of the input is one member: `id incarnation status heartbeat`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use palaver_fuzz::table;
use palaver_gossip::{Error, MemberEntry, Time, VersionedStatus};

fn entry(line: &str) -> Result<MemberEntry, Error> {
    let mut words = line.split(' ');
    let mut word = || words.next().unwrap_or_default();
    let (id, incarnation, status, heard) = (word(), word(), word(), word());
    Ok(MemberEntry {
        id: id.parse()?,
        precedence: VersionedStatus::new(incarnation.parse().map_err(|_| Error::Incarnation)?, status.parse()?)?,
        last_heartbeat: Time::new(heard.parse().unwrap_or(f64::NAN))?,
    })
}

fuzz_target!(|bytes: &[u8]| {
    let Ok(text) = str::from_utf8(bytes) else { return };
    let Ok(entries) = text.lines().map(entry).collect::<Result<Vec<_>, _>>() else { return };
    for entry in &entries {
        let said = entry.id.to_string();
        assert_eq!(said.parse(), Ok(entry.id));
    }
    let (mut table, now) = (table(), Time::new(100.0).expect("a good time"));
    let (root, before) = (table.root(), table.snapshot_bytes());
    let Ok(news) = table.merge(&entries, now) else {
        assert_eq!((table.root(), table.snapshot_bytes()), (root, before));
        return;
    };
    assert!(news.iter().all(|row| table.get(&row.id) == Some(*row) || row.id != table.self_id()));
    assert_eq!(table.merge(&entries, now), Ok(Vec::new()));
    let mut reversed = palaver_fuzz::table();
    for entry in entries.iter().rev() {
        reversed.merge(std::slice::from_ref(entry), now).expect("those together had room");
    }
    assert_eq!(reversed.root(), table.root());
});
