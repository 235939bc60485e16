//! Running commands, finding what they need, and installing it where that is possible without asking.

use std::ffi::OsStr;
use std::fmt;
use std::fs::{File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

/// The options of the compiler's jemalloc: huge pages, in one arena that keeps its freed memory.
/// They save page faults, and `.ci/run` sets the same.
const COMPILER_ALLOCATOR: &str = "thp:always,metadata_thp:always,narenas:1,dirty_decay_ms:-1";

/// The directories and output settings that all steps share.
pub(crate) struct Context {
    /// The repository's root.
    pub(crate) root: PathBuf,
    /// The directory for build output, as cargo would choose it.
    pub(crate) target: PathBuf,
    /// Tools print as they go instead of only when they fail.
    pub(crate) verbose: bool,
    /// `CI=true`: a skip is a failure.
    pub(crate) ci: bool,
}

impl Context {
    pub(crate) fn from_environment(verbose: bool) -> Result<Self> {
        let manifest = std::env::var("CARGO_MANIFEST_DIR").context("run it as `cargo xtask`")?;
        let root = Path::new(&manifest)
            .ancestors()
            .nth(2)
            .context("xtask is not in the repository's folder `tools`")?
            .to_path_buf();
        let target = match std::env::var_os("CARGO_TARGET_DIR") {
            Some(target) => root.join(target),
            None => root.join("target"),
        };
        let ci = std::env::var("CI").is_ok_and(|ci| ci == "true");
        Ok(Self {
            root,
            target,
            verbose,
            ci,
        })
    }

    #[cfg(test)]
    pub(crate) fn for_tests() -> Self {
        Self::from_environment(false).unwrap()
    }

    /// `cargo` with these arguments, at the root.
    pub(crate) fn cargo(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("cargo");
        command.args(arguments).current_dir(&self.root);
        for name in loopback::process::package_variables() {
            command.env_remove(name);
        }
        // Other steps keep the cores busy, so tests get fewer threads than .cargo/config.toml gives.
        if let Ok(cores) = std::thread::available_parallelism() {
            command.env("RUST_TEST_THREADS", cores.to_string());
        }
        if self.ci {
            // CI builds nothing twice, and uses no debugger.
            command.env("CARGO_INCREMENTAL", "0");
            command.env("CARGO_PROFILE_RELEASE_DEBUG", "0");
            command.env("CARGO_PROFILE_LTO_DEBUG", "0");
            command.env("MALLOC_CONF", COMPILER_ALLOCATOR);
        }
        command
    }

    /// `git` with these arguments, at the root.
    pub(crate) fn git(&self, arguments: &[&str]) -> Command {
        let mut git = Command::new("git");
        git.args(arguments).current_dir(&self.root);
        git
    }

    /// The text of a file, by its path from the root.
    pub(crate) fn read(&self, path: &str) -> io::Result<String> {
        std::fs::read_to_string(self.root.join(path))
    }

    /// Creates a folder in the directory for build output, unless it exists.
    pub(crate) fn build_folder(&self, name: &str) -> Result<PathBuf> {
        let folder = self.target.join(name);
        std::fs::create_dir_all(&folder)?;
        Ok(folder)
    }

    /// Every file of the repository that git knows or would add, relative to the root.
    pub(crate) fn files(&self) -> Result<Vec<String>> {
        let mut git = self.git(&["ls-files", "-z", "--cached", "--others"]);
        let (success, paths) = capture(git.arg("--exclude-standard"))?;
        if !success {
            bail!("git does not list the files: {paths}");
        }
        Ok(paths.split_terminator('\0').map(str::to_owned).collect())
    }

    /// Runs a command that must succeed; its output shows only when it does not, or with `--verbose`.
    pub(crate) fn run(&self, command: &mut Command) -> Result<()> {
        if self.verbose {
            return self.stream(command);
        }
        let (success, output) = capture(command)?;
        if !success {
            println!("{}", shortened(&output));
            bail!("`{}` failed", line(command));
        }
        Ok(())
    }

    /// Runs a command that must succeed and lets its output through as it comes.
    pub(crate) fn stream(&self, command: &mut Command) -> Result<()> {
        println!("   $ {}", line(command));
        let status = command
            .stdin(Stdio::null())
            .status()
            .with_context(|| cannot_start(command))?;
        if !status.success() {
            bail!("`{}` failed ({status})", line(command));
        }
        Ok(())
    }

    /// Skips the step while a file that it runs does not exist.
    pub(crate) fn needs_file(&self, path: &str) -> Result<()> {
        if self.root.join(path).exists() {
            return Ok(());
        }
        skip(format!("{path} does not exist; the step runs once it does"))
    }
}

/// Why a step cannot run here, and how to fix that. It is passed as an error and reported as a
/// skip.
#[derive(Debug)]
pub(crate) struct Skip(String);

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Skip {}

/// Ends a step as skipped. The reason reads `why; how to get it`.
pub(crate) fn skip<T>(reason: impl Into<String>) -> Result<T> {
    Err(Skip(reason.into()).into())
}

/// Runs a command and returns whether it succeeded, and standard output and error as one text.
pub(crate) fn capture(command: &mut Command) -> Result<(bool, String)> {
    let (mut reader, writer) = io::pipe()?;
    command
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    let mut child = command.spawn().with_context(|| cannot_start(command))?;
    // The command holds our ends of the pipe: while they are open the reader sees no end of file.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut output = Vec::new();
    reader.read_to_end(&mut output)?;
    let success = child.wait()?.success();
    Ok((success, String::from_utf8_lossy_owned(output)))
}

/// The output of a command that must succeed. Otherwise the error has it after `failure`.
pub(crate) fn output(command: &mut Command, failure: &str) -> Result<String> {
    let (success, output) = capture(command)?;
    ensure!(success, "{failure}:\n{output}");
    Ok(output)
}

/// Runs `cargo test` and names the tests that passed, because a filter may match none.
pub(crate) fn passed_tests(cargo: &mut Command) -> Result<Vec<String>> {
    let (success, output) = capture(cargo)?;
    if !success {
        bail!("{}\n`{}` failed", shortened(&output), line(cargo));
    }
    let name = |line: &str| Some(line.strip_circumfix("test ", " ... ok")?.into());
    Ok(output.lines().filter_map(name).collect())
}

/// Whether a command can be started and succeeds. Its output is of no interest.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    capture(command).is_ok_and(|(success, _)| success)
}

