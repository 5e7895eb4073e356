//! Runs the commands of `docs/start/tutorial.md`, and makes the mistakes that founders make.

use super::machines::Machines;
use super::page;
use conclave_protocol::protocols::EngineKind;
use conclave_tests::shell::blocks;

/// The page for another protocol and name.
pub(super) fn adapted(page: &str, protocol: EngineKind, name: &str) -> String {
    let mut page =
        page.replace("--name trade-ledger", &format!("--name {name} --protocol {protocol}"));
    if protocol == EngineKind::Raft {
        page = page.replace(between(&page, "Anybody who has the genesis", "## 5."), "");
        page = page.replace(" --receipt exchange/receipt.json", "");
        page = page.replace("conclave-node init ", "conclave-node init --new-cluster ");
    }
    page
}

/// Follows this text of the page, up to the step that gives the clients encryption keys.
pub(super) fn follow(page: &str) -> Machines {
    let mut machines = Machines::empty();
    machines.follow(between(page, "", "## 5."));
    machines.follow(
        "```sh\n# On each workstation\nuntil conclave --home owner status; do sleep 1; done\n```",
    );
    assert_eq!(machines.nodes.len(), 4);
    assert!(machines.nodes.iter_mut().all(|node| node.ended().is_none()), "a node has ended");
    machines
}

/// The text from `first` up to `end`.
pub(super) fn between<'a>(page: &'a str, first: &str, end: &str) -> &'a str {
    let rest = &page[page.find(first).expect(first)..];
    &rest[..rest.find(end).expect(end)]
}

/// The number of commands in the blocks whose first line has this word.
pub(super) fn commands(text: &str, word: &str) -> usize {
    let own = blocks(text)
        .filter(|(language, it)| *language == "sh" && between(it, "", "\n").contains(word));
    own.flat_map(|(_, it)| it.lines().skip(1)).filter(|line| !line.starts_with(' ')).count()
}

#[test]
fn the_tutorial_takes_four_commands_one_file_and_no_vote() {
    let page = page("start/tutorial.md");
    assert_eq!(commands(between(&page, "", "## 4."), "On"), 4);
    let machines = follow(&page);
    assert!(machines.warnings.is_empty(), "{:?}", machines.warnings);
    let sent = machines.servers[0].run("test ! -e replica/owner; LC_ALL=C ls exchange").stdout;
    assert_eq!(sent, "Carrier.join\nCustoms.join\nHarbor.join\nInsurer.join\nreceipt.json\n");
}

#[test]
fn join_files_that_do_not_fit_are_refused_and_nothing_changes() {
    let (page, mut machines) = (page("start/tutorial.md"), Machines::empty());
    machines.follow(between(&page, "", "## 3."));
    let (server, workstation) = (&machines.servers[0], &machines.workstations[0]);
    let init = "conclave-node init --founders exchange/*.join --name t --home replica";
    let assemble = "conclave genesis assemble exchange/*.join --name t --homes owner,client";
    let functions = r#"begin() { conclave-node join-file --make-key --key k --organization $1 --id 4 --host $2 >exchange/X.join; }
        complete() { rm -rf o c; conclave join-file exchange/$1.join --prefix "$2" --owner-home o --client-home c; }"#;
    let spoil = |script: &str| machines.workstations[1].run(&format!("{functions}\n{script}"));
    spoil("cp -rL exchange good");
    let restore = "rm exchange/*; cp good/* exchange";
    for (mistake, cause) in [
        ("complete Carrier Harbor/ships/", "overlaps"),
        ("complete Carrier ''", "overlaps"),
        ("begin Bank $HOST; complete X Bank/", ":27100 is also in exchange/Carrier.join"),
        ("begin Bank ::ffff:$HOST; complete X Bank/", ":27100 is also in exchange/Carrier.join"),
        ("begin Bank ::1", "has no owner, prefix and client"),
        ("begin Carrier ::1; complete X Carrier/", "gives Carrier another owner"),
        ("sed -i s,Carrier/,Other/, exchange/Carrier.join", "as its key signed it"),
        // Each part has a true signature, but the owner is somebody else's choice.
        (
            r"complete Harbor Harbor/; sed -i '/^.client/,$d' exchange/Harbor.join; sed -n '/^.client/,$p' good/Harbor.join >>exchange/Harbor.join",
            "as its key signed it",
        ),
        (
            "rm exchange/Harbor.join; begin Harbor ::1; complete X Harbor/",
            "none of the join files has this key",
        ),
    ] {
        spoil(mistake);
        server.attempt(init).exits(3).says(&[cause]);
        workstation.attempt(assemble).exits(3).says(&[cause]);
        spoil(restore);
    }
    workstation
        .attempt("conclave join-file exchange/Carrier.join --prefix a/")
        .exits(3)
        .says(&["its own file"]);
    workstation
        .attempt("conclave join-file exchange/Harbor.join --prefix Harbor/ --owner-home second")
        .exits(3)
        .says(&["older than the owner"]);
    workstation.attempt(&format!("mv client/key away; {assemble}")).exits(3).says(&["put it back"]);
    workstation.run("mv away client/key");
    server.attempt(&format!("CONCLAVE_NODE_DATA=disk {init}")).exits(3).says(&["another place"]);
    server.run("test $(ls replica) = key");
    workstation.run("test ! -e genesis.toml; test ! -e owner/client.toml; conclave join-file exchange/Harbor.join --prefix Harbor/");
    spoil("diff -r good exchange/");
    assert_eq!(
        server.run(init).stdout.lines().last(),
        workstation.run(assemble).stdout.lines().last()
    );
    server.attempt(init).exits(3).says(&["has been made"]);
    workstation
        .attempt(&format!("{assemble} --protocol raft"))
        .exits(3)
        .says(&["another fingerprint"]);
    spoil("begin Harbor ::1");
    workstation
        .attempt("conclave join-file exchange/X.join --prefix Harbor/ --genesis genesis.toml")
        .exits(3)
        .says(&["a member already"]);
}
