//! A mirror's two tables: NAME has the rows, and NAME_mirror has one row that says what they are a copy of.

use conclave_crypto::{Digest, digest};
use conclave_protocol::kv::call::Revision;
use conclave_protocol::types::Sequence;
use conclave_sheet::Flaw;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio_postgres::types::ToSql;

use super::claim::{SUFFIX, TableClaim};
use super::error::Error;
use super::row::{Row, as_text};
use crate::cli::copies::copy_source::{CopySource, Decryption};

/// The condition that a row's key is in the first parameter.
const HAS_KEY: &str = "key_sha256 = ANY (ARRAY(SELECT sha256(k) FROM unnest($1::bytea[]) k))";

/// The revision that a table shows, and a block at or after it by which the mirror recognises the ledger.
#[derive(Clone, Copy)]
pub(super) struct TableProgress {
    pub(super) revision: Revision,
    pub(super) height: Sequence,
    pub(super) block: Digest,
}

/// The mirror's position, as its last transaction has committed it.
#[derive(Clone)]
struct StoredPosition {
    progress: TableProgress,
    /// Whether the rows were made as this mirror would make them: with its options, and not by an earlier release.
    is_alike: bool,
    /// The digest of the secrets with which all rows were decrypted.
    secrets: Option<String>,
    incomplete: i64,
}

/// The table of a prefix's present rows.
pub(super) struct Table<'a> {
    claim: TableClaim<'a>,
    source: &'a CopySource,
    /// `None` before the table exists.
    stored: Option<StoredPosition>,
    /// The number of incomplete rows, as the open transaction sees them.
    incomplete: AtomicI64,
}

impl<'a> Table<'a> {
    /// Checks that the table is absent or a copy of this source.
    pub(super) async fn open(claim: TableClaim<'a>, source: &'a CopySource) -> Result<Self, Error> {
        let mut table = Self { claim, source, stored: None, incomplete: AtomicI64::new(0) };
        table.stored = table.read_state().await?;
        Ok(table)
    }

    pub(super) fn progress(&self) -> Option<TableProgress> {
        self.stored.as_ref().map(|it| it.progress)
    }

    /// Whether this mirror can go on from the rows that the table has.
    pub(super) fn is_alike(&self) -> bool {
        self.stored.as_ref().is_some_and(|it| it.is_alike)
    }

    /// The digest of the secrets with which all rows were decrypted.
    pub(super) fn secrets(&self) -> Option<String> {
        self.stored.as_ref()?.secrets.clone()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.stored.as_ref().is_none_or(|it| it.incomplete == 0)
    }

    /// Warnings about rows that a sum over the table would miss.
    pub(super) async fn remarks(&self) -> Result<Vec<String>, Error> {
        let counts =
            format!("SELECT incomplete, count(*) FROM {} GROUP BY 1 ORDER BY 1", self.claim.rows);
        let counts = self.claim.database.query(&counts, &[]).await?;
        let mut remarks =
            Vec::from_iter(counts.is_empty().then(|| "no key has this prefix".to_owned()));
        for found in counts {
            let (mark, count): (Option<&str>, i64) = (found.try_get(0)?, found.try_get(1)?);
            let flaw = Flaw::ALL.into_iter().find(|it| Some(it.mark()) == mark);
            remarks.extend(
                flaw.map(|it| format!("{}: {count}", self.source.decryption.rows_with(it))),
            );
        }
        Ok(remarks)
    }

