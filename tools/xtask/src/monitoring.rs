//! Alert rules for Prometheus and a dashboard for Grafana, generated from the model's tables.

mod alerts;

use model::metric::{Kind, Metric, Unit};

pub(crate) use alerts::rules;

/// The dashboard: a panel for each metric, in the order of the table.
pub(crate) fn dashboard() -> String {
    const COLUMNS: usize = 3;
    let panel = |(place, metric): (usize, &Metric)| {
        let (name, labels) = (metric.name(), metric.labels().join(", "));
        let query = match metric.kind() {
            Kind::Counter => format!("sum by (instance) (rate({name}[$__rate_interval]))"),
            Kind::Gauge => format!("sum by (instance) ({name})"),
            Kind::Histogram(_) => format!(
                "histogram_quantile(0.99, sum by (instance, le) (rate({name}_bucket[$__rate_interval])))"
            ),
        };
        let unit = match (metric.unit(), metric.kind()) {
            (Unit::Bytes, Kind::Counter) => "Bps",
            (Unit::Bytes, _) => "bytes",
            (Unit::Seconds, _) => "s",
            (Unit::Milliseconds, _) => "ms",
            (Unit::Count, Kind::Counter) => "cps",
            (Unit::Count, _) => "short",
        };
        let help = match labels.as_str() {
            "" => metric.help().to_owned(),
            labels => format!("{} By {labels}.", metric.help()),
        };
        let (x, y) = (place % COLUMNS * 8, place / COLUMNS * 7);
        format!(
            "    {{\"id\": {}, \"type\": \"timeseries\", \"title\": {name:?}, \"description\": {help:?},\n     \
             \"datasource\": {{\"type\": \"prometheus\", \"uid\": \"${{source}}\"}},\n     \
             \"gridPos\": {{\"x\": {x}, \"y\": {y}, \"w\": 8, \"h\": 7}},\n     \
             \"fieldConfig\": {{\"defaults\": {{\"unit\": \"{unit}\"}}, \"overrides\": []}},\n     \
             \"targets\": [{{\"refId\": \"A\", \"expr\": {query:?}, \"legendFormat\": \"{{{{instance}}}}\"}}]}}",
            place + 1
        )
    };
    let panels: Vec<String> = Metric::ALL.iter().enumerate().map(panel).collect();
    format!(
        "{{\n  \"title\": \"Starcite\", \"uid\": \"starcite\", \"schemaVersion\": 39, \"refresh\": \"10s\",\n  \
         \"time\": {{\"from\": \"now-1h\", \"to\": \"now\"}},\n  \
         \"templating\": {{\"list\": [{{\"name\": \"source\", \"type\": \"datasource\", \"query\": \"prometheus\"}}]}},\n  \
         \"panels\": [\n{}\n  ]\n}}\n",
        panels.join(",\n")
    )
}
