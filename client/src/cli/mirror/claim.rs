//! A mirror's hold on its two tables: the rows, and a companion whose one row says what they are a copy of.

use conclave_client_lib::text::escaped;
use conclave_config::ExitCode;
use conclave_crypto::digest;
use std::fmt;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Row};

use super::error::Error;
use crate::cli::copies::copy_source::CopySource;
use crate::cli::output::Failure;

pub(super) const SUFFIX: &str = "_mirror";
const HISTORY: &str = "_history";

/// PostgreSQL cuts a longer name in silence.
const NAME_BYTES_MAX: usize = 63 - SUFFIX.len();

/// The name of a table. It has only characters that mean nothing between quotation marks.
#[derive(Clone, Debug)]
pub(super) struct Name {
    schema: Option<String>,
    table: String,
}

/// A connection that holds the lock of a table. Dropping it rolls back an open transaction.
pub(super) struct TableClaim<'a> {
    pub(super) database: Client,
    source: &'a CopySource,
    name: &'a Name,
    /// The quoted names of the two tables.
    pub(super) rows: String,
    pub(super) state: String,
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

    /// The name of the table that has the history.
    pub(super) fn of_history(self) -> Result<Self, String> {
        let (table, room) = (self.table + HISTORY, NAME_BYTES_MAX - HISTORY.len());
        let fits = table.len() <= NAME_BYTES_MAX;
        fits.then_some(Self { table, ..self }).ok_or_else(|| format!("with --history, a table's name has at most {room} characters; give one with --table"))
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

impl<'a> TableClaim<'a> {
    pub(super) async fn take(
        database: Client,
        name: &'a Name,
        source: &'a CopySource,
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
        let claim = Self { database, source, name, rows, state };
        claim.lock().await.map(|()| claim)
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

    /// The companion's row, in whose column `link` it names its table; `None` if that table is absent. Refuses tables that are not a
    /// copy of this source.
    pub(super) async fn read_state(&self, link: &str) -> Result<Option<Row>, Error> {
        let Self { database, rows, state, .. } = self;
        let found = "SELECT to_regclass($1) IS NOT NULL, to_regclass($2) IS NOT NULL,
            EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($2) AND attname::text = $3)";
        let found = database.query_one(found, &[rows, state, &link]).await?;
        let (has_rows, has_state, is_ours): (bool, bool, bool) =
            (found.try_get(0)?, found.try_get(1)?, found.try_get(2)?);
        if (has_rows || has_state) && !is_ours {
            return Err(self.foreign(if has_rows { "" } else { SUFFIX }));
        }
        if !has_rows {
            return Ok(None);
        }
        let stored = database
            .query_opt(&format!("SELECT * FROM {state} WHERE {link} = to_regclass($1)"), &[rows])
            .await?;
        let stored = stored.ok_or_else(|| self.foreign(""))?;
        let (cluster, prefix): (&str, &[u8]) =
            (stored.try_get("cluster")?, stored.try_get("prefix")?);
        if cluster != self.cluster() {
            return Err(self.refused(&format!(" mirrors another cluster, {cluster}")));
        }
        if prefix != self.source.prefix {
            return Err(self.refused(&format!(" mirrors another prefix, {}", escaped(prefix, 80))));
        }
        Ok(Some(stored))
    }

    /// Gives a new companion its row, which [`Self::read_state`] looks for.
    pub(super) async fn insert_state(&self, link: &str) -> Result<(), Error> {
        let Self { database, rows, state, source, .. } = self;
        let insert = format!(
            "INSERT INTO {state} (cluster, prefix, {link}) VALUES ($1, $2, to_regclass($3))"
        );
        Ok(database.execute(&insert, &[&self.cluster(), &source.prefix, rows]).await.map(drop)?)
    }

    pub(super) fn foreign(&self, suffix: &str) -> Error {
        self.refused(&format!(
            "{suffix} was not made by a mirror, or was restored without its companion"
        ))
    }

    fn refused(&self, why: &str) -> Error {
        Error::refused(format!("the table {}{why}; choose another one with --table", self.name))
    }

    fn cluster(&self) -> String {
        self.source.client.genesis().cluster().to_string()
    }

    /// After an outage, the other one may be this mirror's own earlier session.
    pub(super) fn contended(&self) -> Error {
        Error::Outage(Failure::new(
            ExitCode::Refused,
            format!(
                "another mirror writes the table {}, or somebody has just replaced it",
                self.name
            ),
        ))
    }
}
