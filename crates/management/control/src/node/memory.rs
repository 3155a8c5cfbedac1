//! Reads how much memory this process has and may still take.

use std::fs::read_to_string;
use std::path::Path;

/// The bytes that this process may still take: the least that the machine, the cgroup and `ulimit -v` allow. `None` if
/// none of them can be read.
pub(crate) fn available_bytes() -> Option<u64> {
    spare(|path| read_to_string(path).unwrap_or_default())
}

/// The address space of this process, in bytes.
pub(crate) fn address_space() -> Option<u64> {
    number(&read_to_string("/proc/self/status").ok()?, "VmSize:").map(|kib| kib << 10)
}

/// The number after `label` at the start of a line. `None` also for `max` and `unlimited`.
fn number(text: &str, label: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}

fn spare(read: impl Fn(&Path) -> String) -> Option<u64> {
    let value = |path: &str, label: &str| number(&read(Path::new(path)), label);
    let machine = value("/proc/meminfo", "MemAvailable:").map(|kib| kib << 10);
    let mapped = value("/proc/self/status", "VmSize:").unwrap_or(0) << 10;
    let ulimit = value("/proc/self/limits", "Max address space").map(|limit| limit.saturating_sub(mapped));
    // Count the page cache as available, because the kernel reclaims it before killing a process.
    let group = |folder: &Path, [limit, usage, cache]: [&str; 3]| {
        let (stat, of) = (read(&folder.join("memory.stat")), |file: &str| number(&read(&folder.join(file)), ""));
        let cached =
            ["active_file ", "inactive_file "].iter().filter_map(|list| number(&stat, &[cache, list].concat())).sum();
        Some(of(limit)?.saturating_sub(of(usage)?.saturating_sub(cached)))
    };
    let membership = read(Path::new("/proc/self/cgroup"));
    let own = Path::new("/sys/fs/cgroup")
        .join(membership.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default());
    let version_2 = own.ancestors().filter_map(|folder| group(folder, ["memory.max", "memory.current", ""]));
    let version_1 =
        group(Path::new("/sys/fs/cgroup/memory"), ["memory.limit_in_bytes", "memory.usage_in_bytes", "total_"]);
    version_2.chain(version_1).chain(machine).chain(ulimit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tightest_limit_counts() {
        let files = [
            ("/proc/meminfo", "MemTotal: 9000 kB\nMemAvailable: 8000 kB\n"),
            ("/proc/self/status", "VmSize:\t1000 kB\n"),
            ("/proc/self/limits", "Max address space  5120000  unlimited  bytes\n"),
            ("/proc/self/cgroup", "0::/pod/node\n"),
            ("/sys/fs/cgroup/pod/node/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "3000\n"),
            ("/sys/fs/cgroup/pod/memory.current", "2500\n"),
            ("/sys/fs/cgroup/pod/memory.stat", "anon 1500\ninactive_file 600\nactive_file 400\n"),
        ];
        let with = |count: usize| {
            spare(|path| {
                files[..count].iter().filter(|(name, _)| Path::new(name) == path).map(|(_, text)| *text).collect()
            })
        };
        assert_eq!([0, 1, 5, 8].map(with), [None, Some(8_192_000), Some(4_096_000), Some(1_500)]);
    }
}
