//! Runs the commands of `docs/use/sealed.md`.

use super::page;
use conclave_tests::shell::{Shell, blocks, matches};
use conclave_tests::{Cluster, Setup};

#[test]
fn the_guide_leads_from_nothing_to_a_disclosure() {
    let cluster = Cluster::start_with(&Setup { clients: 3, ..Setup::default() });
    let (page, shell) = (page("use/sealed.md"), Shell::new(cluster.scratch(""), ""));
    let mut output = String::new();
    for (language, text) in blocks(&page) {
        match language {
            "sh" => output = shell.run(text).stdout,
            "text" => {
                assert!(matches(text, &output), "the page shows:\n{text}\nprinted was:\n{output}")
            }
            _ => {}
        }
    }
    assert_eq!(output, "OK\n");
}
