//! Planted mistakes in the handling of real files, which the simulator does not see. Only unit tests have them.

#[cfg(test)]
thread_local! {
    static PLANTED: std::cell::Cell<&'static str> = const { std::cell::Cell::new("") };
}

/// Whether this thread's test has planted this mistake.
#[cfg(test)]
pub(crate) fn mistake(name: &str) -> bool {
    PLANTED.get() == name
}

#[cfg(not(test))]
pub(crate) const fn mistake(_: &str) -> bool {
    false
}

/// Asserts that a check passes, and that it fails with each of these mistakes.
#[cfg(test)]
pub(crate) fn assert_catches(mistakes: &[&'static str], check: impl Fn() -> Result<(), String>) {
    assert_eq!(check(), Ok(()));
    for name in mistakes {
        PLANTED.set(name);
        assert!(check().is_err(), "the mistake {name} is not caught");
    }
    PLANTED.set("");
}

/// The files of an open database, as a kill leaves them. Closing it would flush it.
#[cfg(test)]
pub(crate) fn killed(path: &std::path::Path) -> tempfile::TempDir {
    let list = || -> std::io::Result<Vec<_>> {
        let files = std::fs::read_dir(path)?.flatten();
        files.map(|file| Ok((file.file_name(), file.metadata()?.len()))).collect()
    };
    // A flush or compaction may change the files meanwhile.
    loop {
        let (copy, Ok(files)) = (tempfile::tempdir().expect("room"), list()) else { continue };
        let copied = files.iter().try_for_each(|(name, _)| {
            std::fs::copy(path.join(name), copy.path().join(name)).map(drop)
        });
        if list().is_ok_and(|now| now == files) {
            copied.expect("room");
            return copy;
        }
    }
}
