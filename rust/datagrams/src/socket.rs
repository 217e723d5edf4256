//! The UDP socket, which chooses local addresses and remembers whether GSO works.

use std::cell::Cell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

use mio::net::UdpSocket;

use crate::batch::SendmmsgBatch;
use crate::control;
use crate::inbox::Inbox;

/// Datagram to send.
#[derive(Clone, Copy, Debug)]
pub struct OutgoingDatagram<'a> {
    /// Local address to send from, or `None` for the kernel's choice.
    pub from: Option<IpAddr>,
    /// Address of the receiver.
    pub to: SocketAddr,
    /// Payload.
    pub bytes: &'a [u8],
}

/// Non-blocking UDP socket that knows the local address of each datagram.
#[derive(Debug)]
pub struct DatagramSocket {
    /// Socket to register with a `mio::Poll`.
    pub socket: UdpSocket,
    bound: SocketAddr,
    /// Whether the kernel and the network devices support GSO.
    can_segment: Cell<bool>,
}

impl DatagramSocket {
    /// Wrap a bound socket.
    pub fn new(socket: UdpSocket) -> io::Result<Self> {
        let bound = socket.local_addr()?;
        if bound.ip().is_unspecified() {
            control::report_local_addresses(socket.as_raw_fd(), bound.is_ipv6())?;
        }
        palaver_platform::last_arrival(socket.as_raw_fd()); // starts the recording of arrival times
        let can_segment = Cell::new(palaver_platform::supports_segmentation(socket.as_raw_fd()));
        Ok(Self { socket, bound, can_segment })
    }

    /// Return the local address and port that the socket is bound to.
    pub fn bound(&self) -> SocketAddr {
        self.bound
    }

    /// Replace the content of `inbox` with the next datagrams. Fail with `WouldBlock` if no datagram has arrived.
    pub fn receive(&self, inbox: &mut Inbox) -> io::Result<()> {
        inbox.fill(self.socket.as_raw_fd(), self.bound.ip())
    }

    /// Return the time since the arrival of the latest datagram that was received, or None if the system does not tell.
    pub fn queueing_delay(&self) -> Option<Duration> {
        Some(palaver_platform::last_arrival(self.socket.as_raw_fd())?.elapsed().unwrap_or_default())
    }

    /// Return the number of incoming datagrams that the kernel has dropped, or None if the system does not tell. The number wraps around.
    pub fn drops(&self) -> Option<u32> {
        palaver_platform::dropped_datagrams(self.socket.as_raw_fd())
    }

    /// Send datagrams with as few system calls as possible, in order. Consecutive datagrams of equal size for one receiver cost
    /// the least.
    ///
    /// A local address that the host does not have (any more) is replaced with the kernel's choice. Return how many datagrams were lost
    /// because the kernel's buffer was full or there was no route.
    pub fn send<'a>(&self, datagrams: impl IntoIterator<Item = OutgoingDatagram<'a>>) -> usize {
        let datagrams = datagrams.into_iter();
        let capacity = datagrams.size_hint().1.unwrap_or(0);
        let mut batch = SendmmsgBatch::new(capacity, self.bound.is_ipv6(), self.can_segment.get());
        for OutgoingDatagram { from, to, bytes } in datagrams {
            let from = from.filter(|from| self.bound.ip().is_unspecified() && !from.is_unspecified());
            batch.push(OutgoingDatagram { from, to, bytes });
        }
        let refused = batch.send(self.socket.as_raw_fd());
        self.can_segment.set(batch.can_segment);
        refused
    }
}

