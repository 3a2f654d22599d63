//! Chooses the disks of an agent on which the persistent volumes of a new instance are created.

use std::cmp::Reverse;

use shoal_api::matcher::Pattern;
use shoal_api::reservation::{DiskSelector, Holding};
use shoal_api::{Amount, DiskKind, DiskSource, Resource, Resources, Value};

/// Where one volume is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Allocation {
    /// `None` is the root disk.
    pub(crate) source: Option<DiskSource>,
    /// The requested size, or that of the whole disk for a MOUNT disk.
    pub(crate) size: Amount,
}

/// One allocation for each volume, or `None` if `free` has no matching disk for one of them. The caller checks the
/// space on the root disk.
pub(super) fn allocate(holding: &Holding, free: &Resources) -> Option<Vec<Allocation>> {
    let volumes = holding.volumes.iter();
    let all = volumes.map(|volume| Allocation {
        source: None,
        size: volume.size,
    });
    let mut all: Vec<Allocation> = all.collect();
    let requests = all.iter_mut().zip(holding.disk_selectors());
    let requests = requests.filter_map(|(volume, selector)| Some((volume, selector.as_ref()?)));
    let mut requests: Vec<(&mut Allocation, &DiskSelector)> = requests.collect();
    // The most restrictive request chooses first, so that another one does not take its only disk.
    requests.sort_by_key(|(volume, selector)| {
        let most = selector.max_size.unwrap_or(Amount(i64::MAX));
        (selector.paths.is_empty(), most, Reverse(volume.size))
    });
    let mut disks: Vec<(&DiskSource, Amount)> = free.named("disk").filter_map(unreserved).collect();
    for (volume, selector) in requests {
        let fitting = disks.iter_mut();
        let fitting = fitting.filter(|(_, left)| *left >= volume.size);
        let fitting = fitting.filter(|(source, left)| matches(selector, source, *left));
        let (source, left) = fitting.min_by_key(|(_, left)| *left)?;
        if source.kind == DiskKind::Mount {
            volume.size = *left;
        }
        left.0 -= volume.size.0;
        volume.source = Some((*source).clone());
    }
    Some(all)
}

/// The source and size of an unreserved disk, other than the root disk, that can hold volumes.
fn unreserved(resource: &Resource) -> Option<(&DiskSource, Amount)> {
    let (terms, Value::Scalar(size)) = (resource.terms.as_ref()?, &resource.value) else {
        return None;
    };
    let source = terms.disk.as_ref()?.source.as_ref()?;
    let is_free = terms.reservations.is_empty() && !terms.revocable && terms.provider.is_none();
    is_free.then_some((source, *size))
}

fn matches(selector: &DiskSelector, source: &DiskSource, size: Amount) -> bool {
    let Some(root) = &source.root else {
        return false;
    };
    source.kind == selector.kind
        && source.profile == selector.profile
        && selector.max_size.is_none_or(|most| size <= most)
        && selector.paths.iter().all(|rule| {
            Pattern::new(&rule.pattern).is_ok_and(|own| own.matches(root) == rule.must_match)
        })
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use shoal_api::reservation::{Accepts, KeptVolume, PathRule};
    use shoal_api::{Disk, Terms};

    use super::*;

    pub fn disk(kind: DiskKind, root: &str, megabytes: i64) -> Resource {
        let source = DiskSource {
            kind,
            root: Some(Arc::from(root)),
            id: None,
            metadata: Vec::new(),
            profile: None,
            vendor: None,
        };
        let terms = Terms {
            disk: Some(Disk {
                source: Some(source),
                volume: None,
            }),
            ..Terms::default()
        };
        let size = Value::Scalar(Amount(megabytes * 1000));
        Resource::on(Arc::from("disk"), size, terms)
    }

    pub fn any(kind: DiskKind) -> DiskSelector {
        DiskSelector {
            kind,
            max_size: None,
            profile: None,
            paths: Vec::new(),
        }
    }

    /// The root and the size in MB of each volume, on an agent with three MOUNT disks and one PATH disk.
    fn placed(requests: &[(i64, Option<DiskSelector>)]) -> Option<Vec<String>> {
        let free = [
            disk(DiskKind::Mount, "/mnt/hdd-a", 100),
            disk(DiskKind::Mount, "/mnt/hdd-b", 900),
            disk(DiskKind::Mount, "/mnt/ssd-a", 400),
            disk(DiskKind::Path, "/srv/pool", 300),
        ];
        let volumes = requests.iter().map(|(megabytes, _)| KeptVolume {
            path: Arc::from("data"),
            size: Amount(megabytes * 1000),
        });
        let holding = Holding {
            accepts: Accepts::Disks(requests.iter().map(|(_, own)| own.clone()).collect()),
            volumes: volumes.collect(),
            ..Holding::default()
        };
        let all = allocate(&holding, &Resources::from_list(free).unwrap())?;
        let all = all.into_iter().map(|one| {
            let root = one.source.and_then(|source| source.root);
            format!("{} {}", root.as_deref().unwrap_or("root"), one.size)
        });
        Some(all.collect())
    }

    #[test]
    fn a_volume_takes_the_smallest_mount_disk_whole() {
        let mount = || Some(any(DiskKind::Mount));
        assert_eq!(
            placed(&[(50, mount()), (7, None), (50, mount())]).unwrap(),
            ["/mnt/hdd-a 100", "root 7", "/mnt/ssd-a 400"]
        );
        assert_eq!(placed(&[(500, mount()), (500, mount())]), None);
    }

    #[test]
    fn volumes_share_a_path_disk_until_it_is_full() {
        let path = || Some(any(DiskKind::Path));
        assert_eq!(
            placed(&[(100, path()), (200, path())]).unwrap(),
            ["/srv/pool 100", "/srv/pool 200"]
        );
        assert_eq!(placed(&[(101, path()), (200, path())]), None);
    }

    #[test]
    fn size_limits_paths_and_profiles_narrow_the_choice() {
        let mount = any(DiskKind::Mount);
        let path = |pattern: &str, must_match| {
            let pattern = Arc::from(pattern);
            let paths = vec![PathRule {
                pattern,
                must_match,
            }];
            Some(DiskSelector {
                paths,
                ..mount.clone()
            })
        };
        assert_eq!(
            placed(&[(1, path("/mnt/ssd-.+", true))]).unwrap(),
            ["/mnt/ssd-a 400"]
        );
        assert_eq!(
            placed(&[(1, path(".*-a", false))]).unwrap(),
            ["/mnt/hdd-b 900"]
        );
        assert_eq!(placed(&[(1, path("ssd", true))]), None);
        let small = DiskSelector {
            max_size: Some(Amount(150_000)),
            ..mount.clone()
        };
        assert_eq!(
            placed(&[(90, Some(mount.clone())), (10, Some(small.clone()))]).unwrap(),
            ["/mnt/ssd-a 400", "/mnt/hdd-a 100"]
        );
        assert_eq!(placed(&[(120, Some(small))]), None);
        let profile = Some(Arc::from("fast"));
        assert_eq!(
            placed(&[(1, Some(DiskSelector { profile, ..mount }))]),
            None
        );
    }
}
