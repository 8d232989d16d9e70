//! Packages outside the workspace, as a user has them.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

/// Creates a package with this manifest, in which `REPOSITORY` stands for the path of this checkout, and an empty `src`.
///
/// It gets the workspace's lock file and profiles, so that a build in the workspace's target directory can reuse the
/// compiled dependencies.
#[must_use]
pub fn temporary_package(manifest: &str) -> TempDir {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let workspace = fs::read_to_string(repository.join("Cargo.toml")).unwrap();
    let profiles = &workspace[workspace.find("[profile.").unwrap()..];
    let manifest = manifest.replace("REPOSITORY", repository.to_str().unwrap());

    let package = tempfile::tempdir().unwrap();
    fs::write(package.path().join("Cargo.toml"), format!("{manifest}\n{profiles}")).unwrap();
    fs::copy(repository.join("Cargo.lock"), package.path().join("Cargo.lock")).unwrap();
    fs::create_dir(package.path().join("src")).unwrap();
    package
}
