//! The words of the story on the page. They are for people who do not run servers; the terminal's lines, which are for
//! those who do, are folded away there. A headline has its emphasis between asterisks.

use conclave_client::cli::for_demo::{Contender, Exhibit, Figure, Scene, Slide, StepOutcome};
use conclave_client::text::thousands;
use std::time::Duration;

use super::data::{FORGED, INSURED, SHIPMENT};

const fn slide(scene: Scene, title: &'static str, intro: &'static str) -> Slide {
    Slide { scene, title, intro }
}

pub(super) const START: Slide =
    slide(Scene::Block, "Four organizations start", "Each of them starts a replica of its own.");
pub(super) const IMPORT: Slide = slide(
    Scene::Charts,
    "One of them imports its shipments",
    "The others check and sign every block.",
);
pub(super) const READ: Slide = slide(
    Scene::Exhibits,
    "Everybody reads the same",
    "Each organization asks with a key of its own.",
);
pub(super) const DEPLOY: Slide = slide(
    Scene::Exhibits,
    "They vote on the rules of custody",
    "One owner proposes a WebAssembly module, and the others have to approve it.",
);
pub(super) const HANDOVER: Slide = slide(
    Scene::Exhibits,
    "A handover, and a theft",
    "A carrier offers a shipment to the next one, and somebody else claims it first.",
);
pub(super) const RECEIPT: Slide =
    slide(Scene::Exhibits, "A receipt, and a forged amount", "A receipt needs no running replica.");
pub(super) const SEAL: Slide = slide(
    Scene::Exhibits,
    "A price for one partner",
    "Its writer encrypts it, so the replicas never hold anything but ciphertext.",
);
pub(super) const KILL: Slide = slide(
    Scene::Change,
    "The primary’s server dies",
    "32 writers are at work, and the process that leads is killed without warning.",
);
pub(super) const KILL_PROPOSER: Slide = slide(
    Scene::Block,
    "A proposer’s server dies",
    "32 writers are at work, and one of the four that propose in turn is killed without warning.",
);
pub(super) const RESTART: Slide = slide(
    Scene::Charts,
    "It comes back",
    "The replica starts again and fetches what it has missed.",
);
pub(super) const WIPE: Slide = slide(
    Scene::Charts,
    "A disk is lost",
    "One organization loses all of its data, and has no backup.",
);
pub(super) const TAMPER: Slide = slide(
    Scene::Exhibits,
    "An administrator edits the past",
    "The insured amount is raised in a stored block, and the database’s checksum is repaired.",
);
pub(super) const LIE: Slide = slide(
    Scene::Proof,
    "The primary lies",
    "It runs another program, which tells its partners different things.",
);
pub(super) const LYING_PROPOSER: Slide = Slide { title: "A proposer lies", ..LIE };
pub(super) const EXPEL: Slide = slide(
    Scene::Vote,
    "The others replace the liar",
    "A ledger needs four replicas, so a new organization takes the seat. Three owners have to approve that.",
);
/// The words beside the button Next while the audience votes.
pub(super) const NEXT_VOTE: &str = "The next organization approves";
pub(super) const REVOKE: Slide =
    slide(Scene::Exhibits, "A key is stolen", "A thief has copied the key of a scanner at a gate.");
pub(super) const RECEIPTS: Slide = slide(
    Scene::Exhibits,
    "Old receipts, new members",
    "An auditor still has only the genesis file of the first day.",
);
pub(super) const FENCE: Slide = slide(
    Scene::Exhibits,
    "A lock’s holder freezes",
    "Only one program may steer a crane. The one that holds the lock is paused.",
);
pub(super) const PRICE: Slide = slide(
    Scene::Comparison,
    "The same load, three protocols",
    "Three new clusters start on this machine, and 32 writers load each in turn.",
);
pub(super) const DECEIT: Slide = slide(
    Scene::Comparison,
    "The same lie, three protocols",
    "Each leader will tell writers that their writes are safe, and tell no other replica.",
);
pub(super) const AUDIENCE: Slide =
    slide(Scene::Faults, "Your turn: break something", "Each button acts on a real process.");

pub(super) fn started() -> StepOutcome {
    outcome(
        "Four organizations keep one ledger, and *none has to trust another*.",
        "Each runs its own replica. A write counts only when three of them have signed it.",
        [
            figure("4", "replicas, one at each organization"),
            figure("3", "signatures make a block final"),
            figure("1", "may fail or lie without harm"),
        ],
    )
}

