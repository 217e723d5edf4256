//! Python class for the region and availability zone of a node.

use palaver_gossip as gossip;
use pyo3::prelude::*;

use crate::convert::TextArgument;
use crate::error::CoreResult;
use crate::pickling::{Reduced, by_constructor};

/// Region and availability zone of a node. Immutable, compared and hashed by value.
#[pyclass(frozen, eq, hash, module = "palaver.core")]
#[derive(PartialEq, Eq, Hash, Clone, Default)]
pub(crate) struct NodeMetadata(pub(crate) gossip::NodeMetadata);

#[pymethods]
impl NodeMetadata {
    #[new]
    #[pyo3(signature = (region = TextArgument(""), zone = TextArgument("")), text_signature = "(region='', zone='')")]
    fn new(region: TextArgument<'_>, zone: TextArgument<'_>) -> CoreResult<Self> {
        Ok(Self(gossip::NodeMetadata::new(region.0, zone.0)?))
    }

    #[getter]
    fn region(&self) -> &str {
        self.0.region()
    }

    #[getter]
    fn zone(&self) -> &str {
        self.0.zone()
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        by_constructor::<Self>(py, (self.region(), self.zone()))
    }

    pub(crate) fn __repr__(&self) -> String {
        format!("NodeMetadata(region={:?}, zone={:?})", self.0.region(), self.0.zone())
    }
}
