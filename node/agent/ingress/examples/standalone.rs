//! The ingress without a cluster, for `chaos-tests/real/ingress-vs-haproxy.py`. It serves the host `localhost`.

use std::collections::BTreeMap;
use std::error::Error;

use shoal_ingress::config::{Certificate, Config, Route};
use shoal_ingress::{Ingress, dial_directly, limits};

/// The allocator of `shoal`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [listen, backend, pem, threads] = &arguments[..] else {
        return Err("usage: standalone LISTEN_ADDRESS BACKEND_ADDRESS PEM_FILE THREADS".into());
    };
    let pem = std::fs::read_to_string(pem)?;
    let config = Config {
        https: vec![listen.clone()],
        routes: vec![Route {
            host: "localhost".to_owned(),
            backends: vec![backend.clone()],
            ..Route::default()
        }],
        certificates: vec![Certificate {
            hosts: vec!["localhost".to_owned()],
            chain_pem: pem.clone(),
            key_pem: pem,
        }],
        ..Config::default()
    };
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(threads.parse()?).enable_all();
    runtime.build()?.block_on(async {
        let mut ingress = Ingress::new(limits::INGRESS_CONNECTIONS, dial_directly);
        ingress.apply(&config, &mut BTreeMap::new());
        match ingress.status().problems.pop() {
            Some(problem) => Err(problem.error.into()),
            None => std::future::pending().await,
        }
    })
}
