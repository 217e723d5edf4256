//! Python base class for the offer/answer state machine of two peers.

use palaver_signaling::{self as signaling, GlareRole, SdpAnswerOutcome, SdpOfferOutcome};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple};
use pyo3::{PyTraverseError, PyVisit};

use crate::error::CoreResult;

/// Base class with the offer/answer state of two peers (RFC 3264, RFC 8829 § 4.1).
#[pyclass(subclass, module = "palaver.core")]
#[derive(Default)]
pub(crate) struct OfferAnswer {
    pub(crate) exchange: signaling::OfferAnswer,
    #[pyo3(get, set)]
    pub(crate) has_early: bool,
    #[pyo3(get, set)]
    pub(crate) is_guarded: bool,
    #[pyo3(get, set)]
    pub(crate) is_over: bool,
    #[pyo3(get, set)]
    pub(crate) news: Option<Py<PyList>>,
}

const fn side(is_larger: bool) -> GlareRole {
    if is_larger { GlareRole::Larger } else { GlareRole::Smaller }
}

#[pymethods]
impl OfferAnswer {
    #[new]
    #[pyo3(signature = (*_arguments))]
    fn new(_arguments: &Bound<'_, PyTuple>) -> Self {
        Self::default()
    }

    #[getter]
    fn generation(&self) -> i64 {
        self.exchange.generation.map_or(-1, i64::from)
    }

    #[getter]
    const fn is_open(&self) -> bool {
        self.exchange.offerer.is_some()
    }

    #[getter]
    fn offering_side(&self) -> Option<usize> {
        self.exchange.offerer.map(|side| side as usize)
    }

    #[getter]
    fn answering_side(&self) -> Option<usize> {
        self.exchange.answered.map(|(side, _)| side as usize)
    }

    const fn close_offer(&mut self) {
        self.exchange.offerer = None;
    }

    #[getter]
    fn progress<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.exchange.to_bytes())
    }

    #[setter]
    fn set_progress(&mut self, progress: &[u8]) -> CoreResult<()> {
        self.exchange = signaling::OfferAnswer::from_bytes(progress)?;
        Ok(())
    }

    #[pyo3(signature = (by_larger, generation, /))]
    fn take_offer(&mut self, by_larger: bool, generation: u32) -> &'static str {
        match self.exchange.offer(side(by_larger), generation) {
            SdpOfferOutcome::New => "new",
            SdpOfferOutcome::Glare => "glare",
            SdpOfferOutcome::Repeat => "repeat",
            SdpOfferOutcome::Yields => "yields",
            SdpOfferOutcome::Stale => "stale",
        }
    }

    #[pyo3(signature = (by_larger, generation, /))]
    fn take_answer(&mut self, by_larger: bool, generation: u32) -> &'static str {
        match self.exchange.answer(side(by_larger), generation) {
            SdpAnswerOutcome::New => "new",
            SdpAnswerOutcome::Repeat => "repeat",
            SdpAnswerOutcome::Unasked => "unasked",
            SdpAnswerOutcome::Stale => "stale",
            SdpAnswerOutcome::Ahead => "ahead",
        }
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.news)
    }

    fn __clear__(&mut self) {
        self.news = None;
    }

    fn __repr__(&self) -> String {
        format!("{:?}", self.exchange)
    }
}
