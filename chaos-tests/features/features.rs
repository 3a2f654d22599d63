//! Selects the features of the whole workspace for the tests of one crate.
//!
//! Cargo resolves features for each selection of packages, and compiles a dependency again for each set of features.
//! `.ci/test -p CRATE` also selects this crate, so that all crates share one build of their dependencies. It has no
//! tests, so Cargo compiles nothing for it. A source rule compares its features with those of the workspace.
