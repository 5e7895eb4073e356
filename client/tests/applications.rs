//! Calls and queries from the library. `.ci/applications` tries them with a real application.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use crate::sequencer::{FIRST_FREE, Mode, Sequencer};

use conclave_application::{Application, Caller, Refused, State};
use conclave_client::{ApplicationError, Client};
use conclave_protocol::receipt::Receipt;
use std::time::Duration;

/// The types of the sequencer's application; its code never runs.
struct Echo;

impl Application for Echo {
    const NAME: &str = "echo";
    const VERSION: u32 = 1;
    type Setup = ();
    type Call = u64;
    type Query = i64;
    type Reply = u8;

    fn deploy(_: &mut State<'_>, _: Option<u32>, (): ()) -> Result<(), Refused> {
        unreachable!()
    }

    fn call(_: &mut State<'_>, _: &Caller, _: u64) -> Result<u8, Refused> {
        unreachable!()
    }

    fn query(_: &State<'_>, _: i64) -> Result<u8, Refused> {
        unreachable!()
    }
}

#[tokio::test]
async fn a_busy_call_is_submitted_again_and_replies_and_refusals_have_receipts() {
    let cluster = Sequencer::start([Mode::Correct; 4]);
    let client = Client::connect(cluster.home(0)).unwrap().with_timeout(Duration::from_secs(120));
    let verified = |receipt: Option<Vec<u8>>| {
        let text = String::from_utf8(receipt.unwrap()).unwrap();
        Receipt::from_json(&text).unwrap().verify(client.genesis(), &[]).unwrap();
        text
    };

    let called = client.call_application::<Echo>(&7).await.unwrap();
    assert_eq!((called.reply, called.height), (7, FIRST_FREE));
    let text = verified(called.receipt());
    assert!(text.contains("receipt, version 2") && text.contains(r#""call \"echo\" with 7""#));
    assert!(Receipt::from_json(&text.replace("with the reply 7", "with the reply 8")).is_err());
    assert_eq!(client.query_application::<Echo>(&9).await.unwrap().reply, 9);

    let error = client.call_application::<Echo>(&0).await.unwrap_err();
    assert_eq!(error.to_string(), r"the application refused: größer als 0\n");
    let ApplicationError::Refused(refused) = error else { panic!("{error}") };
    assert!(verified(refused.receipt()).contains("nothing changed: the application refused"));

    // This call has run, so its caller must not take it for refused.
    assert!(client.call_application::<Echo>(&256).await.unwrap_err().is_unknown());
    let unswitched = client.call_json("bank", "1").await.unwrap_err();
    assert!(matches!(unswitched, ApplicationError::NotSwitched), "{unswitched}");

    let impatient = client.clone().with_timeout(Duration::from_secs(20));
    assert!(impatient.call_json("crowded", "1").await.unwrap_err().is_busy());
    client.close().await;
}
