//! The tables of the performance page: their benchmarks, cases and figures.

use crate::performance::plot::grouped;

/// Stands for each of a load's values, in its command, its labels and its cases.
pub(crate) const VALUE: &str = "$n";

pub(crate) const SECTIONS: [Section; 10] =
    [LATENCY, OPEN_LOOP, APPENDS, LIBRARIES, ANSWERS, BATCHES, READS, CLUSTER, PRODUCT, FOOTPRINT];

#[derive(Debug)]
pub(crate) struct Section {
    pub(crate) name: &'static str,
    /// The heading of the rows' labels.
    pub(crate) corner: &'static str,
    pub(crate) columns: &'static [Column],
    pub(crate) loads: &'static [Load],
}

/// A heading, and the names of the figures below it.
#[derive(Debug)]
pub(crate) struct Column(pub(crate) &'static str, pub(crate) &'static [&'static str]);

#[derive(Debug)]
pub(crate) struct Load {
    /// The arguments of `starcite-bench`.
    pub(crate) command: &'static str,
    /// The rows are repeated for each, if there are any.
    pub(crate) values: &'static [u32],
    /// Each row's label and cases.
    pub(crate) rows: &'static [(&'static str, &'static [&'static str])],
}

#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) command: String,
    pub(crate) label: String,
    pub(crate) cases: Vec<String>,
}

impl Section {
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.loads.iter().flat_map(Load::rows)
    }
}

impl Load {
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        let values = if self.values.is_empty() { &[0] } else { self.values };
        values.iter().flat_map(move |value| {
            let fill = move |text: &str| text.replace(VALUE, &value.to_string());
            self.rows.iter().map(move |(label, cases)| Row {
                command: fill(self.command),
                label: label.replace(VALUE, &grouped((*value).into())),
                cases: cases.iter().copied().map(fill).collect(),
            })
        })
    }
}

const P50: Column = Column("p50 ms", &["p50"]);
const P99: Column = Column("p99 ms", &["p99"]);

pub(crate) const LATENCY: Section = Section {
    name: "latency",
    corner: "appends a second",
    columns: &[
        P50,
        P99,
        Column("the disk's p50 / p99, ms", &["device p50", "device p99"]),
        Column("CPU per append, \u{b5}s", &["server cpu/append"]),
    ],
    loads: &[
        Load {
            command: "append --production 1 --rate $n --against-disk --seconds 4 --warmup 1",
            values: &[1_000, 10_000, 20_000],
            rows: &[("$n, one node", &[""])],
        },
        Load {
            command: "append --production 3 --rate $n --against-disk --seconds 4 --warmup 1",
            values: &[1_000, 3_000],
            rows: &[("$n, three nodes", &[""])],
        },
    ],
};

const OPEN_LOOP: Section = Section {
    name: "open-loop",
    corner: "appends a second",
    columns: &[
        P50,
        Column("ratio", &["p50 / valkey p50"]),
        P99,
        Column("ratio", &["p99 / valkey p99"]),
        Column("CPU per append, \u{b5}s", &["server cpu/append"]),
    ],
    loads: &[Load {
        command: "append --rate $n --beside valkey --producer with --seconds 4 --warmup 1",
        values: &[1_000, 20_000],
        rows: &[("$n", &["", "valkey"])],
    }],
};

const APPENDS: Section = Section {
    name: "appends",
    corner: "clients",
    columns: &[
        Column("appends a second", &["appends"]),
        Column("ratio", &["appends / valkey appends"]),
        P50,
        P99,
        Column("CPU per append, \u{b5}s", &["server cpu/append"]),
    ],
    loads: &[Load {
        command: "append --clients $n --closed --seconds 2 --warmup 0.3 --beside valkey --producer with",
        values: &[1, 64, 256],
        rows: &[("$n", &["", "valkey"])],
    }],
};

const LIBRARIES: Section = Section {
    name: "libraries",
    corner: "library",
    columns: &[
        Column("its CPU per append, \u{b5}s", &["client cpu/append"]),
        Column("the server's, \u{b5}s", &["server cpu/append"]),
        Column("time per append, ms", &["time/append"]),
    ],
    loads: &[Load {
        command: "libraries",
        values: &[],
        rows: &[
            ("Python", &["Python"]),
            ("Python, async", &["Python, async"]),
            ("TypeScript on Node", &["TypeScript"]),
        ],
    }],
};

const ANSWERS: Section = Section {
    name: "answers",
    corner: "answers",
    columns: &[
        Column("p50 ms", &["p50", "delivery p50"]),
        Column("p99 ms", &["p99", "delivery p99"]),
        Column("ratio of p99", &["p99 / Valkey"]),
        Column("CPU per token, \u{b5}s", &["server cpu/token", "server cpu/delivery"]),
        Column("private memory, MiB", &["server private memory"]),
    ],
    loads: &[
        Load {
            command: "answers --answers 100,300,1000 --seconds 3 --warmup 0.5 --beside valkey",
            values: &[100, 300, 1_000],
            rows: &[("$n", &["$n answers, Starcite", "$n answers, Valkey"])],
        },
        Load {
            command: "answers --answers 100 --seconds 3 --warmup 0.5 \
                      --way production,typescript,python",
            values: &[],
            rows: &[
                ("100 with TLS, HTTP/2 and access tokens", &["100 answers, Starcite, production"]),
                ("100 from one TypeScript process", &["100 answers, Starcite, TypeScript"]),
                ("100 from one Python process", &["100 answers, Starcite, Python"]),
            ],
        },
        Load {
            command: "tail --tails 1000 --rate 10 --seconds 3 --warmup 0.5 --replay 0",
            values: &[],
            rows: &[("one with 1,000 readers", &[""])],
        },
    ],
};

