//! The table with which the kernel gives each UDP datagram directly to the socket of its shard.
//!
//! The table is a classic BPF program (`SO_ATTACH_REUSEPORT_CBPF` in socket(7)), which needs no privileges. The program derives a number
//! from the source address or the pipe id, and finds the shard by binary search. The table is only an optimization: if it is stale, full
//! or refused, the shard that gets a datagram passes it on.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use palaver_datagrams::DatagramSocket;
use palaver_platform::bpf::*;
use palaver_sfu::{PIPE_FIRST_BYTE, Protocol, RouteKey, Routes, Shard};

/// Maximum number of ranges in a table. Each takes two of a program's 4,096 instructions, and far jumps take a few more.
const MAX_RANGES: usize = 2000;
/// Number of ranges below which a refused table is not shortened further.
const MIN_RANGES: usize = 100;
/// Result of the program that names no socket, so that the kernel chooses one by its own hash.
const ANY_SHARD: u32 = u32::MAX;
/// Odd factor that spreads neighbouring IP addresses, so that they do not collide with neighbouring ports.
const ADDRESS_FACTOR: u32 = 0x9e37_79b1;
/// Pause after an update as a multiple of the update's duration, so that updates take 1 % of one thread.
const PAUSE_FACTOR: u32 = 100;
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Lowest number of a range, and the index of the range's shard.
type Range = (u32, u32);

/// Schedule of the table's updates, which all shards share.
#[derive(Default)]
pub(crate) struct Steering {
    next_update: Mutex<Option<Instant>>,
}

impl Steering {
    /// Replace the table of each local address if there are new routes, unless the last update was too recent.
    pub(crate) fn update<'a>(&self, shard: &Shard, sockets: impl Iterator<Item = &'a DatagramSocket>) {
        if shard.count == 1 || !shard.has_new_routes().load(Relaxed) {
            return;
        }
        let now = Instant::now();
        let Ok(mut next_update) = self.next_update.try_lock() else { return };
        if next_update.is_some_and(|due| now < due) {
            return;
        }
        shard.has_new_routes().store(false, Relaxed);
        for socket in sockets {
            let entries = entries(&shard.routes(), socket.bound().is_ipv6());
            install(socket, entries);
        }
        *next_update = Some(now + MAX_PAUSE.min(now.elapsed() * PAUSE_FACTOR));
    }
}

/// Return the number and the shard of each route whose datagrams can arrive over this IP version.
fn entries(routes: &Routes, is_ipv6: bool) -> Vec<Range> {
    let number = |key: &RouteKey| match *key {
        RouteKey::Address(Protocol::Udp, address) if address.is_ipv6() == is_ipv6 => Some(address_number(address)),
        RouteKey::Pipe(id) => Some(id),
        _ => None,
    };
    routes.iter().filter_map(|(key, shard)| Some((number(key)?, shard as u32))).collect()
}

/// Return the number that the program derives from a source address.
fn address_number(address: SocketAddr) -> u32 {
    let last_word = match address.ip() {
        IpAddr::V4(ip) => ip.to_bits(),
        IpAddr::V6(ip) => ip.to_bits() as u32,
    };
    last_word.wrapping_mul(ADDRESS_FACTOR) ^ u32::from(address.port())
}

/// Give the kernel as many entries as it accepts. `net.core.optmem_max` limits the size of a program, too.
fn install(socket: &DatagramSocket, mut ranges: Vec<Range>) {
    ranges.sort_unstable();
    ranges.dedup_by_key(|&mut (_, shard)| shard);
    let mut limit = MAX_RANGES;
    while limit >= MIN_RANGES {
        if ranges.len() > limit {
            ranges.truncate(limit);
            ranges[limit - 1].1 = ANY_SHARD;
        }
        if attach(socket.socket.as_raw_fd(), &[load_number(socket.bound().is_ipv6()), search(&ranges)].concat()).is_ok()
        {
            return;
        }
        limit = ranges.len() / 2;
    }
}

