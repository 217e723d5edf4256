//! Load generator with thousands of WebSocket clients on one thread, so that the clients are not what is measured.
//!
//! A [`Plan`] describes as data which clients connect, what each sends to join, and which messages flow between them. This crate knows no
//! protocol above WebSocket, so it can test any server. [`Run::start`] runs the plan on its own thread, [`Run::progress`] returns the
//! current state, and [`Run::finish`] waits for the [`Report`].

mod addresses;
mod calls;
mod churn;
mod client;
mod connections;
mod cpu_usage;
mod driver;
mod flow;
mod frame;
mod handshake;
mod limits;
mod plan;
mod progress;
mod reconnecting;
mod report;
mod run;
mod script;
mod stream;
mod traffic;
mod verifier;

pub use plan::{Client, Flow, Inquiry, Message, Pace, Part, Phase, Plan, Returns, Stage, Step, Timing, Tls};
pub use progress::Progress;
pub use report::{Figures, Report};
pub use run::Run;
pub use script::{Request, Routine, Script};