const BATCHES: Section = Section {
    name: "batches",
    corner: "events",
    columns: &[
        Column("write, MB/s", &["write"]),
        Column("ratio", &["write / Valkey"]),
        Column("CPU per event, \u{b5}s", &["server cpu/event"]),
        Column("replay, MB/s", &["replay"]),
        Column("ratio", &["replay / Valkey"]),
    ],
    loads: &[Load {
        command: "bulk --peer --producer with --seconds 2 --equal-replays 100",
        values: &[256, 4_096],
        rows: &[
            ("$n bytes", &["100 x $n B, Starcite", "100 x $n B, Valkey"]),
            (
                "100 MB of them, from memory",
                &["100 MB of $n B from memory, Starcite", "100 MB of $n B from memory, Valkey"],
            ),
            (
                "after a flush",
                &["100 MB of $n B after a flush, Starcite", "100 MB of $n B after a flush, Valkey"],
            ),
        ],
    }],
};

const READS: Section = Section {
    name: "reads",
    corner: "read",
    columns: &[
        Column("Starcite, \u{b5}s", &["Starcite cpu/read"]),
        Column("PostgreSQL's rows, \u{b5}s", &["PostgreSQL cpu/read"]),
        Column("ratio", &["Starcite / PostgreSQL"]),
        Column("its JSON, \u{b5}s", &["PostgreSQL with JSON cpu/read"]),
        Column("ratio", &["Starcite / PostgreSQL with JSON"]),
        Column("Starcite with gzip, \u{b5}s", &["with gzip cpu/read"]),
    ],
    loads: &[Load {
        command: "chat-reads",
        values: &[],
        rows: &[
            ("last 20 messages of 200 turns", &["last 20 messages of 200 turns"]),
            (
                "last 20, joined from streamed tokens",
                &["last 20 messages, joined from streamed tokens"],
            ),
            ("history of 200 turns", &["history of 200 turns"]),
            ("history, joined from tokens", &["history, joined from tokens"]),
            ("sidebar", &["sidebar"]),
            ("sidebar with `last_event`", &["sidebar with last_event"]),
            ("sidebar on three nodes", &["sidebar on three nodes"]),
        ],
    }],
};

const CLUSTER: Section = Section {
    name: "cluster",
    corner: "load",
    columns: &[
        Column("appends a second", &["appends"]),
        Column("ratio", &["appends / NATS"]),
        P50,
        P99,
        Column("CPU per event, \u{b5}s", &["server cpu/append", "server cpu/token"]),
        Column("an answer's longest pause, ms", &["longest gap"]),
    ],
    loads: &[
        Load {
            command: "cluster-appends --peer --producer with --seconds 2",
            values: &[64, 256],
            rows: &[(
                "$n clients",
                &["$n clients, with a producer, Starcite", "$n clients, with a producer, NATS"],
            )],
        },
        Load {
            command: "answers --nodes 3 --answers 100,300 --seconds 3 --warmup 0.5",
            values: &[100, 300],
            rows: &[("$n live answers", &["$n answers, Starcite"])],
        },
        Load {
            command: "answers --nodes 3 --answers 100 --seconds 6 --warmup 0.5 --kill-leader",
            values: &[],
            rows: &[("100, and a leader is killed", &["100 answers, Starcite"])],
        },
        Load {
            command: "answers --nodes 3 --answers 100 --seconds 6 --warmup 0.5 --silence-leader",
            values: &[],
            rows: &[("100, and a leader falls silent", &["100 answers, Starcite"])],
        },
    ],
};

const PRODUCT: Section = Section {
    name: "product",
    corner: "set-up",
    columns: &[
        Column("CPUs", &["server cpus"]),
        Column(
            "ratio",
            &[
                "server cpus / PostgreSQL + Valkey, complete",
                "server cpus / PostgreSQL + Valkey, bare",
            ],
        ),
        Column("a token's p99.9, ms", &["token p99.9"]),
        Column("p50 of an opening, ms", &["open chat p50"]),
        Column("of a history, ms", &["history p50"]),
        Column("of a sidebar, ms", &["sidebar p50"]),
    ],
    loads: &[Load {
        command: "product --peer --users 60 --seconds 10",
        values: &[],
        rows: &[
            ("complete", &["Starcite, complete", "PostgreSQL + Valkey, complete"]),
            ("bare", &["Starcite, bare", "PostgreSQL + Valkey, bare"]),
        ],
    }],
};

const FOOTPRINT: Section = Section {
    name: "footprint",
    corner: "bytes of",
    columns: &[
        Column("memory", &["memory/token"]),
        Column("log", &["log/token", "log (AOF)/token", "log (WAL)/token"]),
        Column(
            "long-term storage",
            &["chunks/token", "snapshot (RDB)/token", "table and index/token"],
        ),
    ],
    loads: &[Load {
        command: "footprint --turns 0 --runs 1 --beside redis,postgres",
        values: &[],
        rows: &[
            ("a piped token", &["AI SDK, Starcite, piped", "OpenAI, Starcite, piped"]),
            (
                "a token with its own append",
                &["AI SDK, Starcite, single appends", "OpenAI, Starcite, single appends"],
            ),
            ("a token in Redis Streams", &["AI SDK, Redis", "OpenAI, Redis"]),
            ("a token in PostgreSQL", &["AI SDK, PostgreSQL", "OpenAI, PostgreSQL"]),
        ],
    }],
};
