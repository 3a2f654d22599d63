//! The GPUs that an agent assigns to tasks.

/// One GPU.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gpu {
    /// Absolute paths, at least one. Who has one of several GPUs with the same device has that.
    pub devices: Vec<String>,
}

impl Gpu {
    pub fn parse(text: &str) -> Result<Gpu, String> {
        let devices: Vec<String> = text.split('+').map(str::to_owned).collect();
        match devices.iter().find(|device| !device.starts_with("/dev/")) {
            Some(device) => Err(format!("'{device}' is not a path in /dev")),
            None => Ok(Gpu { devices }),
        }
    }
}