/// Runs a command that answers in milliseconds unless it hangs; after `limit` it is killed and that is an error.
/// Returns the exit code, `None` when a signal ended it.
pub(crate) fn guarded(command: &mut Command, limit: Duration) -> Result<Option<i32>> {
    let mut child = command
        .stdin(Stdio::null())
        .spawn()
        .with_context(|| cannot_start(command))?;
    let start = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status.code());
        }
        if start.elapsed() > limit {
            child.kill()?;
            child.wait()?;
            bail!(
                "`{}` hung: killed after {} s",
                line(command),
                limit.as_secs()
            );
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// The unit in which Linux counts CPU time.
pub(crate) const TICK: Duration = Duration::from_millis(10);

/// The CPU time of a running process; `None` except on Linux.
pub(crate) fn process_time(process: u32) -> Option<Duration> {
    time_in(&format!("/proc/{process}/stat"), &[13, 14])
}

/// The CPU time of this process and of all descendants that were waited for.
pub(crate) fn work_so_far() -> Duration {
    time_in("/proc/self/stat", &[13, 14, 15, 16]).unwrap_or_default()
}

/// The sum of some fields of Linux's `stat`, which count ticks.
fn time_in(path: &str, fields: &[usize]) -> Option<Duration> {
    let text = std::fs::read_to_string(path).ok()?;
    // The second field is a name in parentheses, which may hold anything.
    let (_, rest) = text.rsplit_once(") ")?;
    let words: Vec<&str> = rest.split(' ').collect();
    let field = |at: &usize| words.get(at - 2)?.parse::<u32>().ok();
    let ticks: Option<u32> = fields.iter().map(field).sum();
    Some(TICK * ticks?)
}

/// Which part of the work, of how many: `I/N`, counted from zero.
pub(crate) fn shard(text: &str) -> Result<(u64, u64)> {
    let parts = text.split_once('/');
    let parsed = parts.and_then(|(part, count)| Some((part.parse().ok()?, count.parse().ok()?)));
    match parsed {
        Some((part, count)) if part < count => Ok((part, count)),
        _ => bail!("--shard I/N with I below N, for example 0/2"),
    }
}

/// Whether a program of that name is on the path.
pub(crate) fn found(program: &str) -> bool {
    std::env::var_os("PATH").is_some_and(|path| {
        std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
    })
}

/// Makes sure that a program is there, installing its Debian package if need be.
pub(crate) fn program(name: &str, package: &str) -> Result<()> {
    if found(name) {
        return Ok(());
    }
    debian(&[package])?;
    if !found(name) {
        return skip(format!(
            "the package {package} brought no {name}; install {name} by hand"
        ));
    }
    Ok(())
}

/// The path of this program, also if cargo has rebuilt it since, as another shard of a soak test does.
pub(crate) fn this_program() -> Result<PathBuf> {
    Ok(replacement_of(std::env::current_exe()?))
}

/// Linux appends a note to the path of a program whose file was replaced.
fn replacement_of(program: PathBuf) -> PathBuf {
    let path = program
        .to_str()
        .and_then(|it| it.strip_suffix(" (deleted)"));
    path.map(PathBuf::from).unwrap_or(program)
}

/// Installs Debian packages; a skip where there is no apt-get, where we are not root, or where apt-get fails.
pub(crate) fn debian(packages: &[&str]) -> Result<()> {
    let list = packages.join(" ");
    if !found("apt-get") {
        return skip(format!(
            "not installed: {list} (Debian's names); install with your package manager"
        ));
    }
    let (_, user) = capture(Command::new("id").arg("-u"))?;
    if user.trim() != "0" {
        return skip(format!(
            "not installed: {list}; sudo apt-get install {list}"
        ));
    }
    let _alone = alone(&this_program()?)?;
    println!("   installing {list}");
    let mut update = Command::new("apt-get");
    update.args(["update", "-q"]);
    let mut install = Command::new("apt-get");
    install
        .args(["install", "-y", "-q", "--no-install-recommends"])
        .args(packages);
    for command in [&mut update, &mut install] {
        command.env("DEBIAN_FRONTEND", "noninteractive");
    }
    // Another step may have fetched the lists of packages a moment ago.
    if succeeds(&mut install) {
        return Ok(());
    }
    for command in [&mut update, &mut install] {
        let (success, output) = capture(command)?;
        if !success {
            let last = output.lines().last().unwrap_or("no output");
            return skip(format!(
                "`{}` failed: {last}; apt-get install {list}",
                line(command)
            ));
        }
    }
    Ok(())
}

/// Locks this file or directory against other steps, until the result is dropped.
pub(crate) fn alone(path: &Path) -> Result<File> {
    let file = File::open(path).with_context(|| path.display().to_string())?;
    file.lock()?;
    Ok(file)
}

/// A command as one would type it, without its environment.
pub(crate) fn line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words
        .map(OsStr::to_string_lossy)
        .collect::<Vec<_>>()
        .join(" ")
}

