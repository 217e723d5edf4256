//! Runs against a small relay.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use palaver_load::{Client, Flow, Message, Pace, Part, Phase, Plan, Run, Step};
use tungstenite::{Message as Frame, WebSocket};

use super::{bytes, carried_out, close, finished, host, says};

/// Start a relay. `hello` is answered with `welcome "NAME"`. `to NAME TEXT` is delivered as `got TEXT`, and answered with `ok`. `deny` is
/// refused, `note N` is refused as `noted N`, and `bye` closes the connection.
fn relay() -> SocketAddr {
    let seats: Arc<Mutex<Vec<Sender<String>>>> = Arc::default();
    host(move |socket| {
        let seats = seats.clone();
        thread::spawn(move || serve(socket, &seats));
    })
}

fn serve(mut socket: WebSocket<TcpStream>, seats: &Mutex<Vec<Sender<String>>>) {
    socket.get_ref().set_read_timeout(Some(Duration::from_millis(1))).expect("a timeout can be set");
    let (inbox, waiting) = channel();
    let name = {
        let mut seats = seats.lock().expect("nobody panics");
        seats.push(inbox);
        seats.len() - 1
    };
    loop {
        while let Ok(text) = waiting.try_recv() {
            if socket.send(Frame::text(text)).is_err() {
                return;
            }
        }
        let text = match socket.read() {
            Ok(Frame::Text(text)) => text,
            Ok(_) => continue,
            Err(tungstenite::Error::Io(error)) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
            Err(_) => return,
        };
        let words: Vec<&str> = text.splitn(3, ' ').collect();
        let answer = match words[..] {
            ["hello"] => format!("welcome \"{name}\""),
            ["to", other, body] => {
                let other: usize = other.parse().expect("names are numbers");
                let _ = seats.lock().expect("nobody panics")[other].send(format!("got {body}"));
                "ok".into()
            }
            ["note", number] => format!("error why=\"noted {number}\""),
            ["bye"] => {
                let _ = socket.close(None);
                continue;
            }
            _ => "error why=\"unknown word\"".into(),
        };
        if socket.send(Frame::text(answer)).is_err() {
            return;
        }
    }
}

/// Start a server that reads one message from each client, then closes the connection with code 4001 and this reason.
fn door(reason: String) -> SocketAddr {
    host(move |mut socket| {
        let _ = socket.read();
        let own = socket.get_ref().local_addr().expect("it is connected");
        close(socket, &reason.replace("{self}", &own.to_string()));
    })
}

fn client(first: &str) -> Client {
    let mut client = super::client(first);
    client.opening[0].capture = Some(bytes("welcome \""));
    client.goodbye = Some(says("bye", None));
    client
}

fn flow(sender: usize, receiver: usize, size: usize) -> Flow {
    let body = format!(" {}", "x".repeat(size));
    let parts = vec![Part::Bytes(bytes("to ")), Part::Captured(receiver), Part::Bytes(bytes(&body)), Part::Number];
    let flow = super::flow(sender, receiver, Message { parts, binary: false });
    Flow { reply: Some(bytes("ok")), ..flow }
}

fn plan(clients: Vec<Client>, flows: Vec<Flow>, pace: Pace) -> Plan {
    let mut plan = super::plan(relay(), clients, flows, pace);
    plan.timing.warm_up = Duration::from_millis(50);
    plan
}

#[test]
fn closed_loop_load_generator_measures_the_latency_of_each_message_between_pairs_of_clients() {
    let flows = vec![flow(0, 1, 2000), flow(2, 3, 70_000)];
    let report = carried_out(plan(vec![client("hello"); 4], flows, Pace::Closed { window: 1 }));
    let figures = &report.stages[0];
    assert_eq!((report.ready, report.failed, report.errors.len(), report.closes.len()), (4, 0, 0, 0));
    assert!(figures.arrived > 2);
    assert_eq!(figures.lost, 0);
    assert!(figures.arrived.abs_diff(figures.replies) <= 2);
    assert_eq!(figures.latency.iter().map(|(_, count)| count).sum::<u64>(), figures.arrived);
    assert!(report.cpu > 0 && report.measured >= 300_000_000);
}

#[test]
fn open_loop_load_generator_sends_at_the_configured_rate_and_records_the_lateness_of_each_message() {
    let report = carried_out(plan(vec![client("hello"); 2], vec![flow(0, 1, 10)], Pace::Open { rate: 1000.0 }));
    let figures = &report.stages[0];
    assert!(figures.sent >= 290, "it sent {}", figures.sent);
    assert_eq!((figures.lost, figures.left_out), (0, 0));
    assert_eq!(figures.lateness.iter().map(|(_, count)| count).sum::<u64>(), figures.sent);
}

