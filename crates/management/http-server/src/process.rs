//! Process metrics, read from `/proc` on each scrape.

use std::fmt::Write;
use std::fs;

/// Ticks per second in `/proc/self/stat`. The same on every Linux that we build for.
const CPU_TICKS_PER_SECOND: f64 = 100.0;

/// Appends the `process_*` metrics in Prometheus format. Unavailable values are omitted.
pub(crate) fn render(text: &mut String) {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The name in parentheses may contain spaces. The first field after it is number 3.
    let fields: Vec<&str> = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3).and_then(|field| field.parse::<f64>().ok());
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kilobytes = |name: &str| number_after(&status, name).map(|kb| kb * 1024.0);
    let cpu = field(14).zip(field(15)).map(|(user, system)| (user + system) / CPU_TICKS_PER_SECOND);
    let started = field(22).zip(boot_time()).map(|(ticks, boot)| boot + ticks / CPU_TICKS_PER_SECOND);
    put(text, "process_cpu_seconds_total", "counter", "User and system CPU time", cpu);
    put(text, "process_resident_memory_bytes", "gauge", "Resident memory size", kilobytes("VmRSS:"));
    put(text, "process_virtual_memory_bytes", "gauge", "Virtual memory size", kilobytes("VmSize:"));
    put(text, "process_threads", "gauge", "Threads", number_after(&status, "Threads:"));
    put(text, "process_open_fds", "gauge", "Open files and sockets", open_files().map(|count| count as f64));
    put(text, "process_max_fds", "gauge", "Limit of open files and sockets", max_files());
    put(text, "process_start_time_seconds", "gauge", "Process start time in Unix time", started);
}

fn put(text: &mut String, name: &str, kind: &str, meaning: &str, value: Option<f64>) {
    if let Some(value) = value {
        let _ = writeln!(text, "# HELP {name} {meaning}\n# TYPE {name} {kind}\n{name} {value}");
    }
}

fn number_after(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

fn boot_time() -> Option<f64> {
    number_after(&fs::read_to_string("/proc/stat").ok()?, "btime")
}

/// Since Linux 6.2, the size of the directory is the count. Listing it takes long, because each call has four sockets.
fn open_files() -> Option<u64> {
    match fs::metadata("/proc/self/fd").ok()?.len() {
        0 => fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as u64),
        count => Some(count),
    }
}

fn max_files() -> Option<f64> {
    number_after(&fs::read_to_string("/proc/self/limits").ok()?, "Max open files")
}

#[cfg(test)]
mod tests {
    #[test]
    fn all_process_metrics_are_reported() {
        let mut text = String::new();
        super::render(&mut text);
        let values: Vec<f64> = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .map(|line| line.split_once(' ').unwrap().1.parse().unwrap())
            .collect();
        assert_eq!(values.len(), 7, "{text}");
        assert!(values[1..].iter().all(|value| *value > 0.0), "{text}");
        assert!(values[6] > 1_700_000_000.0, "{text}");
    }
}
