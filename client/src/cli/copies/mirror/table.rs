//! A mirror's two tables: NAME has the rows, and NAME_mirror has one row that says what they are a copy of.

use conclave_client_lib::text::escaped;
use conclave_config::ExitCode;
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::kv::call::Revision;
use conclave_crypto::{Digest, digest};
use serde_json::json;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;

use super::error::Error;
use super::row::{Row, as_text};
use crate::cli::copies::flaw::Flaw;
use crate::cli::copies::source::{Decryption, Source};
use crate::cli::output::Failure;

const SUFFIX: &str = "_mirror";

/// PostgreSQL cuts a longer name in silence.
const NAME_BYTES_MAX: usize = 63 - SUFFIX.len();

/// The condition that a row's key is in the first parameter.
const HAS_KEY: &str = "key_sha256 = ANY (ARRAY(SELECT sha256(k) FROM unnest($1::bytea[]) k))";

/// The name of a table. It has only characters that mean nothing between quotation marks.
#[derive(Clone, Debug)]
pub(super) struct Name {
    schema: Option<String>,
    table: String,
}

/// The revision that a table shows, and a block at or after it by which the mirror recognises the ledger.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) revision: Revision,
    pub(super) height: Sequence,
    pub(super) block: Digest,
}

/// What the last transaction has left.
#[derive(Clone)]
struct Stored {
    progress: Progress,
    /// Whether the rows were made as this mirror would make them: with its options, and not by an earlier release.
    is_alike: bool,
    /// The digest of the secrets with which all rows were decrypted.
    secrets: Option<String>,
    incomplete: i64,
}

/// A connection that holds the lock of a table. Dropping it rolls back an open transaction.
pub(super) struct Table<'a> {
    database: Client,
    source: &'a Source,
    name: &'a Name,
    /// The quoted names of the two tables.
    rows: String,
    state: String,
    /// `None` before the table exists.
    stored: Option<Stored>,
    /// The number of incomplete rows, as the open transaction sees them.
    incomplete: AtomicI64,
}