#[test]
fn load_clients_send_a_final_message_with_the_last_sequence_number_they_received() {
    let mut limited = flow(0, 1, 10);
    limited.limit = Some(3);
    limited.epilogue = Some(says("note ", Some(Part::Seen)));
    let mut plan = plan(vec![client("hello"); 2], vec![limited], Pace::Closed { window: 1 });
    plan.numbered = Some(b"xxxxxxxxxx".to_vec());
    let report = carried_out(plan);
    let mut noted: Vec<(&str, u64)> = report.errors.iter().map(|(why, count, ..)| (why.as_str(), *count)).collect();
    noted.sort_unstable();
    assert_eq!(noted, [("noted ", 1), ("noted 3", 1)], "the sender was told no number");
}

#[test]
fn load_generator_excludes_warm_up_messages_from_the_measurement() {
    let people = vec![client("hello"), client("hello")];
    let stage = &carried_out(plan(people, vec![flow(0, 1, 10)], Pace::Closed { window: 100 })).stages[0];
    assert!(stage.sent > 0);
    assert_eq!((stage.arrived, stage.replies), (stage.sent, stage.sent));
}

#[test]
fn churning_load_clients_connect_and_disconnect_repeatedly() {
    let churning = Client { churns: Some(0), ..client("hello") };
    let report = carried_out(plan(vec![churning; 3], vec![], Pace::Churn { rate: None }));
    let (came, got_in) = (report.stages[0].sent, report.stages[0].arrived);
    assert!(got_in > 3);
    assert!(came + 3 >= got_in && came <= got_in + 3, "but for those on their way: {came} came, {got_in} got in");
    assert_eq!((report.ready, report.failed, report.errors.len()), (0, 0, 0));
}

#[test]
fn a_reconnecting_load_test_client_fills_its_message_template_with_the_next_value_each_time() {
    let mut churning = Client { churns: Some(0), ..client("hello") };
    churning.words = ["a", "b", "c"].map(bytes).to_vec();
    let said = says("note ", Some(Part::Word));
    churning.opening.insert(0, Step { send: Some(said), expect: bytes("noted c"), capture: None });
    let mut plan = plan(vec![churning], vec![], Pace::Churn { rate: None });
    plan.timing.measure = Duration::from_secs(1);
    let report = carried_out(plan);
    assert!(report.stages[0].arrived >= 1, "every third time it got in: {report:?}");
    let refused: Vec<&str> = report.errors.iter().map(|(why, ..)| why.as_str()).collect();
    assert_eq!(refused, ["noted a", "noted b"]);
}

#[test]
fn load_generator_reports_a_rejected_client_with_the_reason() {
    let report = carried_out(plan(vec![client("hello"), client("what")], vec![], Pace::Churn { rate: None }));
    assert_eq!((report.ready, report.failed), (1, 1));
    assert_eq!(report.errors, [("unknown word".into(), 1, "error why=\"unknown word\"".into(), None)]);
}

#[test]
fn load_generator_skips_message_flows_to_a_rejected_client() {
    let flows = vec![flow(0, 1, 10)];
    let report = carried_out(plan(vec![client("hello"), client("what")], flows, Pace::Open { rate: 100.0 }));
    let why: Vec<&str> = report.errors.iter().map(|(why, ..)| why.as_str()).collect();
    assert_eq!((report.stages[0].sent, why), (0, vec!["unknown word"]));
    assert!(report.stages[0].left_out > 0, "the stage says what is missing");
}

#[test]
fn load_generator_reports_an_unreachable_server_as_connection_refused() {
    let mut nowhere = plan(vec![client("hello")], vec![], Pace::Churn { rate: None });
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    nowhere.address = listener.local_addr().expect("it is bound");
    drop(listener);
    let report = carried_out(nowhere);
    assert_eq!((report.failed, report.errors[0].0.as_str()), (1, "connection refused"));
    assert_eq!(report.measured, 0, "there is nothing to wait for");
}

#[test]
fn stopping_a_load_test_ends_it_early() {
    let mut long = plan(vec![client("hello"); 2], vec![flow(0, 1, 10)], Pace::Closed { window: 1 });
    long.timing.measure = Duration::from_secs(3600);
    let mut run = Run::start(long).expect("the plan is sound");
    while run.progress().arrived == 0 {
        thread::yield_now();
    }
    run.stop();
    let report = run.finish().expect("it was started").expect("the kernel lets it");
    assert!(report.stopped);
    assert!(run.finish().is_none());
}

