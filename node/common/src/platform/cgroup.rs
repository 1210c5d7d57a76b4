//! Reads the memory limit of this process's control group, in cgroup v1 or v2.

use std::fs;
use std::path::Path;

const ROOT: &str = "/sys/fs/cgroup";
/// cgroup v1 reports the absence of a limit as a number near 2^63.
const UNLIMITED: u64 = 1 << 60;
/// The controller, the file and the start of the line that has a limit. The last one includes the
/// ancestors that a container cannot see.
const SOURCES: [(&str, &str, &str); 4] = [
    ("", "memory.max", ""),
    ("", "memory.high", ""),
    ("memory", "memory.limit_in_bytes", ""),
    ("memory", "memory.stat", "hierarchical_memory_limit "),
];

/// Returns the lowest memory limit of this process's group and its ancestors, in bytes.
pub fn memory_limit() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    limit_below(Path::new(ROOT), &groups)
}

/// `groups` has lines of the form `ID:CONTROLLERS:PATH`. A container may mount its own group at the
/// root without a cgroup namespace, so directories along that path can be missing.
fn limit_below(root: &Path, groups: &str) -> Option<u64> {
    let mut limits = Vec::new();
    for (controller, file, label) in SOURCES {
        let path = groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            controllers.split(',').any(|name| name == controller).then_some(path)
        });
        // A path outside the namespace begins with `..`.
        let path = path.filter(|path| !path.contains("..")).unwrap_or_default();
        for group in Path::new(path.trim_start_matches('/')).ancestors() {
            let text = fs::read_to_string(root.join(controller).join(group).join(file));
            let text = text.unwrap_or_default();
            let value = text.lines().find_map(|line| line.strip_prefix(label));
            limits.extend(value.and_then(|value| value.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().filter(|limit| *limit < UNLIMITED).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_group_and_its_ancestors_applies() {
        let (v1, v2) = ("3:cpu:/other\n2:memory,io:/pod/app\n0::/\n", "0::/pod/app\n");
        for (groups, files, expected) in [
            (v2, &[("pod/app/memory.max", "max\n"), ("pod/memory.max", "7\n")][..], Some(7)),
            (v2, &[("pod/app/memory.max", "9"), ("pod/app/memory.high", "5")], Some(5)),
            (v2, &[("memory.max", "7")], Some(7)),
            (v2, &[("pod/other/memory.max", "7"), ("pod/app/memory.max", "max")], None),
            (v1, &[("memory/pod/app/memory.limit_in_bytes", "7")], Some(7)),
            (v1, &[("memory/memory.limit_in_bytes", "9223372036854771712")], None),
            (v1, &[("memory/memory.stat", "rss 1\nhierarchical_memory_limit 7\n")], Some(7)),
            ("", &[], None),
        ] {
            let root = tempfile::tempdir().unwrap();
            for (name, text) in files {
                let path = root.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            assert_eq!(limit_below(root.path(), groups), expected, "{files:?}");
        }
    }
}
