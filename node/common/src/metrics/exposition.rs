//! Collects the samples of one scrape. The `prometheus` crate encodes them in the text format.

use prometheus::TextEncoder;
pub use prometheus::proto::MetricType;
use prometheus::proto::{self, LabelPair, MetricFamily};

use super::values::Metric;

/// The labels of a sample, in output order.
pub type Labels = Vec<LabelPair>;

/// Makes a label.
pub fn label(name: &str, value: impl std::fmt::Display) -> LabelPair {
    let mut label = LabelPair::default();
    label.set_name(name.to_owned());
    label.set_value(value.to_string());
    label
}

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

/// The response to a scrape. Metrics without samples are omitted.
#[derive(Default)]
pub struct Page {
    text: String,
    /// The metric that samples are being added to.
    family: MetricFamily,
}

impl Page {
    /// Creates an empty response with this capacity.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { text: String::with_capacity(bytes), ..Self::default() }
    }

    /// Returns the encoded response.
    pub fn into_text(mut self) -> String {
        self.flush();
        self.text
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Number) {
        self.gauges(name, help, [(Labels::new(), value)]);
    }

    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Number) {
        self.head(name, MetricType::COUNTER, help);
        self.sample(Labels::new(), value);
    }

    /// Adds a gauge with one sample per label set.
    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (Labels, impl Number)>,
    ) {
        self.head(name, MetricType::GAUGE, help);
        values.into_iter().for_each(|(labels, value)| self.sample(labels, value));
    }

    /// Adds a recorded metric for each label set.
    pub fn counted<'a, M: Metric + 'a>(
        &mut self,
        name: &str,
        help: &str,
        each: impl Iterator<Item = (Labels, &'a M)>,
    ) {
        self.head(name, M::KIND, help);
        each.for_each(|(labels, metric)| metric.show(labels, self));
    }

    /// Starts the next metric.
    pub fn head(&mut self, name: &str, kind: MetricType, help: &str) {
        self.flush();
        self.family.set_name(name.to_owned());
        self.family.set_field_type(kind);
        self.family.set_help(help.to_owned());
    }

    /// Adds a sample to the current counter or gauge.
    pub fn sample(&mut self, labels: Labels, value: impl Number) {
        let mut sample = proto::Metric::from_label(labels);
        if self.family.get_field_type() == MetricType::COUNTER {
            let mut counter = proto::Counter::default();
            counter.set_value(value.to_f64());
            sample.set_counter(counter);
        } else {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(value.to_f64());
            sample.set_gauge(gauge);
        }
        self.family.mut_metric().push(sample);
    }

    /// Adds a sample to the current histogram. `counts` has an entry per bound and one for `+Inf`.
    pub fn histogram(&mut self, labels: Labels, bounds: &[f64], counts: &[u64], sum: f64) {
        let buckets = bounds.iter().enumerate().map(|(index, bound)| {
            let mut bucket = proto::Bucket::default();
            bucket.set_upper_bound(*bound);
            bucket.set_cumulative_count(counts[..=index].iter().sum());
            bucket
        });
        let mut histogram = proto::Histogram::default();
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(counts.iter().sum());
        histogram.set_sample_sum(sum);
        let mut sample = proto::Metric::from_label(labels);
        sample.set_histogram(histogram);
        self.family.mut_metric().push(sample);
    }

    fn flush(&mut self) {
        let family = [std::mem::take(&mut self.family)];
        let Some(first) = family[0].get_metric().first() else { return };
        let mut text = TextEncoder.encode_to_string(&family).expect("it has a name and samples");
        // Queries match `le` as a string, and Go writes large bounds with an exponent.
        let bounds = first.get_histogram().get_bucket().iter().map(proto::Bucket::upper_bound);
        for bound in bounds.filter(|bound| *bound >= 1e6) {
            if let Some((digits, power)) = format!("{bound:e}").split_once('e') {
                text = text
                    .replace(&format!("le=\"{bound}\""), &format!("le=\"{digits}e+{power:0>2}\""));
            }
        }
        self.text.push_str(&text);
    }
}
