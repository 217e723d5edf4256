//! Recording of one node's inputs. Replaying them to an identical engine measures that node's cost without the rest of the cluster.

use std::net::SocketAddr;

use palaver_gossip::Error;
use palaver_gossip::engine::{ClockReading, Command, Engine, Input, Output};

/// All inputs of one node with their times.
#[derive(Debug)]
pub struct Recording {
    node: usize,
    inputs: Vec<(ClockReading, RecordedInput)>,
}

#[derive(Debug)]
enum RecordedInput {
    Datagram(SocketAddr, Vec<u8>),
    Stream(SocketAddr, Vec<u8>),
    Deadline,
    Command(Command),
}

impl Recording {
    /// Create an empty recording for the node with this index.
    pub fn of(node: usize) -> Self {
        Self { node, inputs: Vec::new() }
    }

    pub(crate) fn note(&mut self, node: usize, input: &Input<'_>, moment: ClockReading) {
        if node == self.node {
            let node_event = match input {
                Input::Datagram { from, bytes } => RecordedInput::Datagram(*from, bytes.to_vec()),
                Input::Stream { from, bytes } => RecordedInput::Stream(*from, bytes.to_vec()),
                Input::Deadline => RecordedInput::Deadline,
                Input::Command(command) => RecordedInput::Command(command.clone()),
            };
            self.inputs.push((moment, node_event));
        }
    }

    /// Pass all inputs to `engine` in their original order, and each datagram it sends to `sent`. Returns the number of inputs.
    pub fn replay(&self, engine: &mut Engine, mut sent: impl FnMut(&[u8])) -> Result<usize, Error> {
        let mut output = Output::default();
        for (moment, node_event) in &self.inputs {
            let input = match node_event {
                RecordedInput::Datagram(from, bytes) => Input::Datagram { from: *from, bytes },
                RecordedInput::Stream(from, bytes) => Input::Stream { from: *from, bytes },
                RecordedInput::Deadline => Input::Deadline,
                RecordedInput::Command(command) => Input::Command(command.clone()),
            };
            engine.handle(input, *moment, &mut output)?;
            output.datagrams.iter().for_each(|datagram| sent(&datagram.bytes));
            output.clear();
        }
        Ok(self.inputs.len())
    }
}
