//! The GPUs that an agent assigns to tasks, each defined by its devices.

use shoal_agent_shell::settings::gpus::Gpu;
use shoal_api::{Amount, Resources};
use shoal_host::failure::{Exit, Failure};

use crate::key::{Setting, Shape};

impl Setting for Vec<Gpu> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str =
        "a device path, or the paths of all devices of one GPU joined by `+`";
    const PLACEHOLDER: &'static str = "DEVICE";

    fn read(texts: &[String]) -> Result<Self, String> {
        texts.iter().map(|text| Gpu::parse(text)).collect()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(|gpu| gpu.devices.join("+")).collect()
    }
}

/// Adds these GPUs to the resources that an agent offers.
///
/// # Errors
/// [`Exit::Usage`] if the resources name a different number of GPUs.
pub fn offered(mut resources: Resources, gpus: &[Gpu]) -> Result<Resources, Failure> {
    if gpus.is_empty() {
        return Ok(resources);
    }
    let all = Amount(1000 * i64::try_from(gpus.len()).unwrap_or(i64::MAX / 1000));
    if resources.named("gpus").next().is_none() {
        let more = resources.add(&Resources::scalar_of("gpus", all));
        more.expect("there are none yet");
    }
    match resources.scalar("gpus") {
        has if has == all => Ok(resources),
        has => Err(Failure::new(
            Exit::Usage,
            format!("resources has {has} gpus, and gpu_devices {all}"),
            "remove gpus from resources: the agent offers the GPUs in gpu_devices",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_offers_the_gpus_that_it_names() {
        let text = ["/dev/a0+/dev/actl", "/dev/a1"].map(str::to_owned);
        let gpus = <Vec<Gpu> as Setting>::read(&text).unwrap();
        assert_eq!((gpus.texts(), gpus[0].devices.len()), (text.to_vec(), 2));
        assert!(Gpu::parse("/dev/a0+").is_err() && Gpu::parse("a0").is_err());
        let offers = |text: &str, gpus: &[Gpu]| {
            let offered = offered(Resources::parse(text).unwrap(), gpus);
            offered.map(|resources| resources.scalar("gpus")).ok()
        };
        assert_eq!(offers("cpus:1", &gpus), Some(Amount(2000)));
        assert_eq!(offers("cpus:1;gpus:2", &gpus), Some(Amount(2000)));
        assert_eq!(offers("cpus:1;gpus:3", &gpus), None);
        assert_eq!(offers("cpus:1;gpus:3", &[]), Some(Amount(3000)));
    }
}
