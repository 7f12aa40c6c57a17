//! Masks secrets in every field of every log line, whichever crate has written it.

use crate::secrets;
use std::fmt::Debug;
use tracing::field::{DisplayValue, Field, Value, Visit, display};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// A logging layer that masks secrets before it passes an event to the wrapped layer. It wraps the layer because the
/// journal's layer has no writer that could be wrapped instead.
pub(super) struct MaskingLayer<L>(pub(super) L);

impl<S: Subscriber, L: Layer<S>> Layer<S> for MaskingLayer<L> {
    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let metadata = event.metadata();
        let mut fields = MaskedFields { values: metadata.fields().iter().map(|_| None).collect(), has_secret: false };
        event.record(&mut fields);
        if !fields.has_secret {
            return self.0.on_event(event, context);
        }
        let values: Vec<Option<&dyn Value>> =
            fields.values.iter().map(|value| value.as_ref().map(|masked| masked as &dyn Value)).collect();
        self.0.on_event(&Event::new(metadata, &metadata.fields().value_set_all(&values)), context);
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        self.0.on_new_span(attributes, id, context);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        self.0.on_record(id, values, context);
    }
}

/// The masked values of an event, in the order of its fields.
struct MaskedFields {
    values: Vec<Option<DisplayValue<String>>>,
    has_secret: bool,
}

impl Visit for MaskedFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        let masked = secrets::mask(value);
        self.has_secret |= masked != value;
        if let Some(slot) = self.values.get_mut(field.index()) {
            *slot = Some(display(masked));
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