/// Cuts a long output down to its first and last lines.
fn shortened(output: &str) -> String {
    const FIRST: usize = 100;
    const LAST: usize = 50;
    let lines: Vec<&str> = output.lines().collect();
    if lines.len() <= FIRST + LAST {
        return lines.join("\n");
    }
    let left_out = format!(
        "   ... {} lines; all with --verbose ...",
        lines.len() - FIRST - LAST
    );
    [&lines[..FIRST], &[&left_out], &lines[lines.len() - LAST..]]
        .concat()
        .join("\n")
}

fn cannot_start(command: &Command) -> String {
    format!("cannot start `{}`", line(command))
}

/// Writes a file, making the directories that lead to it.
pub(crate) fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<()> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }
    Ok(std::fs::write(path, bytes)?)
}

/// Writes an executable file and its parent directories. It appears atomically, because another
/// step may be about to run it.
pub(crate) fn script(path: &Path, text: &str) -> Result<()> {
    let draft = path.with_extension(std::process::id().to_string());
    write(&draft, text)?;
    std::fs::set_permissions(&draft, Permissions::from_mode(0o755))?;
    Ok(std::fs::rename(draft, path)?)
}

/// A directory outside the repository that disappears when dropped.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn new(name: &str) -> Result<Self> {
        Self::within(&std::env::temp_dir(), name)
    }

    /// One with a library of this name and source, which has no dependencies.
    pub(crate) fn with_library(name: &str, source: &str) -> Result<Self> {
        let scratch = Self::new(name)?;
        let manifest = format!("[package]\nname = {name:?}\nedition = \"2024\"\n[workspace]\n");
        scratch.write("Cargo.toml", &manifest)?;
        scratch.write("src/lib.rs", source)?;
        Ok(scratch)
    }

    /// One whose syncs never wait for a disk. It needs Linux.
    pub(crate) fn in_memory(name: &str) -> Result<Self> {
        Self::within(Path::new("/dev/shm"), name)
    }

    fn within(parent: &Path, name: &str) -> Result<Self> {
        let path = parent.join(format!("{name}-{}", std::process::id()));
        std::fs::create_dir_all(&path)?;
        Ok(Self(path))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Pins dependencies to the versions that everything else is tested with.
    pub(crate) fn lock(&self, context: &Context) -> Result<()> {
        std::fs::copy(context.root.join("Cargo.lock"), self.0.join("Cargo.lock"))?;
        Ok(())
    }

    /// Writes a file, making the directories that lead to it.
    pub(crate) fn write(&self, path: &str, text: &str) -> Result<()> {
        write(&self.0.join(path), text)
    }

    /// Writes a file that can be run, and says where it is.
    pub(crate) fn script(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.0.join(name);
        script(&path, text)?;
        Ok(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // Best effort: a leftover temporary directory is harmless.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capture_returns_both_streams_and_the_verdict() {
        let (success, output) =
            capture(Command::new("sh").args(["-c", "echo a; echo b >&2; exit 3"])).unwrap();
        assert_eq!((success, output.as_str()), (false, "a\nb\n"));
    }

    #[test]
    fn path_of_xtask_is_found_after_another_process_rebuilt_it() {
        for path in ["/a/xtask", "/a/xtask (deleted)"] {
            assert_eq!(replacement_of(path.into()), Path::new("/a/xtask"));
        }
    }

    #[test]
    fn hanging_command_is_killed() {
        let hung = guarded(Command::new("sleep").arg("60"), Duration::from_millis(50));
        assert!(hung.unwrap_err().to_string().contains("hung"));
        let code = guarded(
            Command::new("sh").args(["-c", "exit 7"]),
            Duration::from_secs(60),
        );
        assert_eq!(code.unwrap(), Some(7));
    }

    #[test]
    fn work_of_children_counts_once_they_ended() {
        let before = work_so_far();
        let busy = "i=0; while [ $i -lt 100000 ]; do i=$((i + 1)); done";
        assert!(succeeds(Command::new("sh").args(["-c", busy])));
        assert!(work_so_far() > before);
    }

    #[test]
    fn long_output_keeps_its_first_and_last_lines() {
        let output: String = (0..1000).map(|number| format!("{number}\n")).collect();
        let short = shortened(&output);
        assert!(short.starts_with("0\n1\n") && short.ends_with("\n998\n999"));
        assert!(short.contains("850 lines"));
        assert_eq!(shortened("a\nb\n"), "a\nb");
    }
}
