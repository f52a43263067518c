//! Random sessions whose events have the server's envelope, or the odd layouts of imports.

use model::api::Event;
use model::ids::{Micros, Seq};
use model::packed::{Block, Packing, Stamps};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

const TYPES: [&str; 6] = ["delta", "delta", "delta", "message", "run.ended", r"d\u0065lta"];
/// `TEXT` and `NUMBER` change from event to event.
const PAYLOADS: [&str; 12] = [
    r#"{"text":"TEXT"}"#,
    r#"{"text":"TEXT"}"#,
    r#"{"n":NUMBER,"text":"TEXT","id":"x"}"#,
    r#"{"obfuscation":"TEXT","text":"TEXT","created":NUMBER}"#,
    r#"{"text":"fixed","created":NUMBER}"#,
    r#"{"text":"TEXT","text":"last TEXT"}"#,
    r#"{"text":"TEXT","text":NUMBER}"#,
    "{\n  \"text\":\r\n\"TEXT\" }",
    r#"{"other":"TEXT"}"#,
    r#"{"text":"TEXT","actor":"TEXT","tenant_id":"t","metadata":{},"refs":{}}"#,
    r#""TEXT""#,
    "NUMBER",
];
const TEXTS: [&str; 11] = [
    " a",
    " blue",
    "",
    "\u{e9}",
    r#"\""#,
    r"\\",
    r"\n",
    "}",
    r"\ud83d",
    r"\ude00",
    r#"\",\"actor\":\""#,
];
/// Each pair replaces a text of the envelope. `VALUE` changes within some bursts.
const VARIANTS: [(&str, &str); 17] = [
    (r#","producer_id":"p","producer_seq":SEQ"#, ""),
    (r#","starcite_run":7"#, ""),
    (r#""producer_id":"p""#, r#""producer_id":"pVALUE""#),
    (r#""producer_id":"p""#, r#""producer_id":"TEXT""#),
    (r#""starcite_run":7"#, r#""starcite_run":VALUE"#),
    (r#""idempotency_key":null"#, r#""idempotency_key":"TEXT""#),
    (r#""actor":"user:u","p"#, r#""actor":"agent:VALUE","p"#),
    (r#"user:u"#, "user:uVALUE"),
    (r#""metadata":{"s"#, r#""metadata":{"m":"TEXT","s"#),
    (r#""metadata":{"s"#, r#""metadata":{"m":{"n":VALUE},"s"#),
    (r#""refs":{}"#, r#""refs":{"step":VALUE}"#),
    (r#""tenant_id":"acme","m"#, r#""tenant_id":"acme","source":"sVALUE","m"#),
    // Only an import has these.
    (r#""actor":"user:u","p"#, r#""payload":{"text":"again TEXT"},"actor":"user:u","p"#),
    (r#""actor":"user:u","p"#, r#""actor":"first","actor":"aVALUE","p"#),
    (r#""tenant_id":"acme","m"#, r#""tenant_id":"acme","payload":{"text":"late TEXT"},"m"#),
    (r#","idempotency_key":null"#, ""),
    (r#""type":"#, r#""imported":VALUE, "type":"#),
];
pub(super) const ENVELOPE: &str = r#""type":"TYPE","payload":PAYLOAD,"actor":"user:u","producer_id":"p","producer_seq":SEQ,"tenant_id":"acme","metadata":{"starcite_principal":{"tenant_id":"acme","actor":"user:u","principal_type":"user","principal_id":"u"},"starcite_run":7},"refs":{},"idempotency_key":null"#;

/// Consecutive events of one structure.
#[derive(Debug)]
struct Burst {
    kind: &'static str,
    payload: &'static str,
    variants: Vec<(&'static str, &'static str)>,
    count: usize,
    /// Consecutive events with the same `VALUE`.
    period: usize,
    texts: Vec<&'static str>,
}

fn burst() -> impl Strategy<Value = Burst> {
    let count = prop_oneof![1..8_usize, 30..120_usize];
    let variants = vec(select(&VARIANTS[..]), 0..3);
    let shape = (select(&TYPES[..]), select(&PAYLOADS[..]), variants);
    let changes = (count, select(&[1, 3, 1_000][..]), vec(select(&TEXTS[..]), 1..5));

    (shape, changes).prop_map(|((kind, payload, variants), (count, period, texts))| Burst {
        kind,
        payload,
        variants,
        count,
        period,
        texts,
    })
}

impl Burst {
    fn fragment(&self, index: usize, seq: Seq) -> String {
        let vary = |text: String, (from, to): &(&str, &str)| text.replace(from, to);
        let envelope = self.variants.iter().fold(ENVELOPE.to_owned(), vary);

        envelope
            .replace("TYPE", self.kind)
            .replace("PAYLOAD", self.payload)
            .replace("SEQ", &seq.to_string())
            .replace("NUMBER", &(98 + index / 2).to_string())
            .replace("VALUE", &(7 + index / self.period).to_string())
            .replace("TEXT", self.texts[index % self.texts.len()])
    }
}

/// The packs of a session, from seq 1 on.
pub(super) fn blocks() -> impl Strategy<Value = Vec<Block>> {
    (vec(burst(), 1..6), 40..400_usize).prop_map(|(bursts, block_events)| {
        let mut events: Vec<Event> = Vec::new();
        for burst in &bursts {
            for index in 0..burst.count {
                let seq = Seq(events.len() as u64 + 1);
                let fragment = burst.fragment(index, seq);
                let at = Micros(seq.0 * 300_001);
                events.push(Stamps::default().event((seq, at), fragment.as_str().into()));
            }
        }

        let plain = events.chunks(block_events).map(|some| Block::Plain(some.to_vec()));
        plain.flat_map(|plain| Packing::repack([&plain])).collect()
    })
}
