//! No release breaks a `match` or a struct expression in a user's program.
//!
//! A public enum, or a public struct whose fields are all public, is *exhaustive* unless it is marked otherwise: other
//! crates may name all its variants and fields, so it can never gain one. `tests/released/exhaustive.txt` lists those that
//! were released, with their shapes. They stay as they are, and no new type joins them.

use super::{fail_if_any, is_in, sources};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use syn::{Attribute, Fields, Item, Meta, Visibility};

// These released paths are re-exports from another crate, which `cargo-semver-checks` cannot follow.
#[expect(unused_imports, reason = "they only have to compile")]
use conclave_client::cli::import::records::{
    KEYS_MAX, Layout, Options, RECORD_BYTES_MAX, Record, RecordError, Records, Repeats, csv,
    json_lines, open,
};

const RELEASED: &str = include_str!("../../released/exhaustive.txt");

/// The code that users' programs may depend on.
const LIBRARIES: [&str; 12] = [
    "application",
    "client-lib/src",
    "client/records/src",
    "client/src",
    "config/src",
    "consensus/src",
    "crypto/src",
    "etcd/src",
    "module/src",
    "node/src",
    "sim/linearizability",
    "sim/src/application",
];

/// Code among them that no user's program links: hidden modules, and the files of a new project.
const EXEMPT: [&str; 4] = [
    "client/src/cli/project/template",
    "client/src/cli/view/demonstration.rs",
    "consensus/src/clients/client/client_core",
    "etcd/src/messages",
];

#[test]
fn released_exhaustive_types_keep_their_shapes_and_new_types_can_grow() {
    let mut found = BTreeSet::new();
    let mut violations = String::new();
    let released: BTreeSet<&str> = RELEASED.lines().filter(|line| !line.starts_with('#')).collect();
    let is_exempt = |path: &str| EXEMPT.iter().any(|it| is_in(path, it));
    for source in sources().iter().filter(|source| !source.is_test && !is_exempt(&source.path)) {
        let Some(library) = LIBRARIES.iter().find(|it| is_in(&source.path, it)) else { continue };
        for shape in shapes(&source.text) {
            let line = format!("{} {shape}", library.trim_end_matches("/src"));
            if !released.contains(line.as_str()) {
                writeln!(violations, "{}: is not released: {line}", source.path).unwrap();
            }
            found.insert(line);
        }
    }
    for line in released.iter().filter(|line| !found.contains(**line)) {
        writeln!(violations, "has changed or is gone: {line}").unwrap();
    }
    fail_if_any(
        "mark a new public type #[non_exhaustive], or #[doc(hidden)] if only this workspace needs it; \
         give a released one a successor instead of changing it",
        &violations,
    );
}

/// The exhaustive types of a file. Each `pub` item counts as exported, which the lint `unreachable_pub` makes true.
fn shapes(text: &str) -> Vec<String> {
    syn::parse_file(text).unwrap().items.iter().flat_map(shapes_of).collect()
}

fn shapes_of(item: &Item) -> Vec<String> {
    if let Item::Enum(it) = item
        && is_public(&it.vis)
        && !may_change(&it.attrs)
    {
        let variants = it.variants.iter().map(|variant| {
            let fields =
                if may_change(&variant.attrs) { String::new() } else { shape(&variant.fields) };
            format!("{}{fields}", variant.ident)
        });
        vec![format!("enum {}: {}", it.ident, variants.collect::<Vec<_>>().join(" "))]
    } else if let Item::Struct(it) = item
        && is_public(&it.vis)
        && !may_change(&it.attrs)
        && it.fields.iter().all(|field| is_public(&field.vis))
    {
        vec![format!("struct {}{}", it.ident, shape(&it.fields))]
    } else if let Item::Mod(it) = item
        && !may_change(&it.attrs)
    {
        it.content.iter().flat_map(|(_, items)| items).flat_map(shapes_of).collect()
    } else {
        Vec::new()
    }
}

/// The names of the fields, or their number.
fn shape(fields: &Fields) -> String {
    let names = fields.iter().filter_map(|field| field.ident.as_ref().map(ToString::to_string));
    match fields {
        Fields::Named(_) => format!("{{{}}}", names.collect::<Vec<_>>().join(" ")),
        Fields::Unnamed(_) => format!("({})", fields.len()),
        Fields::Unit => String::new(),
    }
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Whether an item is non-exhaustive, hidden, or only for tests.
fn may_change(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| match &attribute.meta {
        Meta::Path(path) => path.is_ident("non_exhaustive"),
        Meta::List(list) => [("doc", "hidden"), ("cfg", "test")]
            .iter()
            .any(|(name, word)| list.path.is_ident(name) && list.tokens.to_string() == *word),
        Meta::NameValue(_) => false,
    })
}

#[test]
fn a_shape_has_all_that_another_crate_can_name() {
    let text = "
        pub enum A { B, C(u8, u8), D { e: u8 }, #[non_exhaustive] F { g: u8 } }
        pub mod inner { pub struct H { pub i: u8 } }
        pub struct PartlyPrivate { pub a: u8, pub(crate) b: u8 }
        pub(crate) enum Private { A }
        #[non_exhaustive] pub enum Growing { A }
        #[doc(hidden)] pub struct Hidden(pub u8);
    ";
    assert_eq!(shapes(text), ["enum A: B C(2) D{e} F", "struct H{i}"]);
}
