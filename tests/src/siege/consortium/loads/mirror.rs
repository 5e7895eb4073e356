//! Carrier mirrors all keys into its PostgreSQL. The mirror is killed now and then, and must never end by itself.

use super::{Load, Workers};
use crate::Running;
use crate::postgres::Postgres;
use crate::siege::consortium::verdict::Verdict;
use crate::siege::consortium::world::{CARRIER, World};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};

#[derive(Default)]
pub(crate) struct Mirror {
    process: Mutex<Option<Running>>,
    pub(crate) postgres: OnceLock<Postgres>,
}

impl Load for Mirror {
    fn start(self: Arc<Self>, world: &World, workers: &mut Workers) {
        let Some(postgres) = Postgres::start() else { return };
        let line = format!(
            "conclave --home client {} 2>&1",
            command(self.postgres.get_or_init(|| postgres))
        );
        let carrier = world.organization(CARRIER);
        workers.repeat(45_000, move |_| {
            self.kill();
            *self.process.lock() =
                Some(carrier.workstation.spawn(&line, carrier.workstation.path("mirror.log")));
        });
    }

    fn check(&self, world: &World) -> Vec<(&'static str, Verdict)> {
        let Some(postgres) = self.postgres.get() else { return Vec::new() };
        let carrier = world.organization(CARRIER);
        self.kill();
        carrier.command(&format!("{} --no-follow", command(postgres))).succeeds();
        let compared = postgres.compare("ledger", |revision| {
            carrier
                .command(&format!(
                    "export '' --rev {revision} --with-leased --layout jsonl --out -"
                ))
                .succeeds()
                .stdout
        });
        vec![("mirror", compared.map(|rows| format!("its {rows} rows equal the ledger")))]
    }
}

impl Mirror {
    fn kill(&self) {
        let said = self.process.lock().take().map(|it| it.output()).unwrap_or_default();
        assert!(
            !said.lines().any(|line| line.starts_with("error")),
            "the mirror has ended: {said}"
        );
    }
}

fn command(postgres: &Postgres) -> String {
    format!("mirror '' --table ledger --to '{}'", postgres.url())
}
