//! The modules in force. Their rows are state like any other, so snapshots and state transfer carry them.

use super::{EVIDENCE, MODULE, Registry, corrupt};
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_module::Module;
use conclave_protocol::registry_keys::row_key;
use conclave_protocol::table::{StorageError, Table};
use std::fmt;
use std::sync::OnceLock;

/// The translation of a module, once it was needed.
#[derive(Clone, Default)]
pub(super) struct Translation(OnceLock<Module>);

/// It is a cache, so two registries of one state look alike with and without it.
impl fmt::Debug for Translation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Translation")
    }
}

/// A cache makes no difference either when registries are compared.
impl PartialEq for Translation {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Registry {
    /// Whether this application's version in force is a module.
    #[must_use]
    pub(crate) fn has_module(&self, application: &str) -> bool {
        self.modules.contains_key(application)
    }

    /// The module in force, which has this version. Its first use after a start translates it, for no fuel.
    pub(crate) fn module(
        &self,
        view: &dyn TableReader,
        name: &str,
        version: u32,
    ) -> Result<Option<&Module>, StorageError> {
        let Some(Translation(translated)) = self.modules.get(name) else { return Ok(None) };
        if translated.get().is_none() {
            let bytes = view.get(Table::Registry, &row_key(MODULE, name.as_bytes()))?;
            let module = Module::load(name, version, &bytes.ok_or_else(|| corrupt("a module"))?);
            let module = module.map_err(|error| interpreter_failed(name, &error))?;
            translated.get_or_init(|| module);
        }
        Ok(translated.get())
    }

    /// The module of this open proposal, if it deploys one.
    pub(crate) fn proposed_module(
        &self,
        view: &dyn TableReader,
        proposal: &Digest,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let mut open = self.governance().into_iter().flat_map(|state| &state.proposals);
        if !open.any(|it| it.id == *proposal && it.motion.module().is_some()) {
            return Ok(None);
        }
        Ok(Some(
            view.get(Table::Registry, &row_key(EVIDENCE, proposal.as_bytes()))?.unwrap_or_default(),
        ))
    }

    /// Puts a module into force, with its bytes.
    pub(crate) fn set_module(
        &mut self,
        view: &mut dyn StateView,
        name: &str,
        module: Module,
        bytes: Vec<u8>,
    ) {
        view.set(Table::Registry, row_key(MODULE, name.as_bytes()), Some(bytes));
        self.modules.insert(name.to_owned(), Translation(module.into()));
    }

    /// Removes the module that native code replaces, if there is one.
    pub(crate) fn remove_module(&mut self, view: &mut dyn StateView, name: &str) {
        if !mistake!("module-outlasts-native-upgrade") && self.modules.remove(name).is_some() {
            view.set(Table::Registry, row_key(MODULE, name.as_bytes()), None);
        }
    }
}

/// Stops the replica as a failed disk does, since its peers may execute what it cannot.
pub(crate) fn interpreter_failed(application: &str, error: &dyn std::error::Error) -> StorageError {
    StorageError {
        operation: "execution",
        location: format!("the module of {application}"),
        reason: error.to_string(),
    }
}
