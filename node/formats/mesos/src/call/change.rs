//! Parses the resource operations of frameworks and operators.

use shoal_api::operation::Change;
use shoal_api::{Amount, Resources};

use crate::proto::v1;
use crate::resources;

/// A change, and the role that its resources are allocated to.
pub type Changed = Result<(Change, Option<String>), String>;

fn read(list: &[v1::Resource]) -> Result<(Resources, Option<String>), String> {
    let (resources, role) =
        resources::from_wire(list).map_err(|why| format!("Invalid resources: {why}"))?;
    Ok((resources, role.map(str::to_owned)))
}

/// Parses a change to a list of resources.
///
/// # Errors
/// The resources are invalid.
pub fn all(list: &[v1::Resource], change: fn(Resources) -> Change) -> Changed {
    let (resources, role) = read(list)?;
    Ok((change(resources), role))
}

/// Parses a RESERVE that converts the `source` resources, reserved or not, to `target`.
///
/// # Errors
/// The resources are invalid.
pub fn exchange(source: &[v1::Resource], target: &[v1::Resource]) -> Changed {
    let (target, role) = read(target)?;
    let (source, _) = read(source)?;
    Ok((Change::Exchange { source, target }, role))
}

/// GROW_VOLUME.
///
/// # Errors
/// The volume or the addition is invalid.
pub fn grow(volume: Option<v1::Resource>, addition: Option<v1::Resource>) -> Changed {
    let (volume, role) = read(&[volume.unwrap_or_default()])?;
    let (addition, _) = read(&[addition.unwrap_or_default()])?;
    Ok((Change::Grow { volume, addition }, role))
}

/// SHRINK_VOLUME.
///
/// # Errors
/// The volume or the amount is invalid.
pub fn shrink(volume: Option<v1::Resource>, subtract: Option<v1::value::Scalar>) -> Changed {
    let (volume, role) = read(&[volume.unwrap_or_default()])?;
    let subtract = subtract.unwrap_or_default().value();
    let subtract = Amount::from_f64(subtract)
        .ok_or_else(|| "Invalid 'ShrinkVolume.subtract': not a finite number".to_owned())?;
    Ok((Change::Shrink { volume, subtract }, role))
}
