//! Tests of the command as a whole, from its arguments to the records that it would write.

use super::pipeline::ImportProgress;
use super::*;
use conclave_records::ParsedRecord;
use conclave_records::Record;

fn import(resume: bool) -> Import {
    Import { resume, ..Import::of("dir/oui.csv".into(), "k") }
}

#[test]
fn a_checkpoint_has_the_files_name_and_lies_under_the_clients_prefix() {
    assert_eq!(import(false).file_name().as_deref(), Some("oui.csv"));
    let checkpoint = Checkpoint::new(b"acme/", "oui.csv".into(), false);
    assert_eq!(checkpoint.key, b"acme/_import/oui.csv");
    for file in ["-", "/dev/stdin", "/dev/fd/63", "/proc/self/fd/0"] {
        let piped = Import { file: file.into(), ..import(false) };
        assert_eq!(piped.file_name(), None, "{file}");
        let named = Import { name: Some("x".into()), ..piped };
        assert_eq!(named.file_name().as_deref(), Some("x"));
    }
}

#[test]
fn an_import_is_continued_only_when_asked() {
    for finished in [false, true] {
        let held = ImportProgress { records: 7, finished, ..ImportProgress::start() };
        assert_eq!(import(true).start(Some(&held.encode())).unwrap(), held);
        assert_eq!(import(false).start(Some(&held.encode())).unwrap(), ImportProgress::start());
    }
    assert_eq!(import(true).start(None).unwrap(), ImportProgress::start());
}

#[test]
fn a_progress_key_that_holds_something_else_is_not_overwritten() {
    for resume in [false, true] {
        let refused = import(resume).start(Some(b"junk")).unwrap_err();
        assert_eq!(refused.code, ExitCode::InvalidInput);
    }
}

fn reading() -> InputOptions {
    Import { key: None, ..import(false) }.reading(b"", Default::default(), 2 << 20).unwrap()
}

#[test]
fn the_largest_record_takes_all_room_that_a_transaction_has() {
    let limits = Limits { value_bytes_max: 2 << 20, ..Limits::default() };
    let import = Import { key: None, ..import(false) };
    let room = 2 << 20;
    let reading = import.reading(b"acme/", (limits, Arc::default()), room).unwrap();
    let value = vec![7; reading.record_bytes_max - 1];
    let sent = Arc::new(std::sync::Mutex::new(0));
    let submit = |transaction: Transaction| {
        *sent.lock().unwrap() = conclave_protocol::wire::encode(&transaction).len();
        async { Err(ClientError::Stopped) }
    };
    let progress = ImportProgress { records: u64::MAX - 1, ..ImportProgress::start() };
    let key = Checkpoint::new(b"acme/", import.file_name().unwrap(), false).key;
    let shape = PipelineLimits { records_max: 200, bytes_max: TRANSACTION_BYTES_MAX, window: 1 };
    let held = Some(progress.encode());
    let mut pipeline = Pipeline::new(submit, key, shape, held, progress);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let record = Record { line: 1, key: b"k".to_vec(), value };
    runtime.block_on(async {
        pipeline.push(None, ParsedRecord::new(record)).await.unwrap();
        pipeline.flush().await.unwrap_err();
    });
    assert_eq!(*sent.lock().unwrap(), room);
}

/// The keys of the records after `start`, and the progress at that point.
fn continued(
    text: &str,
    start: &ImportProgress,
) -> Result<(Vec<Vec<u8>>, ImportProgress), Failure> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    let reading = InputOptions { options: Options::default(), ..reading() };
    let mut records = Input::open(file.path()).unwrap().stream(reading, Arc::default());
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let (progress, _) = skip(None, &mut records, start, Path::new("f")).await?;
        let mut keys = Vec::new();
        while let Some(found) = records.recv().await {
            keys.push(found.unwrap().record.key);
        }
        Ok((keys, progress))
    })
}

fn progress_of(records: &[(&str, &str)]) -> ImportProgress {
    records.iter().fold(ImportProgress::start(), |progress, (key, value)| {
        progress.after(&Record { line: 0, key: (*key).into(), value: (*value).into() })
    })
}

#[test]
fn an_import_continues_after_the_imported_records_only_if_they_are_unchanged() {
    let two = progress_of(&[("a", r#"{"k":"a","v":"1"}"#), ("b", r#"{"k":"b","v":"2"}"#)]);
    let (left, progress) = continued("k,v\na,1\nb,2\nc,3\n", &two).unwrap();
    assert_eq!((left, progress), (vec![b"c".to_vec()], two.clone()));
    // A file that was imported whole, and has grown since.
    let whole = ImportProgress { finished: true, ..two.clone() };
    assert_eq!(continued("k,v\na,1\nb,2\nc,3\n", &whole).unwrap().0, [b"c"]);
    for changed in ["k,v\na,1\nb,X\nc,3\n", "k,v\na,1\n"] {
        let refused = continued(changed, &two).unwrap_err();
        assert!(refused.message.contains("not those that were imported before"), "{refused}");
    }
}

#[test]
fn keys_that_get_printed_with_the_clients_prefix_are_not_prefixed_again() {
    let entry = |key: &str| {
        format!(
            "{{\"key\":\"{key}\",\"value\":\"1\",\"create_revision\":1,\"mod_revision\":1,\"version\":1}}\n"
        )
    };
    let typed_by_hand = "{\"key\":\"acme/c\",\"value\":\"3\"}\n";
    let (own, others) = (entry("acme/a"), entry("b"));
    let file = tempfile::NamedTempFile::new().unwrap();
    for (typed, entries, keys) in [
        (None, [&*own, typed_by_hand], Some(["acme/a", "acme/acme/c"])),
        (None, [&others, typed_by_hand], Some(["acme/b", "acme/acme/c"])),
        // With such a file, another client's `a` and this client's `acme/a` would become one key.
        (None, [&own, &others], None),
        (None, [&others, &own], None),
        (Some("acme/"), [&own, &others], Some(["acme/acme/a", "acme/b"])),
        (Some(""), [&own, &others], Some(["acme/a", "b"])),
    ] {
        std::fs::write(file.path(), entries.concat()).unwrap();
        let prefix = typed.map(str::to_owned);
        let import = Import { key: None, layout: None, prefix, ..import(false) };
        let import = Import { file: file.path().into(), ..import };
        let reading =
            import.reading(b"acme/", (Limits::default(), Arc::default()), 2 << 20).unwrap();
        let mut records = Input::open(file.path()).unwrap().stream(reading, Arc::default());
        let found = std::iter::from_fn(|| records.blocking_recv());
        let found: Result<Vec<_>, _> =
            found.map(|found| found.map(|found| found.record.key)).collect();
        match (found, keys) {
            (Ok(found), Some(keys)) => assert_eq!(found, keys.map(str::as_bytes), "{typed:?}"),
            (Err(error), None) => {
                assert!(error.line == 2 && error.reason.contains("--prefix"), "{error}");
            }
            (found, keys) => panic!("{typed:?}: {found:?} in place of {keys:?}"),
        }
    }
}
