//! Anti-entropy in datagrams, for an exchange that gets no reply over TCP.
//!
//! The node asks for one page of records at a time, and sends the sums of the next buckets, so that equal buckets are skipped. The peer keeps
//! no state. Records flow only to the asking node: a peer that lacks records notices that itself, and asks in turn.

use super::Engine;
use super::links::OVERHEAD;
use super::packets::Transport;
use super::wire::{Message, PAGE_BUCKETS, PagePosition};
use crate::{NodeId, record};

impl Engine {
    pub(super) fn request_page(&mut self, peer: &NodeId, from: PagePosition) {
        let sums = Box::new(self.page_sums(from));
        self.send_as(peer, &Message::PageRequest { from, sums }, Transport::Udp, true);
    }

    /// Return the low bits of the sums of the buckets from that of `from` on, and zero beyond the last bucket.
    fn page_sums(&self, from: PagePosition) -> [u32; PAGE_BUCKETS] {
        let sums = self.table.buckets();
        std::array::from_fn(|index| sums.get(from.bucket() + index).map_or(0, |sum| *sum as u32))
    }

    /// Send as many records from the position `from` on as fit into a datagram, of the buckets whose sums differ.
    pub(super) fn handle_page_request(&mut self, sender: &NodeId, from: PagePosition, sums: &[u32; PAGE_BUCKETS]) {
        let mut buckets = [0; 32];
        for (bucket, (own, theirs)) in (from.bucket()..256).zip(self.page_sums(from).iter().zip(sums)) {
            buckets[bucket / 8] |= u8::from(own != theirs) << (bucket % 8);
        }
        let room = self.config.packet_bytes - OVERHEAD - 2 * PagePosition::BYTES;
        let (mut records, mut next) = (Vec::new(), from.after_buckets(PAGE_BUCKETS));
        for row in self.entries_in_buckets(&buckets).iter().filter(|row| row.id >= from.id) {
            let before = records.len();
            if from.pass != PagePosition::START.pass {
                self.write_evidence(&row.id, &mut records);
            } else if let Some(contact) = self.contact_of(&row.id) {
                record::write(&mut records, record::KIND_NODE, contact.bytes());
            }
            if records.len() > room {
                records.truncate(before);
                if before > 0 {
                    next = PagePosition { id: row.id, ..from };
                    break;
                }
            }
        }
        let before = records.len();
        self.write_hold_notice(sender, &mut records);
        if records.len() > room {
            records.truncate(before); // a later page carries the notice
        }
        self.send(sender, &Message::Page { from, next, records: &records });
    }
}
