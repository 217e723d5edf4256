//! The lower limit of the cost of a forwarded media packet: encryption and the kernel's work, and nothing else.
//!
//! `palaver-floor PACKET_BYTES PORT…` prints its own port on loopback. Each datagram that arrives there is a frame. The program splits the
//! frame into packets of `PACKET_BYTES`, encrypts them for each receiver with AES-128-GCM, and sends them to the receiver's port as one
//! message (UDP GSO). It has no sequence numbers, pacing or feedback.
//!
//! `palaver-floor calls INTERVAL_MICROS PORT…` serves calls of two. A datagram begins with the position of its receiver among the ports,
//! in two bytes. The program runs the cipher twice, for the sender and for the receiver, and starts a batch at most once in the interval.

use std::error::Error;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token};
use palaver_datagrams::{DatagramSocket, Inbox, OutgoingDatagram};
use socket2::SockAddr;
use str0m::crypto::{AeadAes128Gcm, from_feature_flags};

/// Size of an RTP header in bytes. The header is authenticated but not encrypted.
const HEADER: usize = 12;
/// Number of receivers for each system call.
const BATCH: usize = 64;

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1).peekable();
    let is_calls = arguments.next_if_eq("calls").is_some();
    let numbers: Vec<u16> = arguments.map(|text| text.parse()).collect::<Result<_, _>>()?;
    let (&first, ports) =
        numbers.split_first().ok_or("usage: palaver-floor PACKET_BYTES|calls INTERVAL_MICROS PORT…")?;
    if is_calls { serve_calls(Duration::from_micros(first.into()), ports) } else { serve_audience(first, ports) }
}

fn serve_calls(interval: Duration, ports: &[u16]) -> Result<(), Box<dyn Error>> {
    let mut udp = DatagramSocket::new(mio::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0).into())?)?;
    let (mut poll, mut events, mut inbox) = (Poll::new()?, Events::with_capacity(1), Inbox::default());
    poll.registry().register(&mut udp.socket, Token(0), Interest::READABLE)?;
    let provider = from_feature_flags().srtp_provider.aead_aes_128_gcm();
    let mut ciphers: Vec<_> = ports.iter().map(|_| [1, 2].map(|key| provider.create_cipher([key; 16], true))).collect();
    let mut outputs = vec![(0, Vec::new()); BATCH];
    println!("{}", udp.bound().port());
    loop {
        poll.poll(&mut events, None)?;
        let (started_at, mut has_more) = (Instant::now(), true);
        while has_more && udp.receive(&mut inbox).is_ok() {
            for (datagram, (port, output)) in inbox.iter().zip(&mut outputs) {
                let (header, payload) = datagram.bytes.split_at(HEADER);
                let receiver = usize::from(u16::from_be_bytes([header[0], header[1]]));
                *port = ports[receiver];
                output.resize(datagram.bytes.len() + AeadAes128Gcm::TAG_LEN, 0);
                for cipher in &mut ciphers[receiver] {
                    cipher.encrypt(&[0; 12], header, payload, &mut output[HEADER..])?;
                }
            }
            let batch = outputs[..inbox.iter().len()].iter();
            udp.send(batch.map(|(port, bytes)| OutgoingDatagram {
                from: None,
                to: (Ipv4Addr::LOCALHOST, *port).into(),
                bytes,
            }));
            has_more = inbox.is_full();
        }
        std::thread::sleep(interval.saturating_sub(started_at.elapsed()));
    }
}

fn serve_audience(packet_bytes: u16, ports: &[u16]) -> Result<(), Box<dyn Error>> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    set_segment_size(&socket, usize::from(packet_bytes) + AeadAes128Gcm::TAG_LEN)?;
    let provider = from_feature_flags().srtp_provider.aead_aes_128_gcm();
    let address = |port| SockAddr::from(SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let mut receivers: Vec<_> =
        ports.iter().map(|&port| (address(port), provider.create_cipher([1; 16], true))).collect();
    println!("{}", socket.local_addr()?.port());

    let (mut frame, mut encrypted) = (vec![0; 1 << 16], Vec::new());
    loop {
        let length = socket.recv(&mut frame)?;
        let packets = frame[..length].chunks_exact(packet_bytes.into());
        let message_bytes = packets.len() * (usize::from(packet_bytes) + AeadAes128Gcm::TAG_LEN);
        encrypted.resize(BATCH * message_bytes, 0);
        for batch in receivers.chunks_mut(BATCH) {
            let mut outputs = encrypted.chunks_exact_mut(usize::from(packet_bytes) + AeadAes128Gcm::TAG_LEN);
            for (_, cipher) in batch.iter_mut() {
                for (packet, output) in packets.clone().zip(&mut outputs) {
                    let (header, payload) = packet.split_at(HEADER);
                    output[..HEADER].copy_from_slice(header);
                    cipher.encrypt(&[0; 12], header, payload, &mut output[HEADER..])?;
                }
            }
            send(&socket, batch.iter().map(|(to, _)| to).zip(encrypted.chunks_exact(message_bytes)))?;
        }
    }
}

fn set_segment_size(socket: &UdpSocket, bytes: usize) -> io::Result<()> {
    let (value, size) = (bytes as libc::c_int, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the option is a c_int, and the kernel only reads it.
    let done = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_UDP, libc::UDP_SEGMENT, (&raw const value).cast(), size)
    };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Send up to `BATCH` messages with one system call.
fn send<'a>(socket: &UdpSocket, messages: impl Iterator<Item = (&'a SockAddr, &'a [u8])>) -> io::Result<()> {
    // SAFETY: these C structures are valid with all bytes zero.
    let (mut headers, mut vectors): ([libc::mmsghdr; BATCH], [libc::iovec; BATCH]) = unsafe { std::mem::zeroed() };
    let mut count = 0;
    for ((to, bytes), (header, vector)) in messages.zip(headers.iter_mut().zip(&mut vectors)) {
        *vector = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        (header.msg_hdr.msg_name, header.msg_hdr.msg_namelen) = (to.as_ptr().cast_mut().cast(), to.len());
        (header.msg_hdr.msg_iov, header.msg_hdr.msg_iovlen) = (vector, 1);
        count += 1;
    }
    // SAFETY: the first `count` headers point to addresses and bytes that outlive the call.
    let sent = unsafe { libc::sendmmsg(socket.as_raw_fd(), headers.as_mut_ptr(), count, 0) };
    if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
