//! Caches queries about the local node, so that a file that names an interface a thousand times causes only one query.

use crate::{Environment, InterfaceFacts, InterfaceNames};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cell::{OnceCell, RefCell};
use core::net::IpAddr;
use hearth_types::AgentClass;

/// An [`Environment`] that caches interfaces, scripts, name lookups, local addresses and the parameters of plugins. It
/// finds an interface by the name that the files use.
pub(crate) struct CachedEnvironment<'a> {
    inner: &'a dyn Environment,
    names: &'a InterfaceNames,
    interfaces: OnceCell<BTreeMap<String, InterfaceFacts>>,
    scripts: OnceCell<Vec<String>>,
    addresses: RefCell<BTreeMap<String, Result<Vec<IpAddr>, String>>>,
    is_local: RefCell<BTreeMap<IpAddr, bool>>,
    fence_parameters: RefCell<BTreeMap<String, Result<Vec<String>, String>>>,
}

impl<'a> CachedEnvironment<'a> {
    pub(crate) fn new(inner: &'a dyn Environment, names: &'a InterfaceNames) -> Self {
        let (interfaces, scripts) = (OnceCell::new(), OnceCell::new());
        CachedEnvironment {
            inner,
            names,
            interfaces,
            scripts,
            addresses: RefCell::default(),
            is_local: RefCell::default(),
            fence_parameters: RefCell::default(),
        }
    }

    fn interface_map(&self) -> &BTreeMap<String, InterfaceFacts> {
        self.interfaces.get_or_init(|| {
            let names = self.inner.interfaces();
            names.into_iter().filter_map(|name| self.inner.interface(&name).map(|facts| (name, facts))).collect()
        })
    }
}

impl Environment for CachedEnvironment<'_> {
    fn host_name(&self) -> String {
        self.inner.host_name()
    }

    fn interface(&self, name: &str) -> Option<InterfaceFacts> {
        self.interface_map().get(self.names.local_name(name)).cloned()
    }

    fn interfaces(&self) -> Vec<String> {
        self.interface_map().keys().cloned().collect()
    }

    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        if let Some(cached) = self.addresses.borrow().get(host) {
            return cached.clone();
        }
        let result = self.inner.resolve(host);
        self.addresses.borrow_mut().insert(host.to_string(), result.clone());
        result
    }

    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        self.inner.script(name)
    }

    fn scripts(&self) -> Vec<String> {
        self.scripts.get_or_init(|| self.inner.scripts()).clone()
    }

    fn is_character_device(&self, path: &str) -> bool {
        self.inner.is_character_device(path)
    }

    fn fence_program(&self, kind: &str) -> Option<String> {
        self.inner.fence_program(kind)
    }

    fn fence_parameter_names(&self, program: &str) -> Result<Vec<String>, String> {
        let mut cached = self.fence_parameters.borrow_mut();
        cached.entry(program.to_string()).or_insert_with(|| self.inner.fence_parameter_names(program)).clone()
    }

    fn program_error(&self, path: &str) -> Option<String> {
        self.inner.program_error(path)
    }

    fn read_file(&self, path: &str) -> Result<String, String> {
        self.inner.read_file(path)
    }

    fn is_local_address(&self, address: IpAddr) -> bool {
        *self.is_local.borrow_mut().entry(address).or_insert_with(|| self.inner.is_local_address(address))
    }

    fn permission_errors(&self) -> Vec<(String, String)> {
        self.inner.permission_errors()
    }

    fn can_mount(&self, fstype: &str) -> bool {
        self.inner.can_mount(fstype)
    }
}
