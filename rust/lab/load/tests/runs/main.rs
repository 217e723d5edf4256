//! Runs against small servers, which use another WebSocket library (tungstenite).

mod limits;
mod relay;
mod returning;

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use palaver_load::{Client, Flow, Message, Pace, Part, Plan, Report, Run, Stage, Step, Timing};
use tungstenite::{Utf8Bytes, WebSocket, protocol::CloseFrame};

/// Start a server that passes each connection to `serve`. Return its address.
fn host(mut serve: impl FnMut(WebSocket<TcpStream>) + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let address = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        for stream in listener.incoming() {
            serve(tungstenite::accept(stream.expect("accepting works")).expect("it upgrades"));
        }
    });
    address
}

/// Close a connection with code 4001 and this reason, and wait for the client.
fn close(mut socket: WebSocket<TcpStream>, reason: &str) {
    let _ = socket.close(Some(CloseFrame { code: 4001.into(), reason: Utf8Bytes::from(reason) }));
    while socket.read().is_ok() {}
}

fn bytes(text: &str) -> Arc<[u8]> {
    Arc::from(text.as_bytes())
}

/// Return a text message with an optional placeholder at its end.
fn says(text: &str, gap: Option<Part>) -> Message {
    Message { parts: [Part::Bytes(bytes(text))].into_iter().chain(gap).collect(), binary: false }
}

/// Return a step that sends a message and expects `welcome`.
fn enters(said: Message) -> Step {
    Step { send: Some(said), expect: bytes("welcome"), capture: None }
}

fn client(first: &str) -> Client {
    Client {
        target: Arc::from("/"),
        headers: Arc::from(""),
        opening: vec![enters(says(first, None))],
        back: None,
        goodbye: None,
        source: None,
        reads: true,
        words: Vec::new(),
        churns: None,
    }
}

/// Return a flow whose delivered messages contain `got`.
fn flow(sender: usize, receiver: usize, message: Message) -> Flow {
    Flow {
        stage: 0,
        sender,
        receivers: vec![receiver],
        messages: vec![message],
        prologue: None,
        epilogue: None,
        arrival: bytes("got"),
        reply: None,
        burst: 1,
        limit: None,
        inquiry: None,
    }
}

fn plan(address: SocketAddr, clients: Vec<Client>, flows: Vec<Flow>, pace: Pace) -> Plan {
    Plan {
        address,
        other_hosts: Vec::new(),
        host: address.to_string(),
        tls: None,
        clients,
        stages: vec![Stage { name: "notes".into(), pace }],
        flows,
        scripts: Vec::new(),
        connecting: 4,
        first_clients: Vec::new(),
        error: b"error".to_vec(),
        reason: b"why=\"".to_vec(),
        refused: b"number=".to_vec(),
        after: b"after=".to_vec(),
        moved: None,
        numbered: None,
        returns: None,
        timing: Timing {
            connect: Duration::from_secs(10),
            settle: Duration::from_millis(20),
            warm_up: Duration::ZERO,
            measure: Duration::from_millis(300),
            drain: Duration::from_secs(5),
            rounds: false,
        },
    }
}

fn carried_out(plan: Plan) -> Report {
    finished(Run::start(plan).expect("the plan is sound"))
}

fn finished(mut run: Run) -> Report {
    run.finish().expect("it was started").expect("the kernel lets it")
}
