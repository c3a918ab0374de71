//! A process's CPU, memory and disk usage, read from `/proc`.

use std::io;
use std::path::Path;

use serde::Serialize;

/// CPU time, in seconds.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Cpu {
    /// Time in user mode.
    pub user: f64,
    /// Time in kernel mode.
    pub system: f64,
}

impl Cpu {
    /// User plus system time.
    pub fn total(self) -> f64 {
        self.user + self.system
    }

    /// The CPU time used since `earlier`.
    pub fn since(self, earlier: Cpu) -> Cpu {
        Cpu {
            user: self.user - earlier.user,
            system: self.system - earlier.system,
        }
    }
}

/// A process, by its id.
#[derive(Debug, Clone, Copy)]
pub struct Process(u32);

impl Process {
    pub fn new(pid: u32) -> Self {
        Process(pid)
    }

    /// The current process.
    pub fn own() -> Self {
        Process(std::process::id())
    }

    fn read(self, file: &str) -> io::Result<String> {
        let path = Path::new("/proc").join(self.0.to_string()).join(file);
        std::fs::read_to_string(&path).map_err(|problem| io::Error::other(format!("{}: {problem}", path.display())))
    }

    /// CPU time so far, of all its threads.
    pub fn cpu(self) -> io::Result<Cpu> {
        if !storage::host::IS_LINUX && self.0 == std::process::id() {
            let [user, system] = storage::host::cpu_times()?.map(|time| time.as_secs_f64());
            return Ok(Cpu { user, system });
        }
        let stat = self.read("stat")?;
        parse_cpu_times(&stat).ok_or_else(|| io::Error::other(format!("/proc/{}/stat has no CPU times", self.0)))
    }

    /// Anonymous resident memory, in bytes.
    pub fn rss_anon(self) -> io::Result<u64> {
        let kib = parse_numeric_field(&self.read("status")?, "RssAnon:").unwrap_or_default();
        Ok(kib << 10)
    }

    /// Bytes written to disk so far, counted when pages are dirtied. Writes to tmpfs are excluded.
    pub fn written(self) -> io::Result<u64> {
        Ok(parse_numeric_field(&self.read("io")?, "write_bytes:").unwrap_or_default())
    }
}

/// Parses `/proc/PID/stat`. Fields are counted from the last `)`, because the process name may contain anything.
fn parse_cpu_times(stat: &str) -> Option<Cpu> {
    const UTIME_INDEX: usize = 11;
    let (_, numbers) = stat.rsplit_once(')')?;
    let mut times = numbers
        .split_ascii_whitespace()
        .skip(UTIME_INDEX)
        .map(str::parse::<f64>);
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    Some(Cpu {
        user: times.next()?.ok()? / ticks,
        system: times.next()?.ok()? / ticks,
    })
}

fn parse_numeric_field(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_stat_with_parentheses_and_spaces_in_name() {
        let cpu = parse_cpu_times("7 (a) b) S 1 7 7 0 -1 4194304 100 0 0 0 250 50 0 0 20 0 1 0 5 6 7").unwrap();
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        assert_eq!((cpu.user, cpu.system), (250.0 / ticks, 50.0 / ticks));
    }

    #[test]
    fn fields_are_found_by_name() {
        assert_eq!(
            parse_numeric_field("VmRSS:\t 10 kB\nRssAnon:\t    1234 kB\n", "RssAnon:"),
            Some(1234)
        );
        assert_eq!(parse_numeric_field("VmRSS:\t 10 kB\n", "RssAnon:"), None);
    }

    #[test]
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    fn reads_usage_of_current_process() {
        let own = Process::own();
        assert!(own.rss_anon().unwrap() > 0);
        assert!(own.cpu().unwrap().since(Cpu::default()).user >= 0.0);
        own.written().unwrap();
    }
}