pub(super) fn imported(organization: &str, records: u64, took: Duration) -> StepOutcome {
    outcome(
        format!("{organization} imported *{} shipments*, and all are final.", thousands(records)),
        "Every organization now has its own copy, and none can change it alone.",
        [
            proven(thousands(records), "records confirmed"),
            figure(seconds(took), "for all of them"),
            figure(thousands((records as f64 / took.as_secs_f64()) as u64), "records a second"),
        ],
    )
}

/// `values` has each organization with the value that it read.
pub(super) fn read(key: &str, values: Vec<(&str, String)>) -> StepOutcome {
    let figures =
        [proven("4 of 4", "read the same value"), figure("2", "replicas signed each reply")];
    StepOutcome {
        exhibits: readings(key, values),
        ..outcome(
            "Four organizations ask, and *all get the same answer*.",
            "Nobody takes one replica’s word. A reply counts when two replicas sign the same.",
            figures,
        )
    }
}

/// The first of `voters` proposed the module.
pub(super) fn deployed(voters: &[&str], digest: &str, bytes: usize) -> StepOutcome {
    let exhibit = |(index, voter): (usize, &&str)| Exhibit {
        title: (*voter).to_owned(),
        text: format!("{} version 1 of custody.", if index == 0 { "Proposed" } else { "Approved" }),
        note: format!("Its file has the SHA-256 {digest:.16}…"),
        holds: true,
    };
    StepOutcome {
        exhibits: voters.iter().enumerate().map(exhibit).collect(),
        ..outcome(
            "All four voted for *rules that none of them can bypass*.",
            "Only a shipment’s holder can offer it, and only the carrier that it names can accept it.",
            [
                figure("4 of 4", "owners approved the code"),
                figure(format!("{} KiB", bytes >> 10), "of WebAssembly on the ledger"),
                figure("0", "replicas were restarted"),
            ],
        )
    }
}

pub(super) fn handed_over(
    [giver, taker, thief]: [&str; 3],
    height: u64,
    reason: &str,
) -> StepOutcome {
    let exhibits = vec![
        Exhibit {
            title: "The handover succeeds".to_owned(),
            text: format!("{giver} offers {SHIPMENT}, and {taker} accepts it."),
            note: format!("The new holder is responsible from block {} on.", thousands(height)),
            holds: true,
        },
        Exhibit {
            title: "The theft is refused".to_owned(),
            text: format!("A thief at {thief} claims it, with a valid key."),
            note: format!("The rules reply: “{reason}.”"),
            holds: false,
        },
    ];
    StepOutcome {
        exhibits,
        ..outcome(
            "The shipment changed hands, and *the rules refused a theft*.",
            "Every replica runs the rules. The thief also tried to write the shipment’s row directly, in vain.",
            [
                proven("2", "receipts: the handover and the refusal"),
                figure("0", "rows were changed by the thief"),
            ],
        )
    }
}

pub(super) fn receipt(writer: &str, height: u64, attesters: &str) -> StepOutcome {
    let text = |amount| format!("{writer} insures {SHIPMENT} for {amount}.");
    let exhibits = vec![
        Exhibit {
            title: "The receipt is genuine".to_owned(),
            text: text(INSURED),
            note: format!("It is in block {}, and {attesters} attest it.", thousands(height)),
            holds: true,
        },
        Exhibit {
            title: "The copy is refused".to_owned(),
            text: text(FORGED),
            note: "One digit was changed, so the signatures no longer match.".to_owned(),
            holds: false,
        },
    ];
    StepOutcome {
        exhibits,
        ..outcome(
            "A receipt proves the policy, and *a forged amount fails*.",
            "An auditor or a court needs only the receipt and the genesis file, which lists the members’ keys.",
            [
                proven("2", "replicas signed the receipt"),
                figure("0", "replicas were asked to check it"),
            ],
        )
    }
}

/// `values` has each organization with the value that it read.
pub(super) fn sealed(key: &str, values: Vec<(&str, String)>) -> StepOutcome {
    StepOutcome {
        exhibits: readings(key, values),
        ..outcome(
            "All four keep the price, and *only two can read it*.",
            "Either of the two can prove this one price to an auditor, and reveal no other.",
            [
                figure("0 of 4", "disks have the price on them"),
                proven("1", "disclosure was verified offline"),
            ],
        )
    }
}