impl Name {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (schema, table) =
            text.split_once('.').map_or((None, text), |(schema, table)| (Some(schema), table));
        let is_plain = |part: &str| {
            part.len() <= NAME_BYTES_MAX
                && part.starts_with(|it: char| !it.is_ascii_digit())
                && part.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        };
        if !(is_plain(table) && schema.is_none_or(is_plain)) {
            return Err(format!(
                "expected at most {NAME_BYTES_MAX} of a-z, 0-9 and _, with no digit first"
            ));
        }
        Ok(Self { schema: schema.map(str::to_owned), table: table.to_owned() })
    }

    pub(super) fn of_prefix(prefix: &[u8]) -> Result<Self, String> {
        let name =
            String::from_utf8_lossy(prefix).to_lowercase().replace(['/', '-', '.', ' '], "_");
        Self::parse(name.trim_matches('_')).map_err(|_| {
            "this prefix cannot be the name of a table; give one with --table".to_owned()
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.schema.iter().try_for_each(|schema| write!(f, "{schema}."))?;
        f.write_str(&self.table)
    }
}

impl<'a> Table<'a> {
    /// Takes the table's lock, and checks that the table is absent or a copy of this source.
    pub(super) async fn open(
        database: Client,
        name: &'a Name,
        source: &'a Source,
    ) -> Result<Self, Error> {
        let about = "SELECT current_setting('server_encoding'), quote_ident(coalesce($1::text, current_schema(), 'public'))";
        let about = database.query_one(about, &[&name.schema]).await?;
        let (encoding, schema): (&str, &str) = (about.try_get(0)?, about.try_get(1)?);
        if encoding != "UTF8" {
            return Err(Error::refused(format!(
                "the database has the encoding {encoding}, which lacks characters that a value may have; use one in UTF8"
            )));
        }
        let [rows, state] =
            ["", SUFFIX].map(|suffix| format!("{schema}.\"{}{suffix}\"", name.table));
        let mut table = Self {
            database,
            source,
            name,
            rows,
            state,
            stored: None,
            incomplete: AtomicI64::new(0),
        };
        table.lock().await?;
        table.stored = table.read_state().await?;
        Ok(table)
    }

    pub(super) fn progress(&self) -> Option<Progress> {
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
            format!("SELECT incomplete, count(*) FROM {} GROUP BY 1 ORDER BY 1", self.rows);
        let counts = self.database.query(&counts, &[]).await?;
        let mut remarks =
            Vec::from_iter(counts.is_empty().then(|| "no key has this prefix".to_owned()));
        for found in counts {
            let (mark, count): (Option<&str>, i64) = (found.try_get(0)?, found.try_get(1)?);
            let flaw = Flaw::ALL.into_iter().find(|it| Some(it.mark()) == mark);
            remarks.extend(flaw.map(|it| format!("{}: {count}", self.source.rows_with(it))));
        }
        Ok(remarks)
    }

    /// Begins a transaction. The first one makes the tables, so that nobody sees them before they show a revision.
    pub(super) async fn begin(&self) -> Result<(), Error> {
        let Self { database, rows, state, .. } = self;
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
        let first = format!(
            "INSERT INTO {state} (cluster, prefix, conclave_table) VALUES ($1, $2, to_regclass($3))"
        );
        Ok(database
            .execute(&first, &[&self.cluster(), &self.source.prefix, rows])
            .await
            .map(drop)?)
    }

    /// Adds the columns that the tables of release 0.7 lack.
    async fn add_columns(&self) -> Result<(), Error> {
        let Self { database, rows, state, .. } = self;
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
        Ok(self.database.batch_execute(&format!("DELETE FROM {}", self.rows)).await?)
    }

    /// Takes the rows of these keys out of the count of incomplete ones, before they are deleted or written again.
    pub(super) async fn uncount(&self, keys: &[&[u8]]) -> Result<(), Error> {
        if self.incomplete.load(Ordering::Relaxed) > 0 {
            let count = format!("SELECT count(incomplete) FROM {} WHERE {HAS_KEY}", self.rows);
            self.incomplete.fetch_sub(
                self.database.query_one(&count, &[&keys]).await?.try_get(0)?,
                Ordering::Relaxed,
            );
        }
        Ok(())
    }

    pub(super) async fn delete(&self, keys: Vec<&[u8]>) -> Result<(), Error> {
        let delete = format!("DELETE FROM {} WHERE {HAS_KEY}", self.rows);
        Ok(self.database.execute(&delete, &[&keys]).await.map(drop)?)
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
            self.rows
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
        Ok(self.database.execute(&upsert, &columns).await.map(drop)?)
    }

    /// Commits only if the tables are as this mirror left them. The lock does not keep a user from restoring a dump.
    pub(super) async fn commit(
        &mut self,
        progress: Progress,
        secrets: Option<String>,
    ) -> Result<(), Error> {
        let update = format!(
            "UPDATE {} SET (revision, height, block, decrypted, incomplete, secrets, options, updated) = ($1, $2, $3, $4, $5, $6, $7, now())
            WHERE revision IS NOT DISTINCT FROM $8 AND conclave_table = to_regclass($9)",
            self.state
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
            &self.rows,
        ];
        if self.database.execute(&update, &values).await? != 1 {
            return Err(self.contended());
        }
        self.database.batch_execute("COMMIT").await?;
        self.stored = Some(Stored { progress, is_alike: true, secrets, incomplete });
        Ok(())
    }

    /// A digest of the options that shape the rows. It covers the revision, since release 0.7 would advance that alone.
    fn options(&self, revision: Revision) -> String {
        let Decryption { decrypt, only_seal } = &self.source.decryption;
        let options = json!([revision.0, decrypt, BTreeSet::from_iter(only_seal)]).to_string();
        digest("mirror-options", &[options.as_bytes()]).to_string()
    }

    /// The lock ends with its session. The server needs a moment to notice a killed mirror, and probes for one that has vanished.
    async fn lock(&self) -> Result<(), Error> {
        let id = i64::from_le_bytes(
            *digest("mirror", &[self.rows.as_bytes()]).as_bytes().first_chunk().expect("32 bytes"),
        );
        let lock = format!(
            "SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 4; SET tcp_user_timeout = 30000;
            SET statement_timeout = 0; SET lock_timeout = '3s'; SELECT pg_advisory_lock({id}); RESET lock_timeout"
        );
        self.database.batch_execute(&lock).await.map_err(|error| {
            if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) {
                self.contended()
            } else {
                error.into()
            }
        })
    }

    async fn read_state(&self) -> Result<Option<Stored>, Error> {
        let Self { database, name, rows, state, .. } = self;
        let refused = |why: &str| {
            Error::refused(format!("the table {name}{why}; choose another one with --table"))
        };
        let foreign = |suffix| {
            refused(&format!(
                "{suffix} was not made by a mirror, or was restored without its companion"
            ))
        };
        let found = "SELECT to_regclass($1) IS NOT NULL, to_regclass($2) IS NOT NULL,
            EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($2) AND attname = 'conclave_table')";
        let found = database.query_one(found, &[rows, state]).await?;
        let (has_rows, has_state, is_ours): (bool, bool, bool) =
            (found.try_get(0)?, found.try_get(1)?, found.try_get(2)?);
        if (has_rows || has_state) && !is_ours {
            return Err(foreign(if has_rows { "" } else { SUFFIX }));
        }
        if !has_rows {
            return Ok(None);
        }
        let stored = database
            .query_opt(
                &format!("SELECT * FROM {state} WHERE conclave_table = to_regclass($1)"),
                &[rows],
            )
            .await?;
        let stored = stored.ok_or_else(|| foreign(""))?;
        let (cluster, prefix): (&str, &[u8]) =
            (stored.try_get("cluster")?, stored.try_get("prefix")?);
        if cluster != self.cluster() {
            return Err(refused(&format!(" mirrors another cluster, {cluster}")));
        }
        if prefix != self.source.prefix {
            return Err(refused(&format!(" mirrors another prefix, {}", escaped(prefix, 80))));
        }
        let number = |column| stored.try_get(column).map(i64::cast_unsigned);
        let block = stored.try_get::<_, &str>("block")?.parse().map_err(|_| foreign(SUFFIX))?;
        let progress = Progress {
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
        Ok(Some(Stored {
            progress,
            is_alike,
            secrets: text("secrets"),
            incomplete: stored.try_get("incomplete").unwrap_or(0),
        }))
    }

    fn cluster(&self) -> String {
        self.source.client.genesis().cluster().to_string()
    }

    /// After an outage, the other one may be this mirror's own earlier session.
    fn contended(&self) -> Error {
        Error::Outage(Failure::new(
            ExitCode::Refused,
            format!(
                "another mirror writes the table {}, or somebody has just replaced it",
                self.name
            ),
        ))
    }
}
