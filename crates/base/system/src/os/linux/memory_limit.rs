//! Finds out how much memory this process may use, with either version of cgroups.

use std::path::Path;

/// Returns the lowest of the machine's memory and the limits of this process's cgroup and its parents. Returns `u64::MAX` if
/// none of them can be read.
pub fn memory_limit_bytes() -> u64 {
    detect(|path| std::fs::read_to_string(path).ok()).unwrap_or(u64::MAX)
}

fn detect(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let kib: u64 = text.split_once("MemTotal:")?.1.split_whitespace().next()?.parse().ok()?;
        kib.checked_mul(1024)
    });
    let mut found = Vec::from_iter(machine);
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let Some((controllers, group)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
            continue;
        };
        let (root, files) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..])
            }
            _ => continue,
        };
        // The last one is the root, where a container sees its own group.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let folder = Path::new(root).join(group);
            found.extend(files.iter().filter_map(|file| read(&folder.join(file))?.trim().parse::<u64>().ok()));
        }
    }
    found.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_cgroup_its_parents_and_the_machine_counts() {
        for (cgroup, expected) in [("0::/a/b", 2000), ("0::/c", 8192), ("4:memory:/docker/d\n0::/", 3000)] {
            let files = [
                ("/proc/meminfo", "MemTotal:    8 kB\n"),
                ("/proc/self/cgroup", cgroup),
                ("/sys/fs/cgroup/a/b/memory.max", "max\n"),
                ("/sys/fs/cgroup/a/memory.max", "2000\n"),
                ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n"),
            ];
            let read = |path: &Path| Some(files.iter().find(|file| Path::new(file.0) == path)?.1.to_owned());
            assert_eq!(detect(read), Some(expected), "{cgroup}");
        }
    }
}
