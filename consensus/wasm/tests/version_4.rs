//! The imports and the kind of run that came with cluster version 4.

use crate::support::{ENVIRONMENT, Memory, call, load};
use conclave_application::crypto::{sha256, verify_ed25519};
use conclave_application::host::{Environment, Fault, Function, Invocation};
use conclave_application::{Refused, fuel};
use conclave_crypto::SecretKey;
use conclave_module::Module;

const IMPORTS: &str = r#"
    (import "conclave" "emit" (func $emit (param i32 i32 i32 i32) (result i32)))
    (import "conclave" "forget_events" (func $forget (param i32)))
    (import "conclave" "sha256" (func $sha256 (param i32 i32) (result i32)))
    (import "conclave" "verify_ed25519" (func $verify (param i32 i32 i32 i32 i32 i32) (result i32)))"#;

/// A module whose memory begins with these bytes.
fn with_data(data: &[u8], body: &str) -> Module {
    let escaped = String::from_iter(data.iter().map(|byte| format!("\\{byte:02x}")));
    load(&format!(r#"{IMPORTS} (data #0 "{escaped}")"#), body)
}

fn refusal(reason: &str) -> Result<String, Fault> {
    Err(Refused::new(reason).into())
}

#[test]
fn each_import_has_its_price() {
    let base = call(&with_data(b"e", "")).fuel;
    for (body, fuel) in [
        ("(drop (call $emit #0 #1 #0 #9))", 6 + 100 + 10 + 5_000 + 10 * 8),
        ("(call $forget #3)", 2 + 100 + 3 * 5_000),
        ("(drop (call $sha256 #0 #1000))", 4 + 100 + 5 * 1_000 + 32),
        ("(drop (call $verify #0 #32 #0 #1000 #0 #64))", 8 + 100 + 96 + 5 * 1_000 + 150_000),
    ] {
        assert_eq!(call(&with_data(b"e", body)).fuel - base, fuel, "{body}");
    }
}

#[test]
fn a_module_and_native_code_hash_alike() {
    let body = format!(
        "(drop (call $sha256 #0 #3)) (call $take #0) (drop (call $put #0 #0 #0 #32)) {}",
        "(call $finish #0 #0 #0)"
    );
    let digest = call(&with_data(b"abc", &body)).writes.pop_first().unwrap().1.unwrap();
    assert_eq!((&digest[..], &digest[..4]), (&sha256(b"abc")[..], &[0xba, 0x78, 0x16, 0xbf][..]));
}

#[test]
fn a_module_and_native_code_accept_only_strict_signatures() {
    let key = SecretKey::from_seed([7; 32]);
    let (public, signature) =
        (key.public().as_bytes().to_vec(), key.sign(b"paid").as_bytes().to_vec());
    // With the neutral point as the key and as R, and S = 0, the equation holds for every message.
    let neutral = [&[1][..], &[0; 31]].concat();
    let order = *b"\xed\xd3\xf5\x5c\x1a\x63\x12\x58\xd6\x9c\xf7\xa2\xde\xf9\xde\x14\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x10";
    let (mut unreduced, mut carry) = (signature.clone(), 0);
    for (byte, added) in unreduced[32..].iter_mut().zip(order) {
        [*byte, carry] = (u16::from(*byte) + u16::from(added) + u16::from(carry)).to_le_bytes();
    }
    for (key, message, signature, holds) in [
        (&public[..], &b"paid"[..], &signature[..], true),
        (&public, b"paid.", &signature, false),
        (&public, b"paid", &unreduced, false),
        (&public[..31], b"paid", &signature, false),
        (&public, b"paid", &[], false),
        (&neutral, b"paid", &[&neutral[..], &[0; 32]].concat(), false),
    ] {
        let [k, m, s] = [key, message, signature].map(<[u8]>::len);
        let body =
            format!("(call $finish (call $verify #0 #{k} #{k} #{m} #{} #{s} ) #0 #0 )", k + m);
        // True is the status of a refusal.
        let verdict = call(&with_data(&[key, message, signature].concat(), &body)).reply;
        assert_eq!(verdict, if holds { refusal("") } else { Ok(String::new()) });
        assert_eq!(verify_ed25519(key, message, signature), holds);
    }
}

#[test]
fn events_have_limits_and_queries_have_none() {
    let emit = |lengths: &str| {
        let body = format!(
            "(drop (memory.grow #1 )) (local.set 0 (call $emit {lengths} ))
             (if (i32.lt_s (local.get 0) #0 ) (then (call $finish #0 #0 #0 )))
             (call $take #0 ) (call $finish #1 #0 (local.get 0))"
        );
        with_data(b"e", &body)
    };
    assert_eq!(call(&emit("#0 #1 #0 #65536")).reply, Ok(String::new()));
    assert_eq!(
        call(&emit("#0 #1 #0 #65537")).reply,
        refusal("an event may have at most 64 KiB of data")
    );
    assert!(
        matches!(call(&emit("#0 #2 #0 #0")).reply, Err(Fault::Refused(it)) if it.reason().contains("kind"))
    );
    for module in
        [emit("#0 #1 #0 #0"), with_data(b"", "(call $forget #1 ) (call $finish #0 #0 #0 )")]
    {
        let (run, _) = module.run(&Memory::default(), ENVIRONMENT, Invocation::Query("")).unwrap();
        assert_eq!(run.reply, Err(Fault::Panicked));
    }
}

#[test]
fn a_result_above_4_mib_is_refused() {
    let environment = Environment { fuel: fuel::MODULE_MAX, ..ENVIRONMENT };
    let too_large =
        refusal("the reply, the writes and the events of one run may have at most 4 MiB");
    for body in ["(call $finish #0 #0 #4194304 )", "(call $forget #7000 ) (call $finish #0 #0 #0 )"]
    {
        let module = with_data(b"", &format!("(drop (memory.grow #64 )) {body}"));
        let (run, _) =
            module.run(&Memory::default(), environment, Invocation::Deploy(None, "")).unwrap();
        assert_eq!(run.reply, too_large, "{body}");
    }
}

#[test]
fn only_the_status_4_configures() {
    let configure = |status| {
        let module = load("", &format!("(call $finish #{status} #0 #0 )"));
        module.report(&Memory::default(), ENVIRONMENT, Function::Configure("")).unwrap().run.reply
    };
    assert_eq!(
        [4, 0].map(configure),
        [Ok(String::new()), refusal("this version cannot be configured")]
    );
}
