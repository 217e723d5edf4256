//! All clients, and the commands for them.

use std::collections::{HashMap, hash_map::Entry};
use std::io::{self, BufRead, Write};
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token, Waker};
use str0m::config::DtlsCert;
use str0m::crypto::from_feature_flags;

use crate::caller::{Caller, Failure};
use crate::packet_metadata::Clock;
use crate::sender::{FRAMES, VideoRate};
use crate::totals::Totals;

const COMMAND: Token = Token(usize::MAX);
/// Maximum interval between checks of all clients.
const MAX_WAIT: Duration = Duration::from_millis(50);

pub(crate) struct Callers {
    poll: Poll,
    commands: Receiver<String>,
    address: IpAddr,
    certificate: DtlsCert,
    callers: HashMap<usize, Caller>,
    rate: VideoRate,
    clock: Clock,
    totals: Totals,
}

impl Callers {
    pub(crate) fn new(address: IpAddr) -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), COMMAND)?;
        let (told, commands) = channel();
        thread::spawn(move || {
            for line in io::stdin().lock().lines().map_while(Result::ok) {
                if told.send(line).is_err() || waker.wake().is_err() {
                    return;
                }
            }
            drop(told);
            let _ = waker.wake(); // wakes the main thread, which finds that stdin has ended
        });
        let certificate = from_feature_flags()
            .dtls_provider
            .generate_certificate()
            .ok_or_else(|| io::Error::other("cannot generate a certificate"))?;
        let (clock, totals) = (Clock(Instant::now()), Totals::default());
        Ok(Self {
            poll,
            commands,
            address,
            certificate,
            callers: HashMap::new(),
            rate: VideoRate { bits: 0, frames: FRAMES },
            clock,
            totals,
        })
    }

    /// Run until stdin ends.
    pub(crate) fn run(mut self) -> io::Result<()> {
        let mut events = Events::with_capacity(1024);
        let mut due = Instant::now();
        loop {
            let wait = due.saturating_duration_since(Instant::now());
            match self.poll.poll(&mut events, Some(wait)) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
            for event in &events {
                if let Some(caller) = self.callers.get_mut(&event.token().0) {
                    caller.read(self.clock, &mut self.totals);
                    due = due.min(caller.due(self.rate.bits > 0));
                }
            }
            loop {
                match self.commands.try_recv() {
                    Ok(command) => {
                        let said = match self.execute(&command) {
                            Ok(text) => format!("ok {text}"),
                            Err(why) => format!("failed {why}"),
                        };
                        writeln!(io::stdout(), "{}", said.replace("\r\n", "\t").replace('\n', " "))?;
                        due = Instant::now();
                    }
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return Ok(()),
                }
            }
            if due <= Instant::now() {
                due = self.run_timers();
            }
        }
    }

    /// Run due timers of all clients. Return the time of the next call.
    fn run_timers(&mut self) -> Instant {
        let now = Instant::now();
        let mut next = now + MAX_WAIT;
        for caller in self.callers.values_mut() {
            if caller.due(self.rate.bits > 0) <= now {
                caller.run_timers(self.rate, self.clock, now, &mut self.totals);
            }
            next = next.min(caller.due(self.rate.bits > 0));
        }
        next
    }

    fn execute(&mut self, command: &str) -> Result<String, Failure> {
        let (verb, rest) = command.split_once(' ').unwrap_or((command, ""));
        let (name, text) = rest.split_once(' ').unwrap_or((rest, ""));
        let (number, now) = (|| name.parse::<u32>().map_err(|_| format!("{name:?} is no number")), Instant::now());
        let description = || text.replace('\t', "\r\n");
        match verb {
            "offer" => {
                let (direction, kinds) = text.split_once(' ').unwrap_or((text, ""));
                let kinds: Vec<&str> = kinds.split_whitespace().collect();
                return self.caller(number()? as usize)?.offer(direction == "send", &kinds, now);
            }
            "accept" => self.caller(number()? as usize)?.accept(&description(), now)?,
            "answer" => return self.caller(number()? as usize)?.answer(&description(), now),
            "narrow" => {
                let rate = text.parse().map_err(|_| format!("{text:?} is no rate"))?;
                self.caller(number()? as usize)?.narrow(rate, now);
            }
            "send" => {
                let frames = if text.is_empty() { FRAMES } else { text.parse::<NonZeroU32>()?.get() };
                self.rate = VideoRate { bits: number()?, frames };
                self.callers.values_mut().for_each(|caller| caller.begin(now));
            }
            "deafen" => self.caller(number()? as usize)?.drop_media()?,
            "hang-up" => drop(self.callers.remove(&(number()? as usize))),
            "report" => {
                let connected = self.callers.values().filter(|caller| caller.is_connected).count();
                return Ok(format!("connected={connected} {}", std::mem::take(&mut self.totals)));
            }
            "watch" => return Ok(self.caller(number()? as usize)?.statistics(now).to_string()),
            _ => return Err(format!("there is no command {verb:?}").into()),
        }
        Ok(String::new())
    }

    /// Return the client with this number. Create it if necessary.
    fn caller(&mut self, number: usize) -> Result<&mut Caller, Failure> {
        Ok(match self.callers.entry(number) {
            Entry::Occupied(caller) => caller.into_mut(),
            Entry::Vacant(place) => {
                let mut caller = Caller::new(self.address, &self.certificate, Instant::now())?;
                self.poll.registry().register(&mut caller.socket, Token(number), Interest::READABLE)?;
                place.insert(caller)
            }
        })
    }
}
