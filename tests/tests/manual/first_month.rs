//! The first month of a cluster that was set up by the tutorial: the manual's procedures one after the other, with the
//! mistakes that people make in them. None of its clients may write all keys.

use super::machines::Machines;
use super::page;
use super::tutorial::{adapted, between, follow};
use conclave_protocol::protocols::EngineKind;
use conclave_tests::shell::Shell;
use conclave_tests::wait;

#[test]
fn the_first_month_with_pbft() {
    live_through(EngineKind::Pbft);
}

#[test]
fn the_first_month_with_tendermint() {
    live_through(EngineKind::Tendermint);
}

#[test]
fn the_first_month_with_raft() {
    live_through(EngineKind::Raft);
}

fn live_through(protocol: EngineKind) {
    let days: [fn(&mut Month); 12] = [
        Month::work,
        Month::manage_clients,
        Month::change_settings,
        Month::rotate_and_move,
        Month::lose_and_change_an_owner,
        Month::lose_a_home,
        Month::back_up_and_restore,
        Month::audit,
        Month::join_and_leave,
        Month::replace_a_replica,
        Month::add_an_observer,
        Month::restart_and_prune,
    ];
    let mut month = Month::found(protocol, "trade-ledger");
    for (day, procedure) in days.iter().enumerate() {
        procedure(&mut month);
        month.settle();
        month.workstation(0).run(&format!("conclave --home client put Harbor/day {day}"));
    }
    month.prove_the_past();
    month.recover();
}

struct Month {
    protocol: EngineKind,
    cluster: Machines,
    /// The revision at which the owners have compacted the store.
    compacted: u64,
}

impl Month {
    fn found(protocol: EngineKind, name: &str) -> Self {
        let mut page = page("start/tutorial.md");
        // One cluster is founded the earlier way, so its clients are not in the genesis.
        if protocol == EngineKind::Tendermint {
            page =
                page.replace(between(&page, "## 2.", "## 4."), include_str!("separate_files.md"));
        }
        Self { protocol, cluster: follow(&adapted(&page, protocol, name)), compacted: 0 }
    }

    fn work(&mut self) {
        self.workstation(1).run(
            r#"export CONCLAVE_HOME=client
            printf 'ID,port\n1,Hull\n2,Cork\n' >ships.csv; conclave import ships.csv --key ID
            conclave lock Carrier/lock -- conclave put Carrier/job done
            conclave put --lease "$(conclave lease grant 6000 | cut -d' ' -f2)" Carrier/alive yes
            conclave cas Carrier/job done billed; conclave delete Carrier/job"#,
        );
    }

    fn manage_clients(&mut self) {
        let init = "conclave init --genesis genesis.toml --organization $ORG --home shop";
        let add = "conclave --home owner clients add shop/client.join --role writer --prefix $ORG/";
        self.workstation(2)
            .run(&format!("{init} >shop.key; {add}; conclave --home shop put $ORG/shop open"));
        self.workstation(2).attempt(init).says(&["has been made"]);
        self.workstation(2).attempt(add).exits(4).says(&["already done"]);
        self.workstation(2).run("conclave --home owner clients remove $(cat shop.key)");
        self.workstation(2).attempt("conclave --home shop put $ORG/shop closed").exits(4);
    }

    fn change_settings(&mut self) {
        let grab = "conclave --home owner propose organization $ORG --prefix $ORG/ --prefix Har";
        self.workstation(1).attempt(grab).exits(3).says(&["Harbor/"]);
        let id = self.workstation(1).run(&format!("{grab} --force")).stdout;
        self.workstation(2)
            .attempt(&format!("conclave --home owner approve {id}"))
            .exits(3)
            .says(&["Harbor/"]);
        self.workstation(1).run(&format!("conclave --home owner withdraw {id}"));
        self.pass("limit value_bytes_max=65536", 3);
        // The revisions depend on how much the tutorial wrote before the switch of versions.
        let day =
            self.workstation(0).run("conclave --home client get Harbor/day --rev 0 -w json").json();
        let revision = day["revision"].as_u64().expect("a read names its revision");
        self.workstation(0)
            .attempt(&format!("conclave --home client compact {revision}"))
            .exits(4)
            .says(&["propose compact"]);
        self.pass(&format!("compact {revision}"), 3);
        self.compacted = revision;
        self.workstation(0)
            .attempt(&format!("conclave --home client get Harbor/day --rev {}", revision - 1))
            .exits(4)
            .says(&["compacted"]);
    }

