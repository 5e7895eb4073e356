//! The tables of `mirror --history`: NAME_history has the changes, and NAME_history_mirror says how far they go.

use conclave_crypto::Digest;
use conclave_protocol::past::ChangePlace;
use conclave_protocol::types::{RequestPosition, Sequence};
use conclave_sheet::Flaw;
use tokio_postgres::types::ToSql;

use super::claim::{SUFFIX, TableClaim};
use super::error::Error;
use super::row::{Row, as_text};
use crate::cli::copies::copy_source::CopySource;
use crate::cli::past::ChangeLine;

const LINK: &str = "conclave_history";

/// The end of the year 9999, milliseconds. A later time is a clock's mistake, and may not fit into a column.
const TIME_MAX: u64 = 253_402_300_800_000;

/// The mirror's position, as its last transaction has committed it.
#[derive(Clone, Debug)]
pub(super) struct HistoryPosition {
    /// The table has all changes from this block on, and before the place `next`.
    pub(super) first: Sequence,
    pub(super) next: ChangePlace,
    /// A block at or after all changes, with its hash, by which the mirror recognises the ledger.
    pub(super) known: (Sequence, Digest),
    /// The options with which the rows were made.
    pub(super) since: String,
    pub(super) decryption: String,
    /// The digest of the secrets with which all rows were decrypted.
    pub(super) secrets: Option<String>,
}

pub(super) struct HistoryTable<'a> {
    claim: TableClaim<'a>,
    source: &'a CopySource,
    /// `None` before the table exists.
    pub(super) stored: Option<HistoryPosition>,
}

impl<'a> HistoryTable<'a> {
    /// Checks that the table is absent or a history of this source.
    pub(super) async fn open(claim: TableClaim<'a>, source: &'a CopySource) -> Result<Self, Error> {
        let Some(row) = claim.read_state(LINK).await? else {
            return Ok(Self { claim, source, stored: None });
        };
        let number = |column| row.try_get(column).map(i64::cast_unsigned);
        let position = RequestPosition {
            height: Sequence(number("next_height")?),
            index: number("next_index")? as u32,
        };
        let hash = row.try_get::<_, &str>("block")?.parse().map_err(|_| claim.foreign(SUFFIX))?;
        let stored = Some(HistoryPosition {
            first: Sequence(number("first_height")?),
            next: ChangePlace { position, step: number("next_step")? as u32 },
            known: (Sequence(number("height")?), hash),
            since: row.try_get("since")?,
            decryption: row.try_get("options")?,
            secrets: row.try_get("secrets")?,
        });
        Ok(Self { claim, source, stored })
    }

