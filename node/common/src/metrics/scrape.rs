//! Builds the response to one scrape, from registries and from values that are read now.

use prometheus::core::Collector;
use prometheus::proto::{Bucket, MetricFamily};
use prometheus::{Counter, GaugeVec, Opts, Registry, TextEncoder};

use super::group::register;

const VALID: &str = "the names are valid constants";

/// A sample value. Prometheus stores all of them as floats.
pub trait Number {
    /// Converts to the nearest float.
    fn to_f64(self) -> f64;
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Number for $number {
            fn to_f64(self) -> f64 {
                self as f64
            }
        }
    )*};
}

numbers!(u8, i32, i64, u64, usize, f64);

/// The metrics of one scrape. Those without samples are omitted.
#[derive(Default)]
pub struct Scrape {
    families: Vec<MetricFamily>,
}

impl Scrape {
    /// Adds the metrics of a registry.
    pub fn gather(&mut self, registry: &Registry) {
        registry.gather().into_iter().for_each(|family| self.add(family));
    }

    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Number) {
        let counter = Counter::new(name, help).expect(VALID);
        counter.inc_by(value.to_f64());
        counter.collect().into_iter().for_each(|family| self.add(family));
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Number) {
        self.gauges(name, help, [], [([], value)]);
    }

    /// Adds a gauge with one sample for each set of values of its `labels`.
    pub fn gauges<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        samples: impl IntoIterator<Item = ([String; N], impl Number)>,
    ) {
        let gauges = GaugeVec::new(Opts::new(name, help), &labels).expect(VALID);
        for (labels, value) in samples {
            gauges.with_label_values(&labels).set(value.to_f64());
        }
        // A registry sorts the samples, and drops a metric that has none.
        let registry = Registry::new();
        register(&registry, gauges);
        self.gather(&registry);
    }

    /// Returns the response in the text format.
    pub fn encode(mut self) -> String {
        self.families.sort_by(|a, b| a.name().cmp(b.name()));
        self.families.iter().map(encode).collect()
    }

    /// The format allows each name once, but the registries of all peers have the same metrics.
    fn add(&mut self, mut family: MetricFamily) {
        match self.families.iter_mut().find(|known| known.name() == family.name()) {
            Some(known) => known.mut_metric().extend(family.take_metric()),
            None => self.families.push(family),
        }
    }
}

fn encode(family: &MetricFamily) -> String {
    let text = TextEncoder.encode_to_string(std::slice::from_ref(family));
    let mut text = text.expect("it has a name and samples");
    // Queries match `le` as a string, and Go writes large bounds with an exponent.
    let bounds =
        family.get_metric()[0].get_histogram().get_bucket().iter().map(Bucket::upper_bound);
    for bound in bounds.filter(|bound| *bound >= 1e6) {
        if let Some((digits, power)) = format!("{bound:e}").split_once('e') {
            text =
                text.replace(&format!("le=\"{bound}\""), &format!("le=\"{digits}e+{power:0>2}\""));
        }
    }
    text
}