/// Return instructions that load the id of a pipe or the number of the source address. Offset 0 is the UDP payload.
fn load_number(is_ipv6: bool) -> Vec<Instruction> {
    // IP options or extension headers would move the port. Such datagrams reach their shard through another one.
    let (address, port) = if is_ipv6 { (20, 40) } else { (12, 20) };
    let in_ip_header = |offset: i32| (SKF_NET_OFF + offset).cast_unsigned();
    vec![
        instruction(BPF_LD | BPF_B | BPF_ABS, 0),
        Instruction { jf: 2, ..instruction(BPF_JMP | BPF_JEQ, PIPE_FIRST_BYTE.into()) },
        instruction(BPF_LD | BPF_W | BPF_ABS, 1),
        instruction(BPF_JMP | BPF_JA, 5),
        instruction(BPF_LD | BPF_W | BPF_ABS, in_ip_header(address)),
        instruction(BPF_ALU | BPF_MUL, ADDRESS_FACTOR),
        instruction(BPF_MISC | BPF_TAX, 0),
        instruction(BPF_LD | BPF_H | BPF_ABS, in_ip_header(port)),
        instruction(BPF_ALU | BPF_XOR | BPF_X, 0),
    ]
}

/// Return instructions that return the shard of the range that contains the loaded number.
fn search(ranges: &[Range]) -> Vec<Instruction> {
    if ranges.len() <= 1 {
        return vec![instruction(BPF_RET, ranges.first().map_or(ANY_SHARD, |&(_, shard)| shard))];
    }
    let (lower, upper) = ranges.split_at(ranges.len() / 2);
    let (is_upper, lower) = (instruction(BPF_JMP | BPF_JGE, upper[0].0), search(lower));
    let branch = match u8::try_from(lower.len()) {
        Ok(jt) => vec![Instruction { jt, ..is_upper }],
        Err(_) => vec![Instruction { jf: 1, ..is_upper }, instruction(BPF_JMP | BPF_JA, lower.len() as u32)],
    };
    [branch, lower, search(upper)].concat()
}

fn instruction(code: u32, k: u32) -> Instruction {
    Instruction { code: code as u16, jt: 0, jf: 0, k }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};

    use palaver_datagrams::Inbox;

    use super::*;
    use crate::sockets;

    const SHARDS: u32 = 4;

    fn open(ip: IpAddr) -> io::Result<Vec<DatagramSocket>> {
        Ok(sockets::open(&[ip], &[], 0, SHARDS as usize)?.remove(0).udp)
    }

    /// Send a datagram, and return the index of the socket that gets it.
    fn receiver(sockets: &[DatagramSocket], client: &UdpSocket, bytes: &[u8]) -> io::Result<u32> {
        client.send_to(bytes, sockets[0].bound())?;
        let mut inbox = Inbox::default();
        let has_datagram = |&shard: &u32| sockets[shard as usize].receive(&mut inbox).is_ok();
        (0..SHARDS).cycle().take(10_000_000).find(has_datagram).ok_or(io::ErrorKind::TimedOut.into())
    }

    #[test]
    fn kernel_gives_the_datagrams_of_each_address_to_the_socket_of_its_shard() -> io::Result<()> {
        for ip in [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)] {
            let sockets = open(ip)?;
            let clients = (0..40).map(|_| UdpSocket::bind((ip, 0))).collect::<io::Result<Vec<_>>>()?;
            let addresses = clients.iter().flat_map(UdpSocket::local_addr);
            install(&sockets[1], addresses.map(address_number).zip((0..SHARDS).cycle()).collect());
            for (client, shard) in clients.iter().zip((0..SHARDS).cycle()) {
                assert_eq!(receiver(&sockets, client, &[128; 20])?, shard);
            }
        }
        Ok(())
    }

    #[test]
    fn steering_table_that_exceeds_the_kernel_limit_steers_its_first_pipes_and_loses_no_datagram() -> io::Result<()> {
        let (sockets, client) = (open(Ipv4Addr::LOCALHOST.into())?, UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?);
        let pipes: Vec<Range> = (0..5_000).map(|number| (number * 800_000, number % SHARDS)).collect();
        install(&sockets[0], pipes.clone());
        for (position, (id, shard)) in pipes.into_iter().enumerate().step_by(7) {
            let actual = receiver(&sockets, &client, &[&[PIPE_FIRST_BYTE][..], &id.to_be_bytes()].concat())?;
            assert!(actual == shard || position > 400, "pipe {position} has reached shard {actual}");
        }
        Ok(())
    }
}
