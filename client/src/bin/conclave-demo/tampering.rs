//! Changes a stored block, as an administrator or a failing disk would, and lets `ledger verify` find it.

use conclave_client::cli::for_demo::{Cluster, TRAITOR, find_program, run_blocking};
use conclave_client::cli::output::Failure;
use conclave_protocol::kv::Transaction;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use super::commands::{run, succeeded};
use super::data::{FORGED, INSURED};
use super::slides;
use super::story::{ORGANIZATIONS, Story, backup_other_than, wrong};

/// The length of the value that marks the block to damage. The value is random, so that no compression changes it and
/// it is found on the disk.
const MARK_BYTES: usize = 4096;

impl Story {
    /// Raises the insured amount in the block of this height, on a replica that was not `wiped`. The database
    /// gets valid checksums, so only the ledger's own hashes can tell.
    pub(super) async fn tamper(
        &mut self,
        cluster: &mut Cluster,
        wiped: usize,
        height: u64,
    ) -> Result<(), Failure> {
        let victim = backup_other_than(cluster, wiped).await?;
        let organization = ORGANIZATIONS[victim];
        let title = format!("An administrator of {organization} rewrites a block");
        self.stage.step(slides::TAMPER, &title).await?;
        let Some(program) = find_program(&self.binary, TRAITOR) else { return self.skip_lie() };
        let home = self.stop_and_verify(cluster, victim, height).await?;
        let (path, block) = (home.to_string_lossy(), height.to_string());
        let alter = |old, new| ["alter", "--home", &path, &block, old, new];
        succeeded(run(&program, &alter(INSURED, FORGED)).await?)?;
        self.stage.say(&format!(
            "block {height} now says {FORGED}, and the database's checksums are valid"
        ))?;
        let (ok, said) = verify(&cluster.binary, &home).await?;
        if ok || !said.starts_with(&format!("block {height}:")) {
            return Err(wrong(format!("block {height} was altered, and verifying found: {said}")));
        }
        self.stage.say(&format!("after:  {said}"))?;
        succeeded(run(&program, &alter(FORGED, INSURED)).await?)?;
        cluster.nodes[victim].start()?;
        self.stage.waiting("the amount is put back; the replica returns");
        cluster.all_caught_up("the repaired replica to come back").await?;
        self.stage.done(
            slides::tampered(organization, height),
            &format!("`ledger verify` names the block of height {height}"),
        )
    }

    /// Writes a block, damages it on the disk of this replica, has `ledger verify` find the damage, and undoes it.
    pub(super) async fn flip(
        &mut self,
        cluster: &mut Cluster,
        victim: usize,
    ) -> Result<(), Failure> {
        let mut mark = vec![0; MARK_BYTES];
        rand::Rng::fill_bytes(&mut rand::rng(), &mut mark);
        // The mark is in the branch that does not run, so that the block holds it and the state does not.
        let otherwise = Transaction::put("inspection/1", mark.clone()).then;
        let marked = Transaction { otherwise, ..Transaction::put("inspection/1", "passed") };
        let committed = cluster.clients[3].transact(&marked).await?;
        let height = committed.height.0;
        let home = self.stop_and_verify(cluster, victim, height).await?;
        let ledger = cluster.nodes[victim].data().join("ledger");
        let flipped = run_blocking(move || Flip::find(&ledger, &mark)).await?;
        flipped.flip()?;
        let (ok, said) = verify(&cluster.binary, &home).await?;
        flipped.flip()?;
        if ok || !said.starts_with(&format!("block {height}:")) {
            return Err(wrong(format!("block {height} was damaged, and verifying found: {said}")));
        }
        self.stage.say(&format!("after:  {said}"))?;
        cluster.nodes[victim].start()?;
        self.stage.waiting("the byte is put back; the replica returns");
        Ok(())
    }

    /// Stops a replica once it has executed this block, and checks that its ledger is sound. Returns its home.
    async fn stop_and_verify(
        &mut self,
        cluster: &mut Cluster,
        victim: usize,
        height: u64,
    ) -> Result<PathBuf, Failure> {
        cluster
            .until("the replica to execute the block", |rows| {
                let status = rows[victim].as_ref()?;
                (status.height.0 >= height).then_some(())
            })
            .await?;
        cluster.nodes[victim].stop().await?;
        let home = cluster.nodes[victim].home.clone();
        self.stage.waiting("checking the whole ledger, block by block");
        let (ok, said) = verify(&cluster.binary, &home).await?;
        if !ok {
            return Err(wrong(format!("the sound ledger does not verify: {said}")));
        }
        self.stage.say(&format!("before: {said}"))?;
        Ok(home)
    }
}

/// Runs `ledger verify`; returns whether the ledger is sound, and the result in one line.
async fn verify(binary: &Path, home: &Path) -> Result<(bool, String), Failure> {
    let output =
        run(binary, &["ledger", "verify", "-w", "json", "--home", &home.to_string_lossy()]).await?;
    let json: serde_json::Value = serde_json::from_slice(&output.stdout).map_err(|_| {
        wrong(format!("ledger verify: {}", String::from_utf8_lossy(&output.stderr).trim()))
    })?;
    let ok = output.status.success() && json["ok"] == true;
    let said = if ok {
        format!("{} blocks checked, all sound", json["blocks_checked"])
    } else {
        format!(
            "block {}: {}",
            json["first_bad_height"],
            json["reason"].as_str().unwrap_or("no reason given")
        )
    };
    Ok((ok, said))
}

/// A byte of a file of which one bit can be flipped, and flipped back.
struct Flip {
    path: PathBuf,
    offset: usize,
}

impl Flip {
    /// Finds the beginning of `mark` in a ledger's files.
    fn find(ledger: &Path, mark: &[u8]) -> Result<Self, Failure> {
        let (failed, needle) = (|error| Failure::file("read", ledger, &error), &mark[..64]);
        for entry in std::fs::read_dir(ledger).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            let bytes = std::fs::read(&path).map_err(failed)?;
            if let Some(at) = bytes.windows(needle.len()).position(|window| window == needle) {
                return Ok(Self { path, offset: at + needle.len() - 1 });
            }
        }
        Err(wrong(format!("the block is not found in {}", ledger.display())))
    }

    fn flip(&self) -> Result<(), Failure> {
        let flip = || -> std::io::Result<()> {
            let mut file = std::fs::OpenOptions::new().read(true).write(true).open(&self.path)?;
            let (place, mut byte) = (SeekFrom::Start(self.offset as u64), [0]);
            file.seek(place).and_then(|_| file.read_exact(&mut byte))?;
            file.seek(place).and_then(|_| file.write_all(&[byte[0] ^ 1]))
        };
        flip().map_err(|error| Failure::file("change", &self.path, &error))
    }
}
