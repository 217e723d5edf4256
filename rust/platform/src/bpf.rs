//! Classic BPF programs that choose among the sockets of one port. The names are those of `linux/filter.h`.
#![expect(missing_docs, reason = "the kernel documents its instruction set")]

use std::io;
use std::os::fd::RawFd;

use crate::selection::is_linux;
use crate::sockets::set_option;

pub const BPF_LD: u32 = 0x00;
pub const BPF_ALU: u32 = 0x04;
pub const BPF_JMP: u32 = 0x05;
pub const BPF_RET: u32 = 0x06;
pub const BPF_MISC: u32 = 0x07;
pub const BPF_W: u32 = 0x00;
pub const BPF_H: u32 = 0x08;
pub const BPF_B: u32 = 0x10;
pub const BPF_ABS: u32 = 0x20;
pub const BPF_X: u32 = 0x08;
pub const BPF_MUL: u32 = 0x20;
pub const BPF_XOR: u32 = 0xa0;
pub const BPF_JA: u32 = 0x00;
pub const BPF_JEQ: u32 = 0x10;
pub const BPF_JGE: u32 = 0x30;
pub const BPF_TAX: u32 = 0x00;
pub const SKF_NET_OFF: i32 = -0x10_0000;
const SO_ATTACH_REUSEPORT_CBPF: i32 = 51;

/// One instruction (`sock_filter`).
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Instruction {
    pub code: u16,
    pub jt: u8,
    pub jf: u8,
    pub k: u32,
}

/// Length and address of a program (`sock_fprog`).
#[repr(C)]
struct Program(u16, *const Instruction);

/// Let a program return the index of the socket that gets each datagram for the port of `socket`.
pub fn attach(socket: RawFd, program: &[Instruction]) -> io::Result<()> {
    if !is_linux() {
        return Err(io::ErrorKind::Unsupported.into());
    }
    set_option(socket, libc::SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF, Program(program.len() as u16, program.as_ptr()))
}
