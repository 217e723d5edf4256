//! The `palaver-soak [COUNT] [FIRST]` command, which checks the cluster's guarantees in random histories.

use std::io::IsTerminal;
use std::process::ExitCode;

use palaver_sim::{owner_promises, promises, stream_promises};

fn main() -> ExitCode {
    let mut numbers = std::env::args().skip(1).map(|text| text.parse::<u64>());
    let (Ok(count), Ok(first)) = (numbers.next().unwrap_or(Ok(10_000)), numbers.next().unwrap_or(Ok(0))) else {
        eprintln!("usage: palaver-soak [COUNT] [FIRST]: how many histories, and the seed of the first; 10000 and 0");
        return ExitCode::FAILURE;
    };
    let watched = std::io::stderr().is_terminal();
    let mut broken = 0_u64;
    for done in 0..count {
        let seed = first.saturating_add(done);
        let result = promises::check(seed, |_| {}).and_then(|()| stream_promises::check(seed));
        if let Err(what) = result.and_then(|()| owner_promises::check(seed)) {
            broken += 1;
            println!("{what}");
        }
        if watched && (done + 1) % 10 == 0 {
            eprint!("\r{} of {count} histories, {broken} broke a promise ", done + 1);
        }
    }
    if watched {
        eprintln!();
    }
    println!("{broken} of {count} histories broke a promise");
    if broken == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
