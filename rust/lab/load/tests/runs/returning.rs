//! Clients that are disconnected during a run.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use palaver_load::{Inquiry, Pace, Part, Report, Returns};
use tungstenite::{Message as Frame, WebSocket};

use super::{bytes, client, close, enters, flow, host, plan, says};

/// Number of messages before a connection ends.
const FEW: usize = 20;

/// Start a server for one client at a time. `hello` is answered with `welcome` and a ticket, and `note N` with `got N`. The last message of
/// a connection arrives, but its answer is only sent when the client reconnects with the ticket. A server that `forgets` refuses that.
fn server(forgets: bool) -> SocketAddr {
    let (mut missed, mut ticket) = (String::new(), 0);
    host(move |mut socket| {
        if let Some(last) = serve(&mut socket, ticket, &missed, forgets) {
            missed = last;
            close(socket, "the room has moved");
        }
        ticket += 1;
    })
}

/// Serve one connection. Return the answer that the client misses, if the connection must end.
fn serve(socket: &mut WebSocket<TcpStream>, ticket: usize, missed: &str, forgets: bool) -> Option<String> {
    let mut notes = 0;
    loop {
        let Frame::Text(text) = socket.read().ok()? else { continue };
        let answer = match text.split(' ').collect::<Vec<_>>()[..] {
            ["hello"] => format!("welcome ticket=\"{ticket}\""),
            ["back", _] if forgets => "error why=\"unknown\" never".into(),
            ["back", old] => {
                assert_eq!(old.parse(), Ok(ticket - 1), "it is the latest");
                format!("welcome ticket=\"{ticket}\" missed {missed}")
            }
            ["fence"] => "fenced".into(),
            ["note", number] => {
                notes += 1;
                if notes == FEW {
                    return Some(format!("got {number}"));
                }
                format!("got {number}")
            }
            _ => "error why=\"unknown word\"".into(),
        };
        socket.send(Frame::text(answer)).ok()?;
    }
}

fn carried_out(forgets: bool, pace: Pace) -> Report {
    let mut client = client("hello");
    client.back = Some(enters(says("back ", Some(Part::Ticket))));
    let mut flow = flow(0, 0, says("note ", Some(Part::Number)));
    flow.inquiry = Some(Inquiry { fence: says("fence", None), fenced: bytes("fenced"), requests: Vec::new() });
    let mut plan = plan(server(forgets), vec![client], vec![flow], pace);
    plan.moved = Some(4001);
    plan.returns = Some(Returns { codes: vec![4001], ticket: b"ticket=\"".to_vec(), never: b"never".to_vec() });
    plan.timing.measure = Duration::from_millis(600);
    super::carried_out(plan)
}

#[test]
fn a_disconnected_load_client_resumes_without_losing_messages() {
    for pace in [Pace::Open { rate: 200.0 }, Pace::Closed { window: 1 }] {
        let report = carried_out(false, pace);
        let stage = &report.stages[0];
        let [(4001, ends)] = report.closes[..] else { panic!("{report:?}") };
        assert!(ends >= 2, "{report:?}");
        assert_eq!(report.pauses.iter().map(|(_, count)| count).sum::<u64>(), ends);
        assert_eq!((report.anew, report.errors.len()), (0, 0));
        assert_eq!((stage.lost, stage.left_out, stage.undrained), (0, 0, 0));
        if matches!(pace, Pace::Open { .. }) {
            let owed = stage.arrived + stage.cut + stage.overdue;
            assert!(owed >= 119, "what was due meanwhile is sent afterwards: {stage:?}");
        } else {
            assert_eq!(stage.cut, 0, "one at a time, and each had come through");
        }
    }
}

#[test]
fn a_load_client_starts_a_new_session_if_the_server_rejects_its_resume() {
    let report = carried_out(true, Pace::Open { rate: 200.0 });
    let [(4001, ends)] = report.closes[..] else { panic!("{report:?}") };
    assert!(ends >= 2 && report.anew == ends, "{report:?}");
    assert_eq!(report.errors, []);
}
