//! The statements by which a node compares itself with the database.

use model::ending::NumberedLife;
use model::ids::Seq;
use objects::store::evidence::{Counted, Counter, Holding};
use objects::store::{ArchiveResult, WriteOutcome};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::Postgres;
use super::columns::{Parameter, key};

impl Postgres {
    pub(super) async fn select_holding(
        &self,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<Holding> {
        let mut holding = Holding::of_documents(self, incarnation).await?;
        if holding.row.is_some() {
            // Consecutive seqs have the same distance to their ranks.
            let select = "select min(seq)::int8, max(seq)::int8 from (
                    select seq, seq - row_number() over (order by seq) as distance
                    from events where session_id = $1::text) ranked
                group by distance";
            let rows =
                self.pool.query(select, &[(&key(incarnation.session()), Type::TEXT)]).await?;
            holding.events.extend(rows.iter().map(|it| (Seq(number(it, 0)), Seq(number(it, 1)))));
        }
        Ok(holding)
    }

    pub(super) async fn select_counter(&self, node: &str) -> ArchiveResult<Option<Counted>> {
        if !self.schema().await?.has_counters {
            return Ok(None);
        }
        let select = "select
            coalesce((select count from starcite_counters where node = $1::text), 0),
            (extract(epoch from pg_postmaster_start_time()) * 1000)::int8";
        let rows = self.pool.query(select, &[(&node, Type::TEXT)]).await?;
        Ok(rows.first().map(|row| Counted { count: number(row, 0), store_run: number(row, 1) }))
    }

    pub(super) async fn update_counter(
        &self,
        node: &str,
        found: u64,
        new: &Counter,
    ) -> ArchiveResult<WriteOutcome> {
        let write = "insert into starcite_counters as there (node, count, counter_json)
            select $1::text, $3::int8, $4::text
            where $2::int8 = 0 or exists (select from starcite_counters where node = $1::text)
            on conflict (node) do update set count = $3::int8, counter_json = $4::text
            where there.count = $2::int8 returning node";
        let (found, count, json) = (found.cast_signed(), new.count.cast_signed(), new.json());
        let parameters: [Parameter<'_>; 4] =
            [(&node, Type::TEXT), (&found, Type::INT8), (&count, Type::INT8), (&json, Type::TEXT)];
        let rows = self.pool.query(write, &parameters).await?;
        Ok(if rows.is_empty() { WriteOutcome::Refused } else { WriteOutcome::Written })
    }
}

fn number(row: &Row, column: usize) -> u64 {
    u64::try_from(row.get::<_, i64>(column)).unwrap_or(0)
}