    /// Begins a transaction. The first one makes the tables, so that nobody sees them before they show a revision.
    pub(super) async fn begin(&self) -> Result<(), Error> {
        let TableClaim { database, rows, state, .. } = &self.claim;
        database.batch_execute("BEGIN").await?;
        if let Some(stored) = &self.stored {
            self.incomplete.store(stored.incomplete, Ordering::Relaxed);
            return Ok(());
        }
        // A key may be too long for a B-tree, so the primary key is its hash.
        let tables = format!(
            "CREATE TABLE {rows} (key text, value jsonb, version bigint NOT NULL, revision bigint NOT NULL,
                value_text text, value_bytes bytea, key_bytes bytea, key_sha256 bytea PRIMARY KEY);
            CREATE INDEX ON {rows} USING hash (key);
            CREATE TABLE IF NOT EXISTS {state} (revision bigint, updated timestamptz, cluster text, prefix bytea,
                decrypted boolean, height bigint, block text, conclave_table regclass PRIMARY KEY);
            DELETE FROM {state}"
        );
        database.batch_execute(&tables).await?;
        self.add_columns().await?;
        self.claim.insert_state("conclave_table").await
    }

    /// Adds the columns that the tables of release 0.7 lack.
    async fn add_columns(&self) -> Result<(), Error> {
        let TableClaim { database, rows, state, .. } = &self.claim;
        let columns = format!(
            "ALTER TABLE {rows} ADD IF NOT EXISTS incomplete text;
            ALTER TABLE {state} ADD IF NOT EXISTS incomplete bigint, ADD IF NOT EXISTS secrets text, ADD IF NOT EXISTS options text"
        );
        let remark = "the mirror has to add columns once, which only the tables' owner may do";
        database
            .batch_execute(&columns)
            .await
            .map_err(|error| Error::from(error).with_remark(remark))
    }

    /// TRUNCATE would block readers, and show an empty table to those with an older snapshot.
    pub(super) async fn clear(&self) -> Result<(), Error> {
        self.incomplete.store(0, Ordering::Relaxed);
        Ok(self.claim.database.batch_execute(&format!("DELETE FROM {}", self.claim.rows)).await?)
    }

    /// Takes the rows of these keys out of the count of incomplete ones, before they are deleted or written again.
    pub(super) async fn uncount(&self, keys: &[&[u8]]) -> Result<(), Error> {
        if self.incomplete.load(Ordering::Relaxed) > 0 {
            let count =
                format!("SELECT count(incomplete) FROM {} WHERE {HAS_KEY}", self.claim.rows);
            self.incomplete.fetch_sub(
                self.claim.database.query_one(&count, &[&keys]).await?.try_get(0)?,
                Ordering::Relaxed,
            );
        }
        Ok(())
    }

    pub(super) async fn delete(&self, keys: Vec<&[u8]>) -> Result<(), Error> {
        let delete = format!("DELETE FROM {} WHERE {HAS_KEY}", self.claim.rows);
        Ok(self.claim.database.execute(&delete, &[&keys]).await.map(drop)?)
    }

    /// Writes rows with different keys. A key goes into the first column that can hold it: text or bytes.
    pub(super) async fn put(&self, rows: &[Row<'_>]) -> Result<(), Error> {
        let upsert = format!(
            "INSERT INTO {} (key_sha256, key, key_bytes, value, value_text, value_bytes, incomplete, version, revision)
            SELECT sha256(k), CASE WHEN k_is_text THEN convert_from(k, 'UTF8') END, CASE WHEN NOT k_is_text THEN k END,
                j::jsonb, t, b, incomplete, version, revision
            FROM unnest($1::bytea[], $2::boolean[], $3::text[], $4::text[], $5::bytea[], $6::text[], $7::bigint[], $8::bigint[])
                AS given (k, k_is_text, j, t, b, incomplete, version, revision)
            ON CONFLICT (key_sha256) DO UPDATE SET (value, value_text, value_bytes, incomplete, version, revision) =
                (excluded.value, excluded.value_text, excluded.value_bytes, excluded.incomplete, excluded.version, excluded.revision)",
            self.claim.rows
        );
        let columns: [&(dyn ToSql + Sync); _] = [
            &Vec::from_iter(rows.iter().map(|it| &it.entry.key)),
            &Vec::from_iter(rows.iter().map(|it| as_text(&it.entry.key).is_some())),
            &Vec::from_iter(rows.iter().map(|it| it.json.as_deref())),
            &Vec::from_iter(rows.iter().map(|it| it.text)),
            &Vec::from_iter(rows.iter().map(|it| it.bytes)),
            &Vec::from_iter(rows.iter().map(|it| it.flaw.map(Flaw::mark))),
            &Vec::from_iter(rows.iter().map(|it| it.entry.version.cast_signed())),
            &Vec::from_iter(rows.iter().map(|it| it.entry.mod_revision.0.cast_signed())),
        ];
        self.incomplete
            .fetch_add(rows.iter().map(|it| i64::from(it.flaw.is_some())).sum(), Ordering::Relaxed);
        Ok(self.claim.database.execute(&upsert, &columns).await.map(drop)?)
    }

    /// Commits only if the tables are as this mirror left them. The lock does not keep a user from restoring a dump.
    pub(super) async fn commit(
        &mut self,
        progress: TableProgress,
        secrets: Option<String>,
    ) -> Result<(), Error> {
        let update = format!(
            "UPDATE {} SET (revision, height, block, decrypted, incomplete, secrets, options, updated) = ($1, $2, $3, $4, $5, $6, $7, now())
            WHERE revision IS NOT DISTINCT FROM $8 AND conclave_table = to_regclass($9)",
            self.claim.state
        );
        let incomplete = self.incomplete.load(Ordering::Relaxed);
        let values: [&(dyn ToSql + Sync); _] = [
            &progress.revision.0.cast_signed(),
            &progress.height.0.cast_signed(),
            &progress.block.to_string(),
            &self.source.decryption.decrypt,
            &incomplete,
            &secrets,
            &self.options(progress.revision),
            &self.progress().map(|it| it.revision.0.cast_signed()),
            &self.claim.rows,
        ];
        if self.claim.database.execute(&update, &values).await? != 1 {
            return Err(self.claim.contended());
        }
        self.claim.database.batch_execute("COMMIT").await?;
        self.stored = Some(StoredPosition { progress, is_alike: true, secrets, incomplete });
        Ok(())
    }

    /// A digest of the options that shape the rows. It covers the revision, since release 0.7 would advance that alone.
    fn options(&self, revision: Revision) -> String {
        let Decryption { decrypt, only_seal } = &self.source.decryption;
        let options = json!([revision.0, decrypt, BTreeSet::from_iter(only_seal)]).to_string();
        // Release 0.8 decrypted pasted inputs too, so its decrypted rows must not pass for ours.
        let domain = if *decrypt { "mirror-decryption" } else { "mirror-options" };
        digest(domain, &[options.as_bytes()]).to_string()
    }

    async fn read_state(&self) -> Result<Option<StoredPosition>, Error> {
        let Some(stored) = self.claim.read_state("conclave_table").await? else { return Ok(None) };
        let number = |column| stored.try_get(column).map(i64::cast_unsigned);
        let block =
            stored.try_get::<_, &str>("block")?.parse().map_err(|_| self.claim.foreign(SUFFIX))?;
        let progress = TableProgress {
            revision: Revision(number("revision")?),
            height: Sequence(number("height")?),
            block,
        };
        if stored.columns().iter().all(|it| it.name() != "options") {
            self.add_columns().await?;
        }
        let text = |column| stored.try_get::<_, String>(column).ok();
        let is_alike = text("options") == Some(self.options(progress.revision))
            && stored.try_get::<_, bool>("decrypted")? == self.source.decryption.decrypt;
        Ok(Some(StoredPosition {
            progress,
            is_alike,
            secrets: text("secrets"),
            incomplete: stored.try_get("incomplete").unwrap_or(0),
        }))
    }
}
