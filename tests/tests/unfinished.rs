//! A command of several requests does not begin what it could not finish.

use crate::sealed::sh;

#[test]
fn a_delete_of_many_keys_is_refused_before_the_first() {
    let cluster = crate::scripts::with_module("invoices", r#"{"banks":[]}"#);
    let keys = r#"join shop acme; owner 0 clients add shop/client.join --role writer --prefix acme/
        { echo id,v; seq -f '%g,1' 2500; } >orders.csv; conclave --home shop import orders.csv --batch 1000"#;
    sh(&cluster, keys).succeeds();
    let count = || sh(&cluster, "client 0 get acme/ --prefix --count-only").stdout;
    sh(&cluster, "conclave --home shop del '' --prefix")
        .exits(4)
        .says(&["nothing was deleted", "acme/"]);
    assert_eq!(count(), "2501\n");
    // This client may write any key but those of an application.
    sh(&cluster, "client 0 del '' --prefix")
        .exits(4)
        .says(&["nothing was deleted", "only its application"]);
    assert_eq!(count(), "2501\n");
}
