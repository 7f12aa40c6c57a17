//! Text that is rendered on first use. With hundreds of resources, rendering takes milliseconds, which must not delay a
//! heartbeat.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, LazyLock};

type RenderFn = Box<dyn FnOnce() -> String + Send + Sync>;

/// A lazily rendered string whose content is fixed at creation. Clones share the result.
#[derive(Clone)]
pub struct LazyText(Arc<LazyLock<String, RenderFn>>);

impl LazyText {
    /// Creates a text that calls `render` when it is first read.
    pub fn new(render: impl FnOnce() -> String + Send + Sync + 'static) -> LazyText {
        LazyText(Arc::new(LazyLock::new(Box::new(render))))
    }
}

impl Deref for LazyText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl From<&str> for LazyText {
    fn from(text: &str) -> LazyText {
        LazyText::from(text.to_owned())
    }
}

impl From<String> for LazyText {
    fn from(text: String) -> LazyText {
        LazyText::new(move || text)
    }
}

impl fmt::Debug for LazyText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Serialize for LazyText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de> Deserialize<'de> for LazyText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<LazyText, D::Error> {
        String::deserialize(deserializer).map(LazyText::from)
    }
}