/// `next` is the new primary, unless the replicas propose in turn.
pub(super) fn killed(
    dead: &str,
    next: Option<&str>,
    pause: Duration,
    written: usize,
) -> StepOutcome {
    let (victim, remedy) = match next {
        Some(next) => ("The primary", format!("let {next} lead")),
        None => ("A proposer", "skip its turns".to_owned()),
    };
    outcome(
        format!("{victim} died under load, and *no write was lost*."),
        format!("{dead} went silent, so the others {remedy}. No person had to act."),
        [
            figure(seconds(pause), "writes were paused"),
            read_back(written),
            proven("0", "writes lost"),
        ],
    )
}

pub(super) fn restarted(organization: &str, took: Duration, height: u64) -> StepOutcome {
    outcome(
        format!("{organization} is back, and *caught up by itself*."),
        "It fetched the blocks that it had missed, and checked the signatures on them.",
        [
            figure(seconds(took), "until it voted again"),
            figure(thousands(height), "blocks in its ledger"),
        ],
    )
}

pub(super) fn wiped(organization: &str, took: Duration, bytes: u64) -> StepOutcome {
    let size = format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20));
    outcome(
        format!("{organization} lost its disk, and *needed no backup*."),
        "It fetched the ledger from the others and checked it. Then they agreed to let it vote again.",
        [figure(size, "of data were deleted"), figure(seconds(took), "until it voted again")],
    )
}

pub(super) fn tampered(organization: &str, height: u64) -> StepOutcome {
    let exhibits = vec![
        Exhibit {
            title: "Before".to_owned(),
            text: format!("Block {} says {INSURED}, and is sound.", thousands(height)),
            note: format!("{organization} checked its whole ledger, block by block."),
            holds: true,
        },
        Exhibit {
            title: "After the edit".to_owned(),
            text: format!("Block {} says {FORGED}, and is exposed.", thousands(height)),
            note: "Its contents no longer match the hash that three organizations signed."
                .to_owned(),
            holds: false,
        },
    ];
    StepOutcome {
        exhibits,
        ..outcome(
            format!("The past was edited, and *the check names block {}*.", thousands(height)),
            "An administrator can repair the database’s checksum, but not the partners’ signatures. The amount was then put back.",
            [figure("1", "digit was changed"), figure("3", "other copies were untouched")],
        )
    }
}

/// `next` is the new primary, unless the replicas propose in turn.
pub(super) fn lied(liar: &str, next: Option<&str>, holders: usize, written: usize) -> StepOutcome {
    let text = match next {
        Some(next) => format!(
            "As primary it proposed different contents for one block. The others let {next} lead."
        ),
        None => "In its turn it proposed different contents for one block. At most one of them can become final."
            .to_owned(),
    };
    StepOutcome {
        is_alarming: true,
        ..outcome(
            format!("*{liar} lied*, and its own signatures prove it."),
            text,
            [
                proven(holders.to_string(), "of the others can prove it"),
                read_back(written),
                proven("0", "writes lost"),
            ],
        )
    }
}

pub(super) fn expelled(liar: &str, newcomer: &str, took: Duration, written: usize) -> StepOutcome {
    outcome(
        format!("The liar is out, and *{newcomer} has its seat*."),
        format!(
            "Three organizations voted, and {liar} was not asked. Its keys are revoked, and the ledger went on writing."
        ),
        [
            figure("3 of 3", "votes passed it"),
            figure(seconds(took), "until the newcomer voted"),
            read_back(written),
        ],
    )
}

pub(super) fn revoked(organization: &str) -> StepOutcome {
    let exhibits = vec![
        Exhibit {
            title: "With the stolen key".to_owned(),
            text: "A thief opens gate 4.".to_owned(),
            note: "The write stays in the ledger, with the key that signed it.".to_owned(),
            holds: false,
        },
        Exhibit {
            title: "After the key is revoked".to_owned(),
            text: "Gate 5 stays shut.".to_owned(),
            note: "The replicas refuse the thief’s next write.".to_owned(),
            holds: true,
        },
    ];
    StepOutcome {
        exhibits,
        ..outcome(
            format!("{organization} *revoked a stolen key* by itself."),
            "Each organization adds and revokes its own clients. That takes no vote and no restart.",
            [figure("1", "command revoked the key"), figure("0", "other organizations were asked")],
        )
    }
}

