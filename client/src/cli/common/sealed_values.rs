//! How commands show the values of sealed prefixes.

use conclave_client_lib::sealing::{Protection, Wrapped};
use conclave_client_lib::text::insert_bytes;
use conclave_client_lib::{Client, ClientError};
use conclave_crypto::envelope::Envelope;
use conclave_protocol::kv::HasEntries;
use conclave_protocol::kv::call::Entry;
use conclave_protocol::sealing::inputs::{OPENED, envelopes_in, has_opened};
use serde_json::{Map, Value};

pub(crate) use conclave_sheet::HIDDEN;

/// A value as text shows it.
pub(crate) fn visible(value: &[u8], protection: Protection) -> &[u8] {
    if protection == Protection::Unreadable { HIDDEN.as_bytes() } else { value }
}

/// Decrypts the stored values whose key `is_wanted`, and returns the protection of each. An envelope outside all seals is a plain
/// value, and so is one from before its seal, as far as the entry has a revision.
pub(crate) async fn open_values(
    client: &Client,
    entries: &mut [Entry],
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<Vec<Protection>, ClientError> {
    let is_envelope = |entry: &Entry| Envelope::parse(&entry.value).is_some();
    let is_sealed = |entry: &Entry| {
        let revision = Some(entry.mod_revision).filter(|it| it.0 > 0);
        client.protection(&entry.key, &entry.value, revision) == Protection::Unreadable
    };
    // The list of seals has to be newer than the values.
    if entries.iter().any(|it| is_envelope(it) && !is_sealed(it)) {
        client.seals().await?;
    }
    let stored = |it| if is_sealed(it) { Protection::Unreadable } else { Protection::Plain };
    let mut protections = Vec::from_iter(entries.iter().map(stored));
    let places = (0..entries.len())
        .filter(|at| protections[*at] == Protection::Unreadable && is_wanted(&entries[*at].key));
    let (places, mut opened): (Vec<_>, Vec<_>) = places.map(|at| (at, entries[at].clone())).unzip();
    client.open_values(&mut opened[..]).await?;
    for (at, entry) in places.into_iter().zip(opened).filter(|(_, it)| !is_envelope(it)) {
        (entries[at], protections[at]) = (entry, Protection::Readable);
    }
    Ok(protections)
}

/// Replaces each value of a result by what text shows of it.
pub(crate) fn hide<T: HasEntries + ?Sized>(client: &Client, result: &mut T) {
    result.for_each_entry(&mut |key, value| {
        if client.protection(key, value, None) == Protection::Unreadable {
            *value = HIDDEN.into();
        }
    });
}

/// The fields that a sealed value adds to its JSON object. If it is not readable, the object has its envelope.
pub(crate) fn fields(protection: Protection) -> Map<String, Value> {
    let fields = [("sealed", true), ("readable", protection == Protection::Readable)];
    let fields = fields.into_iter().filter(|_| protection != Protection::Plain);
    fields.map(|(name, value)| (name.to_owned(), value.into())).collect()
}

/// A key and its value, if it has one, with those fields and with the fields of `more`.
pub(crate) fn object(
    key: &[u8],
    value: Option<&[u8]>,
    protection: Protection,
    more: Value,
) -> Map<String, Value> {
    let mut object = if let Value::Object(more) = more { more } else { Map::new() };
    object.extend(fields(protection));
    insert_bytes(&mut object, "key", key);
    value.into_iter().for_each(|value| insert_bytes(&mut object, "value", value));
    object
}

/// Adds those fields to the JSON of a read, which is one entry or has a list of `entries`.
pub(crate) fn mark(client: &Client, json: &mut Value, entries: &mut (impl HasEntries + ?Sized)) {
    let mut objects = match json.get("entries") {
        Some(_) => json["entries"].as_array_mut().map(Vec::as_mut_slice).unwrap_or_default(),
        None => std::slice::from_mut(json),
    }
    .iter_mut();
    entries.for_each_entry(&mut |key, value| {
        if let Some(Value::Object(object)) = objects.next() {
            object.extend(fields(client.protection(key, value, None)));
        }
    });
}

/// An application's reply or event for people, in which each sealed input that the client can decrypt has its plaintext in place
/// of its ciphertext.
pub(crate) async fn with_inputs_opened(client: &Client, value: Vec<u8>) -> Vec<u8> {
    with_inputs_opened_if(client, value, |_| true).await
}

/// As [`with_inputs_opened`], for a value in which only some inputs belong.
pub(crate) async fn with_inputs_opened_if(
    client: &Client,
    value: Vec<u8>,
    belongs: impl Fn(&Wrapped) -> bool,
) -> Vec<u8> {
    let envelopes = envelopes_in(&value);
    // Opening also removes a plaintext that the writer has made up.
    let Some(json) =
        str::from_utf8(&value).ok().filter(|it| !envelopes.is_empty() || has_opened(it))
    else {
        return value;
    };
    let Ok(opened) = client.open_json_if(json, |input, _| belongs(input)).await else {
        return value;
    };
    let field = format!(r#","{OPENED}":"#);
    let without_ciphertext = |part: &str| {
        let (labels, ciphertext) = part.strip_suffix(&field)?.rsplit_once(r#","sealed":""#)?;
        ciphertext
            .strip_suffix('"')?
            .bytes()
            .all(|it| it.is_ascii_hexdigit())
            .then(|| labels.to_owned() + &field)
    };
    let parts = opened
        .split_inclusive(&field)
        .map(|it| without_ciphertext(it).unwrap_or_else(|| it.to_owned()));
    String::from_iter(parts).into_bytes()
}
