//! Runs against a server with a rate limit, which drops notifications silently, and refuses requests with a reason and a time to wait.

use std::net::TcpStream;
use std::time::Duration;

use palaver_load::{Inquiry, Message, Pace, Part, Report};
use tungstenite::{Message as Frame, WebSocket};

use super::{bytes, client, flow, host, plan, says};

/// Serve one client. `hello` is answered with `welcome`, and `fence` with `fenced`. The first three `note N` return as `got N`, and the
/// others are dropped. Every third `ask N` returns, and the others are refused.
fn serve(mut socket: WebSocket<TcpStream>) {
    let (mut notes, mut asked) = (0, 0);
    while let Ok(Frame::Text(text)) = socket.read() {
        let words: Vec<&str> = text.split(' ').collect();
        let answer = match words[..] {
            ["hello"] => "welcome".into(),
            ["fence"] => "fenced".into(),
            ["note", number] => {
                notes += 1;
                if notes > 3 {
                    continue;
                }
                format!("got {number}")
            }
            ["ask", number] => {
                asked += 1;
                if asked % 3 == 0 {
                    format!("got {number}")
                } else {
                    format!("error why=\"slow\" number={number}, after=5,")
                }
            }
            _ => return,
        };
        if socket.send(Frame::text(answer)).is_err() {
            return;
        }
    }
}

fn numbered(word: &str) -> Message {
    says(word, Some(Part::Number))
}

/// Run one client that receives its own messages.
fn carried_out(first: &str, requests: Vec<Message>, burst: u32, pace: Pace) -> Report {
    let mut flow = flow(0, 0, numbered(first));
    flow.burst = burst;
    flow.inquiry = Some(Inquiry { fence: says("fence", None), fenced: bytes("fenced"), requests });
    let mut plan = plan(host(serve), vec![client("hello")], vec![flow], pace);
    plan.timing.measure = Duration::from_secs(1);
    super::carried_out(plan)
}

#[test]
fn closed_loop_load_generator_switches_to_rpc_requests_after_a_lost_notification() {
    let report = carried_out("note ", vec![numbered("ask ")], 1, Pace::Closed { window: 1 });
    let stage = &report.stages[0];
    assert_eq!((stage.lost, stage.undrained), (1, 0), "the fourth notification vanished");
    let (since, arrived) = stage.limited.expect("it was");
    assert!(since >= 200_000_000 && arrived >= 2 && arrived <= stage.in_time, "{stage:?}");
    assert!(stage.refused.abs_diff(2 * arrived) <= 2, "two of three requests were refused: {stage:?}");
    let [(why, count, _, after)] = &report.errors[..] else { panic!("one reason: {:?}", report.errors) };
    assert_eq!((why.as_str(), *count, *after), ("slow", stage.refused, Some(5)));
}

#[test]
fn closed_loop_load_generator_backs_off_for_the_sum_of_the_servers_retry_delays() {
    let report = carried_out("ask ", vec![], 3, Pace::Closed { window: 1 });
    let stage = &report.stages[0];
    assert_eq!((stage.lost, stage.undrained), (0, 0));
    assert!(stage.refused.abs_diff(2 * stage.arrived) <= 2, "two of each burst were refused: {stage:?}");
    assert!(stage.sent <= 3 * (1000 / 10 + 1), "each burst was followed by 10 ms: {stage:?}");
}

#[test]
fn open_loop_load_generator_does_not_back_off_and_counts_rejected_requests() {
    let report = carried_out("note ", vec![numbered("ask ")], 1, Pace::Open { rate: 100.0 });
    let stage = &report.stages[0];
    assert!(stage.sent >= 90, "{stage:?}");
    assert!(stage.lost >= 20 && stage.refused >= 10, "{stage:?}");
    assert_eq!(stage.undrained, 0);
    // Messages sent just before the measurement can be lost during it.
    assert!(stage.sent.abs_diff(stage.arrived + stage.refused + stage.lost) <= 3, "{stage:?}");
}
