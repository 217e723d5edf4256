//! Python functions that list and run the fault scenarios of the cluster simulator.

use std::collections::BTreeMap;
use std::sync::mpsc::sync_channel;
use std::thread;

use palaver_sim::{Options, Report, Rival, Scenario, run};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::convert::{NumberArgument, TextArgument, wrong_type};
use crate::error::{ArgumentError, CoreException, CoreResult};
use crate::integers;

/// Stack size of the simulation's thread in bytes, like that of a main thread.
const STACK_BYTES: usize = 8 << 20;

macro_rules! scenarios {
    ($($name:literal),+) => {
        &[$(($name, include_str!(concat!("../../../lab/sim/scenarios/", $name, ".toml")))),+]
    };
}

const SCENARIOS: &[(&str, &str)] = scenarios! {
    "blocked", "bootstrap", "chaos", "crash-100", "crash-1000", "crash-4500", "crash-loop", "crash-most",
    "disposable", "flip-flop", "idle", "lone-survivor", "lossy-members", "mass-restart", "one-way", "partition",
    "rumour", "rumour-lossy", "semi-detached", "stopped"
};

/// Return the built-in scenarios of docs/internals/gossip.md as TOML by name.
#[pyfunction]
pub(crate) fn simulation_scenarios() -> BTreeMap<&'static str, &'static str> {
    SCENARIOS.iter().copied().collect()
}

/// Simulate a cluster in virtual time through the faults of a scenario, with the real engine and a model of the encryption.
#[pyfunction]
#[pyo3(signature = (scenario, nodes = None, seed = 1, *, rules = TextArgument("palaver"), sample_every = NumberArgument(1.0), progress = None), text_signature = "(scenario, nodes=None, seed=1, *, rules='palaver', sample_every=1.0, progress=None)")]
pub(crate) fn simulate<'py>(
    py: Python<'py>,
    scenario: TextArgument<'_>,
    #[pyo3(from_py_with = integers::maybe_nodes)] nodes: Option<usize>,
    #[pyo3(from_py_with = integers::seed)] seed: u64,
    rules: TextArgument<'_>,
    sample_every: NumberArgument,
    progress: Option<Py<PyAny>>,
) -> CoreResult<Bound<'py, PyDict>> {
    let (scenario, rules, sample_every) = (scenario.0, rules.0, sample_every.0);
    if let Some(given) = progress.as_ref().map(|given| given.bind(py)).filter(|given| !given.is_callable()) {
        return Err(wrong_type("progress is a callable", given).into());
    }
    let known = simulation_scenarios();
    let text = known.get(scenario).copied().unwrap_or(scenario);
    if !text.contains('=') {
        let names: Vec<&str> = known.into_keys().collect();
        return Err(refused(format!(
            "there is no scenario {scenario:?}: one of {}, or the text of one in TOML",
            names.join(", ")
        )));
    }
    let mut read = Scenario::from_toml(text).map_err(refused)?;
    read.nodes = nodes.unwrap_or(read.nodes);
    read.check().map_err(refused)?;
    if !(sample_every.is_finite() && sample_every >= 0.01) {
        return Err(refused("sample_every is a finite number of seconds from 0.01 on"));
    }
    let rival = match rules {
        "palaver" => None,
        "memberlist" => Some(Rival::Memberlist),
        "swim" => Some(Rival::Swim),
        _ => return Err(refused("rules are one of palaver, memberlist, swim")),
    };
    let options = Options { rival, sample_every: Some(sample_every), ..Options::default() };
    let report = with_progress(py, progress, |report_progress| run(&read, seed, options, report_progress))?;
    Ok(figures(py, &read, rules, &report?)?)
}

/// Run `work` on another thread, while this one handles signals and passes each share of the progress to `progress`. An exception ends the
/// work.
///
/// A callback that attaches to Python would be simpler, but attaching panics or crashes in a daemon thread while the interpreter ends.
fn with_progress<R: Send>(
    py: Python<'_>,
    progress: Option<Py<PyAny>>,
    work: impl FnOnce(&mut dyn FnMut(f64) -> bool) -> R + Send,
) -> PyResult<R> {
    thread::scope(|scope| {
        let (sender, mut shares) = sync_channel(0);
        let worker = thread::Builder::new().name("palaver-sim".to_owned()).stack_size(STACK_BYTES);
        let worker = worker.spawn_scoped(scope, move || work(&mut |share| sender.send(share).is_ok()))?;
        let mut result = Ok(());
        while result.is_ok() {
            let shares = &mut shares;
            let Ok(share) = py.detach(move || shares.recv()) else { break };
            result = py.check_signals().and_then(|()| {
                progress.as_ref().map_or(Ok(()), |callable| callable.bind(py).call1((share,)).map(drop))
            });
        }
        drop(shares);
        let outcome = py.detach(|| worker.join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        result.map(|()| outcome)
    })
}

fn refused(reason: impl std::fmt::Display) -> CoreException {
    ArgumentError::new_err(format!("{reason}; nothing was changed")).into()
}

fn figures<'py>(py: Python<'py>, scenario: &Scenario, rules: &str, report: &Report) -> PyResult<Bound<'py, PyDict>> {
    let dict = PyDict::new(py);
    dict.set_item("title", &scenario.title)?;
    dict.set_item("nodes", scenario.nodes)?;
    dict.set_item("seed", report.seed)?;
    dict.set_item("rules", rules)?;
    dict.set_item("seconds", scenario.seconds)?;
    dict.set_item("measures", &report.measures)?;
    let samples = report.samples.iter().map(|sample| {
        let [least, mean, most] = sample.sizes;
        (sample.at, sample.running, sample.views, least, mean, most)
    });
    dict.set_item("samples", samples.collect::<Vec<_>>())?;
    dict.set_item("spread", &report.spread)?;
    let bars = scenario.bars.iter().map(|bar| {
        let got = report.measures.get(bar.measure.as_str()).copied();
        (bar.measure.as_str(), bar.at_most, got, got.is_some_and(|got| got <= bar.at_most))
    });
    dict.set_item("bars", bars.collect::<Vec<_>>())?;
    Ok(dict)
}