/// `verified` has the height and the attesters of the receipt from before the changes, and of the one from after them.
pub(super) fn receipts(verified: &[(u64, String)]) -> StepOutcome {
    let receipts = [
        ("From before the change", format!("insured for {INSURED}")),
        ("From after the change", "released to its buyer".to_owned()),
    ]
    .into_iter()
    .zip(verified);
    let exhibits = receipts.map(|((title, fact), (height, attesters))| Exhibit {
        title: title.to_owned(),
        text: format!("{SHIPMENT} is {fact}."),
        note: format!("It is in block {}, and {attesters} attest it.", thousands(*height)),
        holds: true,
    });
    StepOutcome {
        exhibits: exhibits.collect(),
        ..outcome(
            "The members have changed, and *every receipt still holds*.",
            "A new receipt carries the old members’ signatures on the change, so the first genesis file is enough.",
            [proven("2 of 2", "receipts verified"), figure("1", "genesis file for both")],
        )
    }
}

/// `holders` and `tokens` are those of the holder that was paused, and of the one after it.
pub(super) fn fenced(holders: [&str; 2], tokens: [u64; 2], took: Duration) -> StepOutcome {
    let [stale, current] = tokens.map(thousands);
    let exhibits = vec![
        Exhibit {
            title: "The new holder".to_owned(),
            text: format!("{} steers the crane with token {current}.", holders[1]),
            note: "The crane checks the token’s receipt, and remembers the number.".to_owned(),
            holds: true,
        },
        Exhibit {
            title: "The late order is refused".to_owned(),
            text: format!("{} wakes up with token {stale}.", holders[0]),
            note: "Its receipt is genuine, but the crane has seen a higher token.".to_owned(),
            holds: false,
        },
    ];
    StepOutcome {
        exhibits,
        ..outcome(
            "A frozen program lost its lock, and *its late order fails*.",
            "The replicas voted to pass the lock on. Each holder gets a higher number than the last.",
            [
                figure(seconds(took), "until the lock passed on"),
                figure("0", "replicas were asked by the crane"),
            ],
        )
    }
}

pub(super) fn priced(contenders: &[Contender]) -> StepOutcome {
    let text = format!(
        "{}, which many databases use, survives crashes. {} also survive lies, so they sign and check everything.",
        names(contenders, false),
        names(contenders, true)
    );
    outcome("Tolerating a liar *has a price*.", text, [])
}

pub(super) fn deceived(contenders: &[Contender]) -> StepOutcome {
    let headline = format!(
        "Three leaders told the same lie. *Only {} lost writes.*",
        names(contenders, false)
    );
    let text = "Each told writers that their writes were safe, and told no other replica. Then the confirmed writes were read back.";
    StepOutcome { is_alarming: true, ..outcome(headline, text, []) }
}

/// The protocols that tolerate lies, or those that do not.
fn names(contenders: &[Contender], tolerate_lies: bool) -> String {
    let chosen = contenders.iter().filter(|it| it.tolerates_lies == tolerate_lies);
    chosen.map(|it| it.protocol).collect::<Vec<_>>().join(" and ")
}

pub(super) fn skipped(reason: &str) -> StepOutcome {
    outcome("This step was *skipped*.", format!("{reason}."), [])
}

fn outcome(
    headline: impl Into<String>,
    text: impl Into<String>,
    figures: impl Into<Vec<Figure>>,
) -> StepOutcome {
    StepOutcome {
        headline: headline.into(),
        text: text.into(),
        figures: figures.into(),
        ..StepOutcome::default()
    }
}

fn readings(key: &str, values: Vec<(&str, String)>) -> Vec<Exhibit> {
    let exhibit = |(organization, value): (&str, String)| Exhibit {
        title: organization.to_owned(),
        text: value,
        note: format!("The value of {key}"),
        holds: true,
    };
    values.into_iter().map(exhibit).collect()
}

fn figure(value: impl Into<String>, label: &'static str) -> Figure {
    Figure { value: value.into(), label, is_proven: false }
}

fn proven(value: impl Into<String>, label: &'static str) -> Figure {
    Figure { is_proven: true, ..figure(value, label) }
}

fn read_back(written: usize) -> Figure {
    proven(thousands(written as u64), "confirmed writes read back")
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}
