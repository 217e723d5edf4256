//! Queues through which shards pass datagrams, TCP connections and the messages of pipes to each other.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use mio::Waker;
use palaver_sfu::ShardMessage;

use crate::tcp::Connection;

/// Number of queued items from which a mailbox drops further packets, like a full socket buffer. The packets take at most 16 MiB.
const CAPACITY: usize = 8192;
/// Maximum number of items that a shard takes from its mailbox in one turn.
const ITEMS_PER_TURN: usize = 128;

pub(crate) enum Mail {
    /// UDP datagram that the kernel has given to another shard. Congestion control needs the time of its arrival there.
    Datagram {
        from: SocketAddr,
        to: SocketAddr,
        bytes: Box<[u8]>,
        arrived: Instant,
    },
    /// TCP connection whose next packet is for the receiving shard.
    Connection(Box<Connection>),
    Message(ShardMessage),
}

/// Input of one shard from the others.
pub(crate) struct Mailbox {
    queue: Mutex<VecDeque<Mail>>,
    /// Waker of the shard's event loop.
    pub(crate) waker: Waker,
}

/// One shard's access to all mailboxes. Outgoing items wait for `flush`, so that a batch wakes each receiver once.
pub(crate) struct Mailer {
    mailboxes: Arc<[Mailbox]>,
    own_index: usize,
    unsent: Vec<Vec<Mail>>,
}

impl Mail {
    fn is_droppable(&self) -> bool {
        match self {
            Self::Datagram { .. } => true,
            Self::Connection(_) => false,
            Self::Message(message) => message.is_droppable(),
        }
    }
}

impl Mailbox {
    pub(crate) fn new(waker: Waker) -> Self {
        Self { queue: Mutex::default(), waker }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Mail>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Mailer {
    pub(crate) fn new(mailboxes: Arc<[Mailbox]>, own_index: usize) -> Self {
        Self { unsent: mailboxes.iter().map(|_| Vec::new()).collect(), mailboxes, own_index }
    }

    pub(crate) fn send(&mut self, shard: usize, mail: Mail) {
        self.unsent[shard].push(mail);
    }

    pub(crate) fn flush(&mut self) {
        for (mailbox, unsent) in self.mailboxes.iter().zip(&mut self.unsent).filter(|(_, unsent)| !unsent.is_empty()) {
            let mut queue = mailbox.lock();
            let (was_empty, has_space) = (queue.is_empty(), queue.len() < CAPACITY);
            queue.extend(unsent.drain(..).filter(|mail| has_space || !mail.is_droppable()));
            drop(queue);
            if was_empty {
                let _ = mailbox.waker.wake(); // on failure, the shard finds the items in its next turn
            }
        }
    }

    /// Return one turn's share of the own mailbox, and whether more items wait. No wake-up follows until the mailbox has been emptied.
    pub(crate) fn take(&self) -> (Vec<Mail>, bool) {
        let mut queue = self.mailboxes[self.own_index].lock();
        let count = queue.len().min(ITEMS_PER_TURN);
        let items = queue.drain(..count).collect();
        (items, !queue.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use mio::{Poll, Token};

    use super::*;

    #[test]
    fn mailbox_of_a_stalled_shard_keeps_a_bounded_number_of_datagrams_in_order() -> std::io::Result<()> {
        let poll = Poll::new()?;
        let mut mailer = Mailer::new([Mailbox::new(Waker::new(poll.registry(), Token(0))?)].into(), 0);
        for port in 0..2 * CAPACITY as u16 {
            let from = SocketAddr::from(([10, 0, 0, 1], port));
            mailer.send(0, Mail::Datagram { from, to: from, bytes: [].into(), arrived: Instant::now() });
            mailer.flush();
        }
        let (mut count, mut has_more) = (0, true);
        while has_more {
            let items;
            (items, has_more) = mailer.take();
            assert!(items.len() <= ITEMS_PER_TURN);
            for mail in items {
                assert!(matches!(mail, Mail::Datagram { from, .. } if usize::from(from.port()) == count));
                count += 1;
            }
        }
        assert_eq!(count, CAPACITY);
        Ok(())
    }
}
