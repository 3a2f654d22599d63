//! Fetches and checks a binary while the node still runs the previous one.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use serde::Deserialize;
use shoal_api::FormatLevel;
use shoal_controllers::upgrades::record::Binary;
use shoal_serve_core::state::Api;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::limits::{TRIAL_SILENCE, UPGRADE_MESSAGE_BYTES};
use crate::protocol::{Call, Chunk, Dialer, expect};
use crate::store::Store;
use crate::verify::Claim;

/// Why a binary is not ready.
#[derive(Debug)]
pub(crate) enum Unready {
    /// The node does not accept it.
    Refused(String),
    /// The next attempt may succeed.
    Unavailable(io::Error),
}

/// Stores and verifies binaries.
pub(crate) async fn fetch(
    api: &Arc<Api>,
    dialer: &mut Dialer,
    binaries: &[Binary],
) -> Result<(), Unready> {
    let store = Store::of(&api.facts.data);
    for binary in binaries {
        // An unknown key is refused before the download.
        Claim::parse(&binary.signature, &api.facts.upgrade_keys).map_err(Unready::Refused)?;
        let install = |source: PathBuf| {
            let (store, digest) = (store.clone(), binary.digest.clone());
            async move { spawn_blocking(move || store.install(&digest, &source)).await? }
        };
        if install(store.incoming(&binary.digest)).await.is_err() {
            let source = download(api, dialer, &binary.digest)
                .await
                .map_err(Unready::Unavailable)?;
            install(source).await.map_err(Unready::Unavailable)?;
        }
        verify(api, binary).await.map_err(Unready::Refused)?;
    }
    Ok(())
}

async fn download(api: &Api, dialer: &mut Dialer, digest: &str) -> io::Result<PathBuf> {
    let mut connection = dialer
        .call(&Call {
            report: None,
            fetch: Some(digest.to_owned()),
            accepts_zstd: true,
        })
        .await?;
    let data = |chunk: Chunk| {
        chunk
            .error
            .map_or(Ok(chunk.data), |it| Err(io::Error::other(it)))
    };
    if let Some(agent) = api.agent.get().filter(|_| !dialer.me().roles.master) {
        let mut last: Chunk = connection.receive().await.map_err(io::Error::other)?;
        let compressed = last.compressed.take();
        data(last)?;
        return agent
            .images()
            .downloads()
            .delivered(compressed.as_deref().unwrap_or(digest))
            .ok_or_else(|| io::ErrorKind::NotFound.into());
    }
    let store = Store::of(&api.facts.data);
    let mut chunk = data(expect(&mut connection).await?)?;
    let mut receiver = store.receive().await?;
    while !chunk.is_empty() {
        receiver = receiver.write(chunk).await?;
        chunk = data(expect(&mut connection).await?)?;
    }
    Ok(store.incoming(&receiver.finish().await?))
}

/// Checks with the node's own keys that a stored binary has the version and the architecture that a master claims.
pub(crate) async fn verify(api: &Api, binary: &Binary) -> Result<(), String> {
    let claim = Claim::parse(&binary.signature, &api.facts.upgrade_keys)?;
    let path = Store::of(&api.facts.data).binary(&binary.digest);
    let found = spawn_blocking(move || claim.verify(&path))
        .await
        .map_err(|it| it.to_string())??;
    match found == *binary {
        true => Ok(()),
        false => Err(format!(
            "the binary is version {} for {}, not the announced one",
            found.version, found.architecture
        )),
    }
}

/// The output of `shoal version -o json`.
#[derive(Deserialize)]
struct Build {
    version: String,
    max_level: FormatLevel,
}

/// Checks that a verified binary runs on this machine, is the signed version, and can read the node's data.
pub(crate) async fn probe(path: &Path, version: &str) -> Result<(), String> {
    let run = async {
        let mut command = Command::new(path);
        command
            .args(["version", "-o", "json"])
            .env_clear()
            .kill_on_drop(true);
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        let (mut output, pipe) = (Vec::new(), child.stdout.take().expect("it is piped"));
        pipe.take(UPGRADE_MESSAGE_BYTES as u64)
            .read_to_end(&mut output)
            .await?;
        io::Result::Ok((child.wait().await?, output))
    };
    let ended = timeout(TRIAL_SILENCE, run)
        .await
        .map_err(|_| "its `version` command hangs")?;
    let (status, output) = ended.map_err(|error| format!("cannot execute it: {error}"))?;
    let build: Build = serde_json::from_slice(&output)
        .map_err(|_| format!("it prints no version of Shoal ({status})"))?;
    if build.version != version {
        return Err(format!(
            "it is version {:.64}, but was signed as {version}",
            build.version
        ));
    }
    match build.max_level < FormatLevel::NEWEST {
        true => Err(format!("it supports only format level {}", build.max_level)),
        false => Ok(()),
    }
}
