//! The rules and the fuel of the example `invoices`, as a module.

use crate::examples::bytes;
use conclave_application::{Application, Caller, Envelope, Refused, Sandbox};
use conclave_module::Module;
use invoices::{
    Draft, Financing, Invoices, InvoicesV2, Query, QueryV2, Reply, Setup, Status, Step,
};

const NOW_MS: u64 = 1_800_000_000_000;

fn deploy<A: Application<Setup = Setup, Call = Step>>(file: &str, count: u64) -> Sandbox<A> {
    let module = Module::load(A::NAME, A::VERSION, &bytes(file)).unwrap();
    let mut sandbox =
        Sandbox::module(module, &["Mill", "Retail", "Alpha", "Beta"], banks(&["Alpha"])).unwrap();
    register(&mut sandbox, count);
    sandbox
}

fn register<A: Application<Call = Step>>(sandbox: &mut Sandbox<A>, count: u64) {
    let draft = |number| Draft {
        number,
        buyer: "Retail".into(),
        amount: 1_250_000,
        due_ms: NOW_MS + 1 + number,
        document: "a".repeat(64),
    };
    for drafts in Vec::from_iter((0..count).map(draft)).chunks(100) {
        sandbox.call(&Caller::of("Mill"), Step::Register(drafts.to_vec())).unwrap();
    }
}

fn banks(names: &[&str]) -> Setup {
    Setup { banks: names.iter().map(ToString::to_string).collect() }
}

fn rows(reply: Result<Reply, Refused>) -> usize {
    let Ok(Reply::Page(page)) = reply else { panic!("{reply:?}") };
    page.ids().count()
}

#[test]
fn one_query_lists_a_thousand_invoices_and_one_call_updates_five_hundred() {
    let mut sandbox = deploy::<Invoices>("invoices", 1_000);
    assert_eq!(
        rows(sandbox.query(Query::List { status: Status::Registered, after: None, limit: None })),
        1_000
    );
    assert!(sandbox.fuel() < 20_000_000, "{}", sandbox.fuel());
    let ids = (0..500).map(|number| format!("Mill/{number}")).collect();
    sandbox.call(&Caller::of("Retail"), Step::Accept(ids)).unwrap();
    assert_eq!(sandbox.events().iter().filter(|it| it.kind == "accepted").count(), 500);
}

#[test]
fn at_most_one_bank_finances_an_invoice_and_none_can_copy_a_bid() {
    let mut sandbox = deploy::<Invoices>("invoices", 2);
    let id = || "Mill/0".to_owned();
    sandbox.call(&Caller::of("Retail"), Step::Accept(vec![id(), "Mill/1".into()])).unwrap();
    sandbox.configure(banks(&["Alpha", "Beta"])).unwrap();
    assert_eq!(sandbox.configure(banks(&["Gamma"])), Err("Gamma is not an organization".into()));
    let mut step =
        |by, step| sandbox.call(&Caller::of(by), step).map(drop).map_err(|it| it.to_string());
    let (mut rate, opening) = Envelope::for_test("Alpha", &id(), &150);
    rate.prefix = "Alpha/Mill/".into();
    let bid = |id: &str, rate: &Envelope| Step::Bid { id: id.into(), rate: rate.clone() };
    assert_eq!(step("Retail", bid("Mill/0", &rate)).unwrap_err(), "only the listed banks may bid");
    assert_eq!(
        step("Alpha", bid("Mill/1", &rate)).unwrap_err(),
        "the envelope is not about Mill/1"
    );
    assert_eq!(
        step("Beta", bid("Mill/0", &rate)).unwrap_err(),
        "the envelope was not made by Beta"
    );
    let mut copy = rate.clone();
    copy.sealed.push('\u{1}');
    assert_eq!(step("Alpha", bid("Mill/0", &copy)).unwrap_err(), "the envelope is malformed");
    (copy.by, copy.sealed) = ("Beta".into(), rate.sealed.clone());
    assert_eq!(
        step("Beta", bid("Mill/0", &copy)).unwrap_err(),
        "a bid is sealed under BANK/SUPPLIER/"
    );
    copy.prefix = "Beta/Mill/".into();
    step("Alpha", bid("Mill/0", &rate)).and_then(|()| step("Beta", bid("Mill/0", &copy))).unwrap();
    let award = |bank: &str, value: &str| {
        let mut opening = opening.clone();
        opening.value = value.into();
        Step::Award { id: id(), bank: bank.into(), opening }
    };
    for wrong in [award("Beta", "150"), award("Alpha", "149")] {
        assert_eq!(step("Mill", wrong).unwrap_err(), "this is not the opening of the envelope");
    }
    assert_eq!(
        step("Alpha", award("Alpha", "150")).unwrap_err(),
        "only its supplier awards an invoice"
    );
    step("Mill", award("Alpha", "150")).unwrap();
    assert_eq!(step("Mill", award("Alpha", "150")).unwrap_err(), "the invoice is financed");
    let Ok(Reply::Page(page)) =
        sandbox.query(Query::List { status: Status::Financed, after: None, limit: None })
    else {
        panic!()
    };
    assert_eq!(
        page.rows().unwrap()[0].1.financing,
        Some(Financing { bank: "Alpha".into(), rate: Some(150) })
    );
}

#[test]
fn the_new_index_is_refused_until_the_migration_has_finished() {
    let mut sandbox =
        deploy::<Invoices>("invoices", 150).upgrade::<InvoicesV2>(banks(&[])).unwrap();
    sandbox.advance_time(120);
    assert!(
        sandbox
            .query(QueryV2::Due { after: None, limit: None })
            .unwrap_err()
            .reason()
            .contains("not built yet")
    );
    assert!(matches!(
        sandbox.call(&Caller::of("Beta"), Step::Migrate(150)),
        Ok(Reply::Migrated(true))
    ));
    assert_eq!(rows(sandbox.query(QueryV2::Due { after: None, limit: None })), 120);
}
