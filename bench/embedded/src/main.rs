//! Compares embedded Weir with redb and fjall on the same rows. Each engine runs in its own process, only one is under
//! load at a time, and each benchmark runs on all engines before the next starts. See `bench/README.md`.

mod child;
mod engines;

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use engines::Result;

const HELP: &str =
    "weir-bench-embedded [--keys 10000000] [--rounds 3] [--engines weir,redb,fjall] [--dir DIR] [--keep] [--cpu]";

struct Options {
    keys: u64,
    rounds: usize,
    engines: Vec<String>,
    dir: PathBuf,
    /// Keep the data for the next run to reuse.
    keep: bool,
    /// Measure CPU time instead of wall time, for a busy machine.
    cpu: bool,
}

impl Options {
    fn parse(mut args: impl Iterator<Item = String>) -> Result<Self> {
        let mut options = Options {
            keys: 10_000_000,
            rounds: 3,
            engines: ["weir", "redb", "fjall"].map(str::to_owned).into(),
            dir: std::env::temp_dir().join("weir-bench-embedded"),
            keep: false,
            cpu: false,
        };
        while let Some(name) = args.next() {
            match &*name {
                "--keep" => options.keep = true,
                "--cpu" => options.cpu = true,
                _ => {}
            }
            if ["--keep", "--cpu"].contains(&&*name) {
                continue;
            }
            let value = args.next().ok_or(HELP)?;
            match &*name {
                "--keys" => options.keys = value.parse()?,
                "--rounds" => options.rounds = value.parse()?,
                "--engines" => options.engines = value.split(',').map(str::to_owned).collect(),
                // The run deletes `dir` at the end, so it must not be the user's directory itself.
                "--dir" => options.dir = PathBuf::from(value).join("weir-bench-embedded"),
                _ => return Err(HELP.into()),
            }
        }
        if options.keys < 100_000 || options.rounds == 0 {
            return Err("at least 100000 keys and one round".into());
        }
        Ok(options)
    }
}

/// A child process that runs one engine.
struct EngineProcess {
    child: Child,
    requests: Option<ChildStdin>,
    answers: BufReader<ChildStdout>,
}

impl EngineProcess {
    fn start(engine: &str, options: &Options) -> Result<Self> {
        let mut child = Command::new(std::env::current_exe()?)
            .args(["engine", engine])
            .arg(options.dir.join(engine))
            .arg(options.keys.to_string())
            .arg(if options.cpu { "cpu" } else { "wall" })
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(EngineProcess {
            requests: child.stdin.take(),
            answers: BufReader::new(child.stdout.take().ok_or("no output")?),
            child,
        })
    }

    fn measure(&mut self, what: &str) -> Result<f64> {
        writeln!(self.requests.as_mut().ok_or("the child process has exited")?, "{what}")?;
        let mut answer = String::new();
        self.answers.read_line(&mut answer)?;
        answer.trim().parse().map_err(|_| format!("{what} failed").into())
    }

    /// Closes stdin and waits for the engine to shut down cleanly.
    fn shut_down(mut self) -> Result<()> {
        self.requests = None;
        match self.child.wait()?.success() {
            true => Ok(()),
            false => Err("an engine exited with an error".into()),
        }
    }
}

/// The rows of the result table: each benchmark's name and title.
const BENCHMARKS: [(&str, &str); 8] = [
    ("get", "gets, million/s"),
    ("many", "gets in batches of 64, million/s"),
    ("open", "open and read a row, seconds"),
    ("memory", "memory per key after opening, bytes"),
    ("put", "puts in batches of 10,000, thousand/s"),
    ("plain", "inserts without an index, thousand/s"),
    ("indexed", "inserts with two indexes, thousand/s"),
    ("search", "index searches of 100 rows, per second"),
];

fn main() -> Result<()> {
    let mut args = std::env::args().skip(1).peekable();
    if args.next_if_eq("engine").is_some() {
        return child::run(args);
    }
    let options = Options::parse(args)?;
    let start = |engine: &String| EngineProcess::start(engine, &options);
    let mut figures = vec![vec![Vec::new(); options.engines.len()]; BENCHMARKS.len()];
    let mut note = |name: &str, engine: usize, figure: f64| {
        eprintln!("{:8}{name:10}{figure:.3}", options.engines[engine]);
        let row = BENCHMARKS
            .iter()
            .position(|(row, _)| *row == name)
            .expect("a row of the table");
        figures[row][engine].push(figure);
    };
    for (number, engine) in options.engines.iter().enumerate() {
        let mut process = start(engine)?;
        if process.measure("filled")? == 0.0 {
            note("put", number, process.measure("put")?);
        }
        process.shut_down()?;
    }
    for _ in 0..options.rounds {
        for (number, engine) in options.engines.iter().enumerate() {
            let mut process = start(engine)?;
            note("open", number, process.measure("open")?);
            note("memory", number, process.measure("memory")?);
            process.shut_down()?;
        }
    }
    let processes = options.engines.iter().map(start);
    let mut processes = processes.collect::<Result<Vec<_>>>()?;
    processes
        .iter_mut()
        .try_for_each(|process| process.measure("warm").map(drop))?;
    for round in 0..=options.rounds {
        for name in ["get", "many", "plain", "indexed", "search"] {
            for (number, process) in processes.iter_mut().enumerate() {
                let figure = process.measure(name)?;
                // The first round is a warm-up.
                if round > 0 {
                    note(name, number, figure);
                }
            }
        }
    }
    processes.into_iter().try_for_each(EngineProcess::shut_down)?;
    if !options.keep {
        std::fs::remove_dir_all(&options.dir)?;
    }
    println!("| {} keys | {} |", options.keys, options.engines.join(" | "));
    println!("|---|{}", "---:|".repeat(options.engines.len()));
    for ((_, title), figures) in BENCHMARKS.iter().zip(&mut figures) {
        let middle = figures.iter_mut().map(|of_engine| {
            of_engine.sort_by(f64::total_cmp);
            of_engine
                .get(of_engine.len() / 2)
                .map_or("–".to_owned(), |figure| format!("{figure:.2}"))
        });
        println!("| {title} | {} |", middle.collect::<Vec<_>>().join(" | "));
    }
    Ok(())
}
