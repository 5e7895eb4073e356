//! A pilot of five organizations that trade one confidential price, by the tutorial. It counts what they type and have to learn.

use super::machines::Machines;
use super::page;
use super::tutorial::between;
use crate::python;
use conclave_tests::shell::{blocks, matches};

/// Conclave's own terms. Each one that a text uses is a concept that its reader has to learn.
const TERMS: [&str; 36] = [
    "application",
    "base64",
    "block",
    "client",
    "cluster id",
    "consent",
    "encryption key",
    "envelope",
    "epoch",
    "fingerprint",
    "gateway",
    "generation",
    "genesis",
    "home",
    "idempotency",
    "join file",
    "journal",
    "lease",
    "namespace",
    "node.toml",
    "owner",
    "passphrase",
    "prefix",
    "quorum",
    "receipt",
    "recipient",
    "recipient file",
    "replica",
    "revision",
    "role",
    "seal",
    "session",
    "ssh-agent",
    "switched on",
    "version",
    "vote",
];

#[test]
fn five_organizations_trade_a_price_with_thirty_commands_and_fifteen_concepts() {
    let page = page("start/tutorial.md");
    let [founding, trading] =
        [("## 2.", "## 4."), ("## 5.", "## 6.")].map(|(a, b)| between(&page, a, b));
    let (mut machines, path) = (Machines::empty(), [founding, trading].concat());
    machines.are_five = true;
    let typed =
        blocks(&path).filter(|(language, _)| *language != "text").map(|(language, text)| {
            let lines = if language == "sh" { text.lines().count() - 1 } else { 1 };
            lines * machines.meant(between(text, "", "\n")).len()
        });
    let (commands, words) = (typed.sum::<usize>(), path.to_lowercase());
    let concepts = Vec::from_iter(TERMS.into_iter().filter(|term| words.contains(term)));
    assert!(commands <= 30 && concepts.len() <= 15, "{commands} commands, and {concepts:?}");

    let (sealing, programs) = trading.split_once("Programs reach").expect("the gateways' step");
    machines.follow(&[founding, sealing].concat());
    let listed = machines.workstations[4].run("conclave --home client sealed list -w json").stdout;
    assert_eq!(listed.matches(r#""fingerprint""#).count(), 20, "{listed}");
    let printed = trade(&machines, programs);
    let shown = blocks(programs).find(|(language, _)| *language == "text").expect("the output").1;
    assert!(matches(shown, &printed), "{printed}");

    let read = |index: usize| {
        machines.workstations[index]
            .run("conclave --home client get Carrier/Harbor/ --prefix")
            .stdout
    };
    assert_eq!(read(0), "Carrier/Harbor/accepted/7\n410\n");
    assert_eq!(read(4), "Carrier/Harbor/accepted/7\n(sealed)\n");
    assert_eq!(machines.workstations[0].run("ls exchange | grep -vc join || :").stdout, "0\n");
}

/// Runs each program beside a gateway of its own, and returns the output of the last.
fn trade(machines: &Machines, text: &str) -> String {
    let gateway = between(blocks(text).next().expect("a command").1, "conclave", " &");
    let programs = Vec::from_iter(blocks(text).filter(|it| it.0 == "python").map(|it| it.1));
    assert!(programs.concat().lines().count() < 25);
    let run = |program: &&str| {
        let shell = machines.meant(between(program, "", "\n"))[0];
        let line = format!("{gateway} --listen 127.0.0.1:0 --stop-on-eof");
        let served = shell.spawn(&line, shell.path("gateway.out"));
        let serving = served.prints("\n");
        let program = program.replace("http://127.0.0.1:2379", between(&serving, "http", "\n"));
        std::fs::write(shell.path("trade.py"), program).expect("our own directory");
        shell.run(&format!("'{}' trade.py", python::program().display())).stdout
    };
    programs.iter().map(run).collect()
}

#[test]
fn a_quorum_of_the_founders_has_a_whole_cluster_and_a_late_one_gets_its_owner() {
    let (page, mut machines) = (page("start/tutorial.md"), Machines::empty());
    let founding = between(&page, "## 2.", "## 4.");
    let (keys, start) = founding.split_once("The server does the same").expect("the last step");
    machines.follow(keys);
    machines.follow(&start.replace("On each server", "On Harbor's, Carrier's and Customs' server"));
    let setup = |index: usize| {
        let done = machines.workstations[index]
            .run("conclave --home owner sealed setup --out client -w json");
        assert!(
            !done.stderr.contains("version") && !done.stderr.contains("consent"),
            "{}",
            done.stderr
        );
        let partners = done.json()["partners"].as_array().expect("a list").clone();
        Vec::from_iter(partners.iter().map(|it| it["state"].as_str().expect("a word").to_owned()))
    };
    assert_eq!(setup(1), ["unpublished"; 3]);
    assert_eq!(setup(0), ["sealed", "unpublished", "unpublished"]);
    let customs = &machines.workstations[2];
    customs.run("conclave --home client lock Customs/lock -- true");
    let doctor = customs.attempt("conclave --home client doctor").stdout;
    assert!(doctor.contains("Insurer") && !doctor.contains("consent"), "{doctor}");
    // While an owner waits for the late founder, its client trades with the others, and publishes nothing.
    let mut waiting = customs
        .spawn("conclave --home owner sealed setup --out client --wait 2>&1", customs.path("out"));
    waiting.prints("waiting for Insurer");
    customs.run("conclave --home client put Customs/Harbor/duty 5 --sealed-for Harbor");
    customs
        .attempt("conclave --home client put Customs/Insurer/duty 5")
        .exits(3)
        .says(&["sealed setup"]);
    let early = machines.workstations[3]
        .attempt("conclave --home owner --timeout 2s sealed setup --out client");
    assert!(
        !early.stderr.contains("version") && !early.stderr.contains("consent"),
        "{}",
        early.stderr
    );
    early.says(&["from a moment after its replica has joined the others"]);

    let line = blocks(start).next().expect("the command").1.lines().last().expect("its line");
    let _late = machines.servers[3].start(line);
    assert_eq!(setup(3), ["sealed"; 3]);
    assert_eq!(waiting.ends(), Some(0));
    customs.run("conclave --home client put Customs/Insurer/duty 5 --sealed-for Insurer");
    // This home is made again from its key, and learns the founders from their join files.
    machines.workstations[0].run(
        "mv owner old; conclave init --key old/key --genesis genesis.toml --organization $ORG --home owner
        conclave genesis assemble exchange/*.join --name trade-ledger --homes owner",
    );
    assert_eq!(setup(0), ["sealed"; 3]);
    let put = "conclave --home client put Harbor/Insurer/premium 9 --sealed-for Insurer";
    machines.workstations[0].run(put);
    let read = machines.workstations[3].run("conclave --home client get Harbor/Insurer/premium");
    assert_eq!(read.stdout, "Harbor/Insurer/premium\n9\n");
}