    /// Begins a transaction. The first one makes the tables.
    pub(super) async fn begin(&self) -> Result<(), Error> {
        let TableClaim { database, rows, state, .. } = &self.claim;
        database.batch_execute("BEGIN").await?;
        if self.stored.is_some() {
            return Ok(());
        }
        let tables = format!(
            "CREATE TABLE {rows} (time timestamptz, organization text, client text, application text, change text NOT NULL,
                key text, version bigint, event text, value jsonb, height bigint, index bigint, step bigint, event_id text, proposal text,
                value_text text, value_bytes bytea, key_bytes bytea, incomplete text, PRIMARY KEY (height, index, step));
            CREATE INDEX ON {rows} (time);
            CREATE INDEX ON {rows} (incomplete, height) WHERE incomplete IS NOT NULL;
            CREATE TABLE IF NOT EXISTS {state} (first_height bigint, next_height bigint, next_index bigint, next_step bigint,
                updated timestamptz, incomplete bigint DEFAULT 0, full_blocks bigint[] DEFAULT '{{}}', cluster text, prefix bytea, since text,
                options text, secrets text, height bigint, block text, {LINK} regclass PRIMARY KEY);
            DELETE FROM {state}"
        );
        database.batch_execute(&tables).await?;
        self.claim.insert_state(LINK).await
    }

    pub(super) async fn clear(&self) -> Result<(), Error> {
        let TableClaim { database, rows, state, .. } = &self.claim;
        Ok(database
            .batch_execute(&format!(
                "DELETE FROM {rows}; UPDATE {state} SET (incomplete, full_blocks) = (0, '{{}}')"
            ))
            .await?)
    }

    /// Writes changes, or writes their values again, and notes these full blocks.
    pub(super) async fn put(
        &self,
        lines: &[ChangeLine],
        full_blocks: &[Sequence],
    ) -> Result<(), Error> {
        let TableClaim { database, rows, state, .. } = &self.claim;
        // All parts of one statement see the table as it was before.
        let upsert = format!(
            "WITH given AS (SELECT * FROM unnest($1::bigint[], $2::bigint[], $3::bigint[], $4::bigint[], $5::text[], $6::text[], $7::text[],
                    $8::text[], $9::text[], $10::bytea[], $11::bigint[], $12::text[], $13::text[], $14::text[], $15::text[], $16::text[],
                    $17::bytea[], $18::text[])
                AS given (height, index, step, ms, organization, client, application, change, key, key_bytes, version, event, event_id,
                    proposal, json, value_text, value_bytes, incomplete)),
            written AS (INSERT INTO {rows} (height, index, step, time, organization, client, application, change, key, key_bytes, version,
                    event, event_id, proposal, value, value_text, value_bytes, incomplete)
                SELECT height, index, step, to_timestamp(ms / 1000) + ms % 1000 * interval '1 millisecond', organization, client, application,
                    change, key, key_bytes, version, event, event_id, proposal, json::jsonb, value_text, value_bytes, incomplete FROM given
                ON CONFLICT (height, index, step) DO UPDATE SET (value, value_text, value_bytes, incomplete) =
                    (excluded.value, excluded.value_text, excluded.value_bytes, excluded.incomplete))
            UPDATE {state} SET full_blocks = ARRAY(SELECT DISTINCT unnest(full_blocks || $19::bigint[]) ORDER BY 1),
                incomplete = incomplete + (SELECT count(incomplete) FROM given) - (SELECT count(*) FROM {rows} AS old
                    JOIN given USING (height, index, step) WHERE old.incomplete IS NOT NULL AND old.height >= ($1::bigint[])[1])"
        );
        let values = Vec::from_iter(
            lines.iter().map(|it| (!it.is_delete()).then(|| Row::new(&it.entry, &it.inputs))),
        );
        let numbers = |of: fn(&ChangeLine) -> Option<u64>| {
            Vec::from_iter(lines.iter().map(|it| of(it).map(u64::cast_signed)))
        };
        let texts = |of: fn(&ChangeLine) -> Option<String>| {
            Vec::from_iter(lines.iter().map(|it| of(it).map(|it| it.replace('\0', "\u{fffd}"))))
        };
        let columns: [&(dyn ToSql + Sync); _] = [
            &numbers(|it| Some(it.place.position.height.0)),
            &numbers(|it| Some(it.place.position.index.into())),
            &numbers(|it| Some(it.place.step.into())),
            &numbers(|it| Some(it.origin.as_ref()?.time.0).filter(|it| *it < TIME_MAX)),
            &texts(|it| it.organization().map(str::to_owned)),
            &texts(|it| Some(it.origin.as_ref()?.signer.to_string())),
            &texts(|it| it.application().map(str::to_owned)),
            &Vec::from_iter(lines.iter().map(|it| it.kind())),
            &Vec::from_iter(lines.iter().map(|it| as_text(&it.entry.key))),
            &Vec::from_iter(
                lines.iter().map(|it| Some(&it.entry.key).filter(|it| as_text(it).is_none())),
            ),
            &numbers(|it| (!it.is_delete()).then_some(it.entry.version)),
            &texts(|it| Some(it.event.as_ref()?.1.clone())),
            &texts(|it| Some(it.event.as_ref()?.0.to_string())),
            &texts(|it| Some(it.proposal()?.to_string())),
            &Vec::from_iter(values.iter().map(|it| it.as_ref()?.json.as_deref())),
            &Vec::from_iter(values.iter().map(|it| it.as_ref()?.text)),
            &Vec::from_iter(values.iter().map(|it| it.as_ref()?.bytes)),
            &Vec::from_iter(values.iter().map(|it| it.as_ref()?.flaw.map(Flaw::mark))),
            &Vec::from_iter(full_blocks.iter().map(|it| it.0.cast_signed())),
        ];
        Ok(database.execute(&upsert, &columns).await.map(drop)?)
    }

    /// Commits only if the tables are as this mirror left them. The lock does not keep a user from restoring a dump.
    pub(super) async fn commit(&mut self, progress: HistoryPosition) -> Result<(), Error> {
        let TableClaim { database, rows, state, .. } = &self.claim;
        let update = format!(
            "UPDATE {state} SET (first_height, next_height, next_index, next_step, height, block, since, options, secrets, updated) =
                ($1, ($2::bigint[])[1], ($2::bigint[])[2], ($2::bigint[])[3], $3, $4, $5, $6, $7, now())
            WHERE {LINK} = to_regclass($8) AND ARRAY[next_height, next_index, next_step] = coalesce($9::bigint[], '{{NULL,NULL,NULL}}')"
        );
        let place = |ChangePlace { position, step, .. }| {
            vec![position.height.0.cast_signed(), position.index.into(), step.into()]
        };
        let values: [&(dyn ToSql + Sync); _] = [
            &progress.first.0.cast_signed(),
            &place(progress.next),
            &progress.known.0.0.cast_signed(),
            &progress.known.1.to_string(),
            &progress.since,
            &progress.decryption,
            &progress.secrets,
            rows,
            &self.stored.as_ref().map(|it| place(it.next)),
        ];
        if database.execute(&update, &values).await? != 1 {
            return Err(self.claim.contended());
        }
        database.batch_execute("COMMIT").await?;
        self.stored = Some(progress);
        Ok(())
    }

    /// The lowest and the highest block of the rows that other secrets might decrypt.
    pub(super) async fn sealed_blocks(&self) -> Result<Option<(Sequence, Sequence)>, Error> {
        let ends = format!(
            "SELECT min(height), max(height) FROM {} WHERE incomplete IS NOT NULL AND incomplete <> $1",
            self.claim.rows
        );
        let ends = self.claim.database.query_one(&ends, &[&Flaw::MalformedJson.mark()]).await?;
        let height = |column| {
            ends.try_get::<_, Option<i64>>(column)
                .map(|it| it.map(|it| Sequence(it.cast_unsigned())))
        };
        Ok(height(0)?.zip(height(1)?))
    }

    /// Warnings about rows that a sum over the table would miss.
    pub(super) async fn remarks(&self) -> Result<Vec<String>, Error> {
        let counts = format!(
            "SELECT incomplete, count(*) FROM {} WHERE incomplete IS NOT NULL GROUP BY 1 ORDER BY 1",
            self.claim.rows
        );
        let mut remarks = Vec::new();
        for found in self.claim.database.query(&counts, &[]).await? {
            let (mark, count): (&str, i64) = (found.try_get(0)?, found.try_get(1)?);
            let flaw = Flaw::ALL.into_iter().find(|it| it.mark() == mark);
            remarks.extend(
                flaw.map(|it| format!("{}: {count}", self.source.decryption.rows_with(it))),
            );
        }
        Ok(remarks)
    }
}
