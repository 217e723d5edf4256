//! Python classes that select gossip targets, at random or with a preference for the local zone.

use palaver_gossip as gossip;
use palaver_toolkit as toolkit;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyList, PyTuple, PyType};

use crate::arguments::{NativeObjectArgument, initialize};
use crate::convert::{count, seed_or_random, with_rule};
use crate::error::CoreResult;
use crate::gossip::metadata::NodeMetadata;
use crate::integers;
use crate::listed::numbers;
use crate::lock::GilAwareMutex;
use crate::toolkit::node::Node;

/// Random selection of gossip targets.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct FanoutStrategy(GilAwareMutex<toolkit::FanoutStrategy>);

#[pymethods]
impl FanoutStrategy {
    #[new]
    #[pyo3(signature = (*, seed = None))]
    fn new(#[pyo3(from_py_with = integers::maybe_seed)] seed: Option<u64>) -> PyResult<Self> {
        Ok(Self(GilAwareMutex::new(toolkit::FanoutStrategy::new(seed_or_random(seed)?))))
    }

    #[pyo3(signature = (nodes, k, *, weights = None))]
    fn select_targets<'py>(
        &self,
        py: Python<'py>,
        nodes: &Bound<'py, PyAny>,
        k: &Bound<'py, PyAny>,
        weights: Option<&Bound<'py, PyAny>>,
    ) -> CoreResult<Bound<'py, PyList>> {
        let k = count(k, "targets")?;
        select(nodes, weights, |nodes, weights| Ok(self.0.lock(py).select(nodes.len(), k, weights)?))
    }

    fn __repr__(&self) -> &'static str {
        "FanoutStrategy()"
    }
}

/// Selection of gossip peers that prefers nodes in the local availability zone.
#[pyclass(frozen, subclass, module = "palaver.core")]
pub(crate) struct GossipStrategy(GilAwareMutex<(toolkit::FanoutStrategy, gossip::NodeMetadata)>);

#[pymethods]
impl GossipStrategy {
    #[new]
    #[pyo3(signature = (place = None, *, seed = None))]
    fn new(
        place: Option<NativeObjectArgument<'_, NodeMetadata>>,
        #[pyo3(from_py_with = integers::maybe_seed)] seed: Option<u64>,
    ) -> PyResult<Self> {
        let place = place.map(|given| given.0.clone()).unwrap_or_default();
        Ok(Self(GilAwareMutex::new((toolkit::FanoutStrategy::new(seed_or_random(seed)?), place))))
    }

    #[pyo3(signature = (*args, **kwargs))]
    fn __init__(slf: &Bound<'_, Self>, args: &Bound<'_, PyTuple>, kwargs: Option<&Bound<'_, PyDict>>) -> PyResult<()> {
        initialize(slf, (args, kwargs), |base| slf.get().0.swap(slf.py(), &base.get().0))
    }

    fn select_peer<'py>(
        &self,
        py: Python<'py>,
        node_list: &Bound<'py, PyAny>,
    ) -> CoreResult<Option<Bound<'py, PyAny>>> {
        Ok(self.select(py, node_list, 1, None, None)?.iter().next())
    }

    #[pyo3(signature = (node_list, k, *, weights = None, place = None))]
    fn select_peers<'py>(
        &self,
        py: Python<'py>,
        node_list: &Bound<'py, PyAny>,
        k: &Bound<'py, PyAny>,
        weights: Option<&Bound<'py, PyAny>>,
        place: Option<NativeObjectArgument<'_, NodeMetadata>>,
    ) -> CoreResult<Bound<'py, PyList>> {
        self.select(py, node_list, count(k, "peers")?, weights, place.map(|given| given.0.clone()))
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        format!("GossipStrategy({})", NodeMetadata(self.0.lock(py).1.clone()).__repr__())
    }
}

impl GossipStrategy {
    fn select<'py>(
        &self,
        py: Python<'py>,
        node_list: &Bound<'py, PyAny>,
        k: usize,
        weights: Option<&Bound<'py, PyAny>>,
        place: Option<gossip::NodeMetadata>,
    ) -> CoreResult<Bound<'py, PyList>> {
        let place = place.unwrap_or_else(|| self.0.lock(py).1.clone());
        select(node_list, weights, |nodes, weights| {
            if place.zone().is_empty() {
                return Ok(self.0.lock(py).0.select(nodes.len(), k, weights)?);
            }
            // Before the lock is taken, because reading an attribute can run Python code.
            let local: Vec<bool> = nodes.iter().map(|node| is_at(&node, &place)).collect::<CoreResult<_>>()?;
            Ok(self.0.lock(py).0.select_zoned(&local, k, weights)?)
        })
    }
}

/// Return whether `node` is a Node, ProductionNode or Member in the region and zone of `place`.
fn is_at(node: &Bound<'_, PyAny>, place: &gossip::NodeMetadata) -> CoreResult<bool> {
    static MEMBER: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    let py = node.py();
    Ok(if let Ok(node) = node.cast::<Node>() {
        node.get().record().metadata.0 == *place
    } else {
        node.is_instance(MEMBER.import(py, module_name!("events"), "Member")?)?
            && node.getattr(intern!(py, "zone"))?.eq(place.zone())?
            && node.getattr(intern!(py, "region"))?.eq(place.region())?
    })
}

/// Return the elements of `nodes` at the indices that `choose` returns. `choose` gets the nodes as a list, and the weights if given.
fn select<'py>(
    nodes: &Bound<'py, PyAny>,
    weights: Option<&Bound<'py, PyAny>>,
    choose: impl FnOnce(&Bound<'py, PyList>, Option<&[f64]>) -> CoreResult<Vec<usize>>,
) -> CoreResult<Bound<'py, PyList>> {
    let nodes = to_list(nodes)?;
    let weights = weights.map(|given| numbers(given, nodes.len(), "weight")).transpose()?;
    let picks = choose(&nodes, weights.as_deref())?.into_iter().map(|index| nodes.get_item(index));
    Ok(PyList::new(nodes.py(), picks.collect::<PyResult<Vec<_>>>()?)?)
}

/// Convert an iterable to a Python list, without copying if it already is one.
fn to_list<'py>(nodes: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyList>> {
    if let Ok(list) = nodes.cast_exact::<PyList>() {
        return Ok(list.clone());
    }
    let items = nodes.try_iter().map_err(|error| with_rule(error, "nodes must be an iterable", nodes))?;
    PyList::new(nodes.py(), items.collect::<PyResult<Vec<_>>>()?)
}
