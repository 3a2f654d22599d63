//! The GPUs that an agent assigns to tasks.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gpu {
    /// Absolute paths, at least one. A device that several GPUs share is visible to the holder of any of them.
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
