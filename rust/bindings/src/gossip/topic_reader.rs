//! Python class for one subscriber of a topic.

use palaver_gossip::engine::Topic;
use pyo3::prelude::*;

use crate::convert::{TextArgument, wrong_type};
use crate::error::CoreResult;
use crate::gossip::cluster_driver::ClusterDriver;
use crate::gossip::events::topic_event;

/// Queue of one topic's broadcasts in a running ClusterDriver. The queue ends with this object.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct TopicReader {
    driver: Py<ClusterDriver>,
    #[pyo3(get)]
    id: u64,
}

#[pymethods]
impl TopicReader {
    #[new]
    fn new(driver: &Bound<'_, PyAny>, topic: TextArgument<'_>) -> CoreResult<Self> {
        let driver = driver.cast::<ClusterDriver>().map_err(|_| wrong_type("this must be a ClusterDriver", driver))?;
        let id = driver.get().handle()?.subscribe(Topic::new(topic.0)?);
        Ok(Self { driver: driver.clone().unbind(), id })
    }

    fn take<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.driver.get().handle()?.next_topic_event(self.id).map(|event| topic_event(py, event)).transpose()
    }

    fn close(&self) {
        if let Ok(driver) = self.driver.get().handle() {
            driver.unsubscribe(self.id); // a forked child has nothing to release
        }
    }
}

impl Drop for TopicReader {
    fn drop(&mut self) {
        self.close();
    }
}