    fn rotate_and_move(&mut self) {
        self.server(2).run(
            "cp -p replica/key old.key; conclave-node next-key --home replica
            mv replica/next-key new.key; cp replica/next-key.join exchange",
        );
        self.until(self.server(2), "! conclave --home replica doctor | grep 'next key'");
        let rotate = "conclave --home owner replica $ID --key exchange/next-key.join";
        self.workstation(2).attempt(rotate).exits(5).says(&["does not have this key"]);
        self.server(2).run("cp -p new.key replica/next-key");
        self.workstation(2).run(rotate);
        self.workstation(2).attempt(rotate).exits(4).says(&["already done"]);
        self.settle();
        let taken = format!(
            "conclave --home owner replica $ID --address {}:27100",
            self.cluster.network.host(0)
        );
        self.workstation(2).attempt(&taken).exits(3).says(&["address of replica 0"]);
        self.workstation(2).run(
            "conclave --home owner replica $ID --address $HOST:27200 --client-address $HOST:27201",
        );
    }

    fn lose_and_change_an_owner(&mut self) {
        let init = "conclave init --genesis genesis.toml --members exchange/members.json --organization $ORG";
        self.workstation(1).run(&format!(
            "mv owner/key owner.key; rm -r owner; {init} --key owner.key --home owner"
        ));
        self.workstation(3).run(&format!(
            "rm -r owner; {init} --owner --home owner; cp owner/client.join exchange/new.join"
        ));
        self.pass("owner 3 exchange/new.join", 3);
        self.workstation(3).run(&format!(
            "{init} --owner --home vault; cp vault/client.join exchange/owner-$ORG.join"
        ));
        self.server(3)
            .run("conclave-node consent 5 --owner exchange/owner-$ORG.join --home replica");
        self.until(self.workstation(3), "conclave --home owner replica $ID --owner confirm");
        self.workstation(3).run("rm -r owner; mv vault owner");
    }

    fn lose_a_home(&mut self) {
        self.cluster.nodes[2].stop();
        self.server(2).run("mv replica lost; mkdir replica; cp lost/genesis.toml replica");
        let restore = |key| {
            format!(
                "cp -p {key} replica/key; conclave-node init --restore --cluster-version 5 --key replica/key \
                 --genesis replica/genesis.toml --members exchange/members.json --home replica"
            )
        };
        self.server(2).attempt(&restore("old.key")).exits(3).says(&["a rotation has replaced"]);
        if self.protocol == EngineKind::Raft {
            self.server(2)
                .attempt(&restore("new.key"))
                .says(&["cannot return without its journal"]);
            self.server(2).run("mv lost/data replica");
        }
        self.server(2).run(&restore("new.key"));
        self.server(2).run("conclave-node consent 5 --home replica | grep 'keeps the owner'");
        self.start(2);
    }

    fn back_up_and_restore(&mut self) {
        self.server(0).run(
            "conclave-node snapshot save exchange/backup --home replica
            conclave-node snapshot verify exchange/backup --genesis replica/genesis.toml",
        );
        self.cluster.nodes[1].stop();
        self.server(1).run("rm -r replica/data/ledger; conclave-node snapshot restore exchange/backup --home replica");
        self.start(1);
    }

    fn audit(&mut self) {
        self.server(0).run("conclave-node ledger verify --home replica; conclave-node ledger export --home replica >exchange/blocks");
        let audit = self
            .server(3)
            .run("conclave-node ledger audit exchange/blocks --genesis replica/genesis.toml");
        assert!(
            audit.stdout.contains(&format!("discard the revisions below {}", self.compacted)),
            "{}",
            audit.stdout
        );
    }

    fn join_and_leave(&mut self) {
        self.admit("Bank", "--make-owner", "");
        self.workstation(0)
            .attempt("conclave --home owner propose add-replica exchange/4.join")
            .exits(4)
            .says(&["already done"]);
        self.settle();
        self.pass("remove-replica 4", if self.protocol == EngineKind::Raft { 3 } else { 4 });
        self.pass("remove-organization Bank", 3);
    }

    fn replace_a_replica(&mut self) {
        self.cluster.nodes[3].stop();
        let move_another = "conclave --home owner replica $ID --address $HOST:27200";
        self.workstation(1).attempt(move_another).exits(5).says(&["replica 3 is down"]);
        self.admit("Insurer", "--owner exchange/owner-Insurer.join", "--replaces 3");
    }

    fn add_an_observer(&mut self) {
        self.admit("Auditor", "--no-owner", "--observer");
        self.until(
            self.workstation(0),
            "conclave --home client get Harbor/day --observer 6 --require",
        );
    }

    fn restart_and_prune(&mut self) {
        for id in 0..3 {
            // Only a leader has anything to hand over.
            let handover =
                self.server(id).attempt("conclave-node transfer-leadership --home replica");
            assert!([0, 4].contains(&handover.code), "{}", handover.stderr);
            self.cluster.nodes[id].stop();
            self.server(id).run(
                "sed -i -e '1i keep_hours = 0' -e '1i snapshot_after_mb = 0' replica/node.toml
                mv replica/data/journal disk; ln -s \"$PWD/disk\" replica/data/journal",
            );
            self.start(id);
            self.settle();
        }
        self.until(
            self.workstation(0),
            "conclave --home client put Harbor/tick 1; conclave --home client status | grep floor",
        );
    }