impl AsRawFd for DatagramSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReceivedDatagram;
    use std::net::UdpSocket as Blocking;

    const OTHER: [u8; 4] = [127, 0, 0, 9];

    fn open(address: &str) -> (DatagramSocket, u16) {
        let socket = DatagramSocket::new(UdpSocket::bind(address.parse().unwrap()).unwrap()).unwrap();
        let port = socket.bound().port();
        (socket, port)
    }

    fn client() -> Blocking {
        let client = Blocking::bind("127.0.0.1:0").unwrap();
        client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        client
    }

    fn receive(socket: &DatagramSocket, inbox: &mut Inbox) {
        loop {
            match socket.receive(inbox) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => std::thread::yield_now(),
                done => return done.unwrap(),
            }
        }
    }

    /// Send datagrams of these sizes. Each one is filled with its index.
    fn send_sizes(socket: &DatagramSocket, from: Option<IpAddr>, client: &Blocking, sizes: &[usize]) -> Vec<Vec<u8>> {
        let payloads: Vec<Vec<u8>> = sizes.iter().zip(0..).map(|(&size, index)| vec![index; size]).collect();
        let to = client.local_addr().unwrap();
        assert_eq!(socket.send(payloads.iter().map(|bytes| OutgoingDatagram { from, to, bytes })), 0);
        payloads
    }

    fn read(client: &Blocking, count: usize) -> Vec<Vec<u8>> {
        let mut buffer = vec![0; 1 << 16];
        (0..count).map(|_| client.recv(&mut buffer).map(|length| buffer[..length].to_vec()).unwrap()).collect()
    }

    #[test]
    fn datagrams_of_equal_size_are_sent_as_one_gso_message() {
        let cases: [(&[usize], &[usize]); 6] = [
            (&[100, 100, 100], &[300]),
            (&[100, 100, 40, 40], &[240, 40]),
            (&[40, 100, 100], &[40, 200]),
            (&[100, 0, 0], &[100, 0, 0]),
            (&[10; 65], &[640, 10]),
            (&[1200; 55], &[64_800, 1200]),
        ];
        for (sizes, messages) in cases {
            let ((socket, _), client) = (open("0.0.0.0:0"), client());
            // With GRO, a receiver on loopback gets each message before it is split.
            palaver_platform::set_option(client.as_raw_fd(), libc::SOL_UDP, libc::UDP_GRO, 1).unwrap();
            send_sizes(&socket, Some(OTHER.into()), &client, sizes);
            assert_eq!(read(&client, messages.len()).iter().map(Vec::len).collect::<Vec<_>>(), messages);
        }
    }

    #[test]
    fn udp_datagrams_arrive_unchanged_with_and_without_gso() {
        let sizes = [100, 100, 40, 40, 0, 1200, 1200, 1201, 7];
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            for can_segment in [true, false] {
                let ((socket, _), client) = (open(wildcard), client());
                socket.can_segment.set(can_segment);
                let sent = send_sizes(&socket, Some(OTHER.into()), &client, &sizes);
                assert_eq!(read(&client, sizes.len()), sent);
            }
        }
    }

    #[test]
    fn a_message_that_the_kernel_cannot_segment_is_sent_as_single_datagrams() {
        const SO_NO_CHECK: i32 = 11; // GSO needs checksums
        let ((socket, _), client) = (open("127.0.0.1:0"), client());
        palaver_platform::set_option(socket.socket.as_raw_fd(), libc::SOL_SOCKET, SO_NO_CHECK, 1).unwrap();
        palaver_platform::set_option(client.as_raw_fd(), libc::SOL_UDP, libc::UDP_GRO, 1).unwrap();
        let sent = send_sizes(&socket, None, &client, &[100, 100, 40, 200, 200]);
        assert_eq!(read(&client, sent.len()), sent);
    }

    #[test]
    fn datagrams_for_different_receivers_are_not_joined_into_one_gso_message() {
        let ((socket, _), clients) = (open("127.0.0.1:0"), [client(), client()]);
        let outgoing =
            |client: &Blocking| OutgoingDatagram { from: None, to: client.local_addr().unwrap(), bytes: b"x" };
        assert_eq!(socket.send(clients.iter().map(outgoing)), 0);
        assert!(clients.iter().all(|client| read(client, 1) == [b"x"]));
    }

    #[test]
    fn udp_socket_receives_a_backlog_in_order_in_several_batches() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let ((socket, _), client) = (open(address), Blocking::bind(address).unwrap());
            for number in 0..50 {
                client.send_to(&[number], socket.bound()).unwrap();
            }
            let (mut inbox, mut numbers) = (Inbox::default(), Vec::new());
            while numbers.len() < 50 {
                receive(&socket, &mut inbox);
                for ReceivedDatagram { from, to, bytes } in inbox.iter() {
                    assert_eq!((from, to), (client.local_addr().unwrap(), socket.bound().ip()));
                    numbers.extend_from_slice(bytes);
                }
            }
            assert_eq!(numbers, (0..50).collect::<Vec<u8>>());
            assert!(!inbox.is_full());
        }
    }

    #[test]
    fn udp_replies_are_sent_from_the_destination_address_of_the_request() {
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let ((socket, port), client) = (open(wildcard), client());
            let (mut inbox, mut buffer) = (Inbox::default(), [0; 16]);
            for asked in [[127, 0, 0, 1], OTHER] {
                client.send_to(b"question", (IpAddr::from(asked), port)).unwrap();
                receive(&socket, &mut inbox);
                let ReceivedDatagram { from, to, bytes } = inbox.iter().next().unwrap();
                assert_eq!((bytes, to.to_canonical()), (&b"question"[..], asked.into()));
                assert_eq!(socket.send([OutgoingDatagram { from: Some(to), to: from, bytes: b"answer" }]), 0);
                assert_eq!(client.recv_from(&mut buffer).unwrap(), (6, (asked, port).into()));
            }
        }
    }

    #[test]
    fn udp_socket_sends_from_several_source_addresses_in_one_call() {
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let ((socket, port), client) = (open(wildcard), client());
            let to = client.local_addr().unwrap();
            let sources = [Some(OTHER.into()), None, Some(OTHER.into())];
            assert_eq!(socket.send(sources.map(|from| OutgoingDatagram { from, to, bytes: b"x" })), 0);
            let mut from: Vec<_> = sources.map(|_| client.recv_from(&mut [0; 1]).unwrap().1).into();
            from.sort();
            assert_eq!(from, [([127, 0, 0, 1], port), (OTHER, port), (OTHER, port)].map(Into::into));
        }
    }

    #[test]
    fn udp_socket_replaces_a_non_local_source_address_with_a_local_one() {
        let ((socket, port), client) = (open("0.0.0.0:0"), client());
        let foreign = Some([192, 0, 2, 1].into());
        let outgoing = OutgoingDatagram { from: foreign, to: client.local_addr().unwrap(), bytes: b"x" };
        assert_eq!(socket.send([outgoing, outgoing]), 0);
        for _ in 0..2 {
            assert_eq!(client.recv_from(&mut [0; 1]).unwrap().1, ([127, 0, 0, 1], port).into());
        }
    }

    #[test]
    fn an_unroutable_datagram_does_not_stop_the_rest_of_a_send_batch() {
        let ((socket, _), client) = (open("127.0.0.1:0"), client());
        let to = client.local_addr().unwrap();
        let nowhere = SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], 9)); // an IPv4 socket has no route there
        let outgoing = [nowhere, to].map(|to| OutgoingDatagram { from: None, to, bytes: b"x" });
        assert_eq!(socket.send(outgoing), 1);
        assert_eq!(client.recv_from(&mut [0; 1]).unwrap().0, 1);
    }
}
