//! Prepares the databases that trials run on.

use crate::engine::{Engine, Instance};
use crate::trial::Setup;
use crate::{Result, constraints, latency};

/// The databases of one engine. Each [`Setup`] is prepared when a trial first needs it.
pub(crate) struct Setups {
    local: Instance,
    binary_log: Option<Instance>,
    urls: Vec<(Setup, String)>,
}

impl Setups {
    pub(crate) async fn start(engine: Engine) -> Self {
        Self { local: Instance::start(engine).await, binary_log: None, urls: Vec::new() }
    }

    pub(crate) async fn url(&mut self, setup: Setup) -> Result<String> {
        if let Some((_, url)) = self.urls.iter().find(|(prepared, _)| *prepared == setup) {
            return Ok(url.clone());
        }
        let url = match setup {
            Setup::Local => self.local.url().to_owned(),
            Setup::Remote => latency::start_proxy(self.local.url())?,
            Setup::BinaryLog => self.binary_log.insert(Instance::mariadb_with_binary_log().await).url().to_owned(),
            Setup::Constraints(constraints) => {
                let database = self.local.server.as_ref().ok_or("constraints need a server")?.database().await;
                constraints::create(database.url(), constraints).await?;
                database.url().to_owned()
            }
        };
        self.urls.push((setup, url.clone()));
        Ok(url)
    }
}
