//! Tests of simulated clusters. They share one executable, because linking each takes seconds.
#![allow(clippy::unwrap_used)]

mod admission;
mod anti_entropy;
mod attacks;
mod bans;
mod broadcasts;
mod clock_jumps;
mod disposable;
mod engine;
mod flaps;
mod heal;
mod histories;
mod idle;
mod joins;
mod messages;
mod mutations;
mod programs;
mod promises;
mod scenarios;
mod self_view;
mod shared_map;
mod tags;
mod time;
mod topics;
mod twins;
mod verdicts;
mod versions;
