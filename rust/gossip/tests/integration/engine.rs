//! The engine from a caller's perspective: its clock, and admission at runtime.

use palaver_gossip::engine::{
    AdmissionPolicy, ClockReading, Command, Engine, EngineConfig, Identity, Input, Output, sign_ticket,
};
use palaver_gossip::{ClusterTag, Error, KeyManager, NodeMetadata, Time};

fn at(seconds: f64) -> ClockReading {
    ClockReading { now: Time::new(seconds).expect("finite, not negative"), unix_millis: 1_000 }
}

fn identity(seed: u8) -> Identity {
    Identity {
        keys: KeyManager::from_seed(&[seed; 32]),
        name: String::new(),
        address: "127.0.0.1:7882".parse().unwrap(),
        metadata: NodeMetadata::default(),
        incarnation: 1,
        ceiling: None,
        exchange_secret: [3; 32],
        ticket: None,
    }
}

fn engine(seed: u8, now: ClockReading) -> Engine {
    Engine::new(EngineConfig::new("c", AdmissionPolicy::open()), identity(seed), 7, now).unwrap()
}

#[test]
fn reported_heartbeat_times_use_the_callers_clock_after_a_stall() {
    let mut engine = engine(1, at(1.0));
    for now in [2.0, 3_600.0] {
        engine.handle(Input::Deadline, at(now), &mut Output::default()).unwrap();
        assert_eq!(engine.members()[0].last_heartbeat, at(now).now);
    }
}

#[test]
fn a_new_node_accepts_the_record_of_a_node_that_was_suspended() {
    let morning = |seconds| ClockReading { unix_millis: 10 * 3_600_000, ..at(seconds) };
    let (mut sleeper, mut newcomer) = (engine(1, at(1.0)), engine(2, morning(1.0)));
    let mut output = Output::default();
    for quarter in 0..60_u8 {
        sleeper.handle(Input::Deadline, morning(2.0 + f64::from(quarter) / 4.0), &mut output).unwrap();
    }
    newcomer.handle(Input::Command(Command::Restore(sleeper.snapshot())), morning(17.0), &mut output).unwrap();
    assert!(newcomer.member(&sleeper.id()).is_some());
}

#[test]
fn a_renewed_admission_ticket_replaces_the_old_one_in_the_node_record_without_a_new_incarnation() {
    let authority = KeyManager::from_seed(&[1; 32]);
    let admission = AdmissionPolicy::Authorities(vec![*authority.public_key().as_bytes()]);
    let own = identity(2);
    let key = *own.keys.public_key().as_bytes();
    let ticket = |not_after| sign_ticket(&authority, ClusterTag::of("c"), &key, not_after);
    let identity = Identity { ticket: Some(ticket(100)), ..own };
    let mut engine = Engine::new(EngineConfig::new("c", admission), identity, 7, at(1.0)).unwrap();
    let shows =
        |engine: &Engine, not_after| engine.snapshot().windows(64).any(|window| window == ticket(not_after).signature);
    assert!(shows(&engine, 100));
    let renewal = Input::Command(Command::SetTicket(ticket(200)));
    engine.handle(renewal, at(1.0), &mut Output::default()).unwrap();
    assert!(shows(&engine, 200) && !shows(&engine, 100));
    assert_eq!(engine.incarnation(), 1, "a new ticket is no new life");
}

#[test]
fn cluster_admission_policy_rejects_an_empty_authority_list_and_authorities_mixed_with_other_keys() {
    let key = [1; 32];
    let of = |authorities, members: Option<[_; 1]>, administrators| {
        AdmissionPolicy::of(authorities, members.map(Into::into), administrators)
    };
    assert_eq!(of(None, None, vec![]), Ok(AdmissionPolicy::open()));
    assert_eq!(of(Some(vec![key]), None, vec![]), Ok(AdmissionPolicy::Authorities(vec![key])));
    assert_eq!(of(Some(vec![]), None, vec![]), Err(Error::NoAuthority));
    assert_eq!(of(Some(vec![key]), None, vec![key]), Err(Error::AuthoritiesAlone));
    assert_eq!(of(Some(vec![key]), Some([key]), vec![]), Err(Error::AuthoritiesAlone));
}

#[test]
fn a_minimum_probe_timeout_above_the_maximum_is_rejected() {
    let mut config = EngineConfig::new("c", AdmissionPolicy::open());
    config.probe_timeout_min = config.probe_timeout_max;
    assert!(config.check().is_ok());
    config.probe_timeout_min *= 2.0;
    assert!(config.check().unwrap_err().to_string().contains("probe_timeout_min"));
}
