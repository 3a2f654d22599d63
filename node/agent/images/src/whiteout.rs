//! Whiteouts: the markers with which a layer hides files of the layers below it.
//! `LayerWriter::hide` and `hide_all`, in `tree`, apply them.

/// The extended attribute of an opaque directory in overlayfs.
pub const OPAQUE: &str = "trusted.overlay.opaque";
/// The name prefix of a whiteout. Source: the OCI image specification.
pub const GONE: &[u8] = b".wh.";
/// The marker of an opaque directory.
pub const ALL_GONE: &[u8] = b".wh..wh..opq";