    fn prove_the_past(&self) {
        self.workstation(3).run("conclave --home client history Harbor/shipment/7 | grep Harbor");
        if self.protocol != EngineKind::Raft {
            self.workstation(3).run(
                "conclave --home client receipt get Harbor/shipment/7 --out old.json
                conclave --home client get Harbor/day --proof day.json
                for proof in exchange/receipt.json old.json day.json; do conclave receipt verify $proof --genesis genesis.toml; done",
            );
        }
    }

    fn recover(mut self) {
        self.cluster.nodes.clear();
        self.server(0).run("conclave-node recover replica ../Carrier-server/replica --out exchange/state | grep Certain");
        let next = Self::found(self.protocol, "second-ledger");
        let [from, to] = [&self, &next].map(|it| it.cluster.root.path().join("exchange/state"));
        std::fs::copy(from, to).expect("a copy");
        let recover = "conclave --home owner recover exchange/state";
        let id =
            next.workstation(0).run("conclave --home owner propose recover exchange/state").stdout;
        next.workstation(0).attempt(recover).exits(4).says(&["have not voted"]);
        let approve = format!("conclave --home owner approve {}", id.trim());
        next.workstation(1).attempt(&approve).exits(3).says(&["--state"]);
        next.workstation(1)
            .attempt(&format!("sed 1d exchange/state >own; {approve} --state own"))
            .exits(3)
            .says(&["other rows"]);
        for owner in [1, 2] {
            next.workstation(owner).run(&format!("{approve} --state exchange/state"));
        }
        // The tutorial has written this key into the new cluster too.
        for _ in ["the first run", "a retry"] {
            next.workstation(3).attempt(recover).exits(1).says(&[
                "left out 1",
                "Harbor/shipment/7",
                "--accept-incomplete",
            ]);
        }
        next.workstation(0)
            .attempt("conclave --home owner propose recover exchange/state")
            .exits(4)
            .says(&["passed already", "--force"]);
        assert!(next.workstation(0).run(recover).stdout.starts_with("already done"));
        let read = "conclave --home client get Harbor/day; conclave --home client get Customs/shop";
        assert_eq!(next.workstation(1).run(read).stdout, "Harbor/day\n11\nCustoms/shop\nopen\n");
        next.workstation(1)
            .run("conclave --home client history Customs/shop | grep 'recovered by proposal'");
    }

    /// Makes the next replica on Insurer's server, and lets the owners admit it.
    fn admit(&mut self, organization: &str, init: &str, propose: &str) {
        let id = self.cluster.nodes.len();
        let host = self.cluster.network.host(id);
        self.server(3).run(&format!(
            "conclave-node init --join --genesis replica/genesis.toml --members exchange/members.json --id {id} {init} \
             --organization {organization} --address {host}:27100 --client-address {host}:27101 --home {id}
            cp {id}/replica.join exchange/{id}.join"
        ));
        let node = self.server(3).start(&format!("conclave-node start --home {id}"));
        self.cluster.nodes.push(node);
        self.pass(&format!("add-replica exchange/{id}.join {propose}"), 3);
    }

    fn pass(&self, motion: &str, votes: usize) {
        let id = self.workstation(0).run(&format!("conclave --home owner propose {motion}")).stdout;
        for owner in 1..votes {
            self.workstation(owner).run(&format!("conclave --home owner approve {id}"));
        }
        self.workstation(0).run("conclave --home owner proposals --wait");
    }

    /// Waits until the doctor finds nothing wrong, and saves the members.
    fn settle(&self) {
        self.workstation(0).run("conclave --home owner proposals --wait");
        // A month in a minute has many changes of the leader.
        let harmless = |it: &serde_json::Value| {
            it["severity"] == "notice" || it["condition"] == "view-changes"
        };
        wait::until("the doctor to find nothing wrong", || {
            let report = self
                .server(0)
                .attempt("conclave --home replica doctor --timeout 2s -w json")
                .json();
            let is_well = report["findings"].as_array().is_some_and(|all| all.iter().all(harmless));
            if is_well { Ok(()) } else { Err(report.to_string()) }
        });
        self.workstation(0).run("conclave --home owner members --save exchange/members.json");
    }

    fn until(&self, shell: &Shell, script: &str) {
        wait::until(script, || {
            let outcome = shell.attempt(script);
            if outcome.code == 0 { Ok(()) } else { Err(outcome.stderr) }
        });
    }

    fn start(&mut self, id: usize) {
        self.cluster.nodes[id] = self.server(id).start("conclave-node start --home replica");
    }

    fn server(&self, id: usize) -> &Shell {
        &self.cluster.servers[id]
    }

    fn workstation(&self, id: usize) -> &Shell {
        &self.cluster.workstations[id]
    }
}