#[test]
fn load_test_rounds_start_on_request_and_report_separate_statistics() {
    let mut plan = plan(vec![client("hello"); 2], vec![flow(0, 1, 10)], Pace::Closed { window: 1 });
    plan.timing.rounds = true;
    let run = Run::start(plan).expect("the plan is sound");
    while run.progress().phase != Phase::Waiting {
        thread::yield_now();
    }
    assert_eq!((run.progress().sent, run.take_round().is_none()), (0, true));
    let mut arrived = 0;
    for _ in 0..2 {
        run.go();
        let round = loop {
            match run.take_round() {
                Some(round) => break round,
                None => thread::yield_now(),
            }
        };
        let figures = &round.stages[0];
        assert!(figures.in_time > 0 && round.measured >= 300_000_000);
        assert_eq!((round.ready, figures.lost), (2, 0), "everybody stayed");
        arrived += figures.arrived;
    }
    assert!(run.progress().arrived >= arrived, "warming up came on top");
    run.stop();
    let last = finished(run);
    assert_eq!(last.closes, []);
}

#[test]
fn a_redirected_load_client_connects_to_the_new_server() {
    let mut sent = plan(vec![client("hello"); 2], vec![flow(0, 1, 10)], Pace::Closed { window: 1 });
    let relay = sent.address;
    sent.address = door(format!("the room is elsewhere: ws://{relay}/rooms ws://nowhere.invalid/"));
    sent.moved = Some(4001);
    let report = carried_out(sent);
    assert_eq!((report.ready, report.failed, report.errors.len()), (2, 0, 0));
    assert_eq!(report.moves, [(format!("ws://{relay}/rooms"), 2)]);
    assert!(report.stages[0].arrived > 0);
}

#[test]
fn a_redirected_load_test_client_starts_each_new_connection_at_its_original_server() {
    let mut sent = plan(vec![Client { churns: Some(0), ..client("hello") }; 2], vec![], Pace::Churn { rate: None });
    let relay = sent.address;
    sent.address = door(format!("ws://{relay}/"));
    sent.moved = Some(4001);
    let run = Run::start(sent).expect("the plan is sound");
    while run.progress().cycles < 4 {
        thread::yield_now();
    }
    run.stop();
    let report = finished(run);
    let [(_, moves)] = report.moves[..] else { panic!("there is one place: {:?}", report.moves) };
    assert!(moves >= 4, "{moves}");
    assert_eq!(report.errors, []);
}

#[test]
fn load_generator_reports_a_failed_redirect_with_its_target() {
    let report_of = |reason: &str, moved: Option<u16>| {
        let mut sent = plan(vec![client("hello")], vec![], Pace::Closed { window: 1 });
        sent.address = door(reason.into());
        sent.moved = moved;
        let report = carried_out(sent);
        assert_eq!((report.ready, report.failed, report.errors.len()), (0, 1, 1));
        report.errors[0].0.clone()
    };
    assert_eq!(report_of("ws://{self}/", None), "closed with 4001");
    assert_eq!(report_of("draining", Some(4001)), "closed with 4001");
    let circles = report_of("ws://{self}/", Some(4001));
    assert!(circles.starts_with("sent on more than 4 times, at ws://127.0.0.1:"), "{circles}");
    let gone = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let url = format!("ws://{}/", gone.local_addr().expect("it is bound"));
    drop(gone);
    let refused = report_of(&url, Some(4001));
    assert_eq!(refused, format!("connection refused, at {url} where the server had sent it"));
    assert!(report_of("wss://127.0.0.1/", Some(4001)).contains("trusts no certificate"));
}

#[test]
fn a_load_test_plan_without_clients_with_a_zero_rate_or_with_dangling_references_is_rejected() {
    let refused = |plan: Plan| Run::start(plan).err().expect("it breaks a rule");
    let closed = Pace::Closed { window: 1 };
    assert!(refused(plan(vec![], vec![], closed)).contains("needs clients"));
    assert!(refused(plan(vec![client("hello")], vec![flow(0, 1, 1)], closed)).contains("flow 0"));
    assert!(refused(plan(vec![client("hello")], vec![], Pace::Open { rate: 0.0 })).contains("rate"));
    let churning = Client { churns: Some(0), ..client("hello") };
    assert!(refused(plan(vec![churning], vec![], closed)).contains("client 0"));
    let mut speechless = client("hello");
    speechless.opening[0].send = Some(says("", Some(Part::Word)));
    assert_eq!(refused(plan(vec![speechless], vec![], closed)), "client 0 says a word and has none");
}
