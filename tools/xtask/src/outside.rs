//! Checks that every library works for a user who has only its README.
//!
//! In a project outside the repository, the README's `cargo add` lines are run and its first example
//! is pasted. That is done with each library taken from a checkout, from a git URL, and from a local
//! registry with their packages. The libraries are found by [`workspace::libraries`], not
//! listed here.

mod package;
mod readme;
mod server;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use crate::tools::{self, Context, Scratch};
use crate::workspace::{self, Package};

/// Both programs of the repository's README use it, and the map is its first example.
const DRIVER: &str = "quorate-raft-driver";
/// The first example of each is a server, of which three are started and killed.
const SERVERS: [&str; 2] = [DRIVER, "quorate-paxos-driver"];
/// An example that needs nothing but its crate, and is run too.
const GROUP: (&str, &str) = ("quorate-raft-core", "examples/group.rs");
/// A program that uses raft-core.
const NO_STD: &str = include_str!("outside/no_std.rs.in");
/// A program whose state calls `Context::fail`.
const ABORT: &str = include_str!("outside/abort.rs.in");

/// What is shared of cargo's home. Unpacked sources are not: cargo knows them by their version, so
/// it would take the old sources of a package that has changed.
const HOME: [&str; 5] = [
    ".package-cache",
    ".package-cache-mutate",
    "config.toml",
    "registry/cache",
    "registry/index",
];

/// Where a user takes the libraries from.
#[derive(Clone, Copy)]
enum Source {
    Checkout,
    Git,
    Registry,
}

pub(crate) fn step(context: &Context) -> Result<()> {
    let user = User::new(context)?;
    user.front_page_shows_the_driver()?;
    package::install(&user, &[])?;
    let packages = user.path(package::WORKSPACE);
    context.run(&mut user.cargo(&["check", "--examples", "--all-features"], &packages))?;
    let count = user.libraries.len();
    println!("   {count} libraries package, and their examples compile");

    // One at a time: in one build, each program would get the features that the others ask for.
    let all = Vec::from_iter(&user.libraries);
    let project = user.project(Source::Checkout, &all)?;
    for library in &user.libraries {
        context.run(&mut user.cargo(&["check", "-p", &program(&library.name)], &project))?;
    }
    println!("   each README's first example compiles with only its own dependency line");

    user.run(Source::Git, &all)?;
    user.run(Source::Registry, &all)?;
    println!("   they run with the libraries from a git URL, and from packages");
    user.build_board(Source::Git, "board")?;
    println!("   the front page's board builds from a git URL");
    for name in SERVERS {
        println!("   three servers of {name}'s README lose nothing when one is killed, or all");
    }
    Ok(())
}

/// The part of [`step`] that fits into CI's time.
pub(crate) fn release_step(context: &Context) -> Result<()> {
    let user = User::new(context)?;
    user.front_page_shows_the_driver()?;
    package::install(&user, &["--no-verify"])?;
    let count = user.libraries.len();
    println!("   {count} packages are in a local registry");
    user.build_board(Source::Registry, "registry/board")?;
    println!("   the README's board builds with only its own dependency line");
    user.run(Source::Registry, &[user.driver()?])?;
    println!("   three servers of the README's map lose nothing when one is killed, or all");

    let project = user.empty_program("registry/no-std", "no-std")?;
    fs::write(project.join("src/main.rs"), NO_STD)?;
    context.run(&mut user.cargo(&["add", GROUP.0], &project))?;
    context.run(&mut user.cargo(&["rustc", "--", "-Cpanic=abort"], &project))?;
    context.run(&mut Command::new(user.built("no-std")))?;
    println!("   a program without std or an allocator commits a command");

    user.failure_is_printed_without_unwinding()?;
    println!("   under `panic = \"abort\"`, a state that fails prints the cause");
    Ok(())
}

/// A user's machine: a checkout of the files as they are now, and a home for cargo.
struct User<'a> {
    context: &'a Context,
    /// The checkout.
    repository: Context,
    libraries: Vec<Package>,
    scratch: Scratch,
}

impl<'a> User<'a> {
    fn new(context: &'a Context) -> Result<Self> {
        let scratch = Scratch::new("outside")?;
        let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
        let home = home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
        let home = home.context("cargo has no home")?;
        fs::create_dir_all(scratch.path().join("home/registry"))?;
        for part in HOME {
            if home.join(part).exists() {
                symlink(home.join(part), scratch.path().join("home").join(part))?;
            }
        }
        let user = Self {
            context,
            repository: Context {
                root: scratch.path().join("checkout"),
                target: scratch.path().join("checkout/target"),
                ..*context
            },
            libraries: workspace::libraries(context)?,
            scratch,
        };
        user.commit_working_tree()?;
        Ok(user)
    }

    fn checkout(&self) -> PathBuf {
        self.repository.root.clone()
    }

    /// Makes a repository with one commit, so that uncommitted changes are checked too.
    fn commit_working_tree(&self) -> Result<()> {
        fs::create_dir_all(self.checkout())?;
        let git = |words: &[&str]| {
            let mut git =
                self.repository
                    .git(&["-c", "user.name=ci", "-c", "user.email=ci@localhost"]);
            git.args(["-c", "commit.gpgsign=false"]).args(words);
            self.context.run(&mut git)
        };
        let files = format!("--work-tree={}", self.context.root.display());
        git(&["init"])?;
        git(&[&files, "add", "--all"])?;
        git(&["commit", "--message", "The working tree"])?;
        git(&["reset", "--hard"])
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.scratch.path().join(relative)
    }

    fn built(&self, program: &str) -> PathBuf {
        self.path("target/debug").join(program)
    }

    fn command(&self, program: &str, arguments: &[&str], directory: &Path) -> Command {
        let mut command = Command::new(program);
        command
            .args(arguments)
            .current_dir(directory)
            .env("QUORATE", self.checkout())
            .env("CARGO_HOME", self.path("home"))
            .env("CARGO_TARGET_DIR", self.path("target"))
            .env("CARGO_INCREMENTAL", "0")
            .env("CARGO_PROFILE_DEV_DEBUG", "0");
        command
    }

    fn cargo(&self, arguments: &[&str], directory: &Path) -> Command {
        self.command("cargo", arguments, directory)
    }

    fn driver(&self) -> Result<&Package> {
        let driver = self.libraries.iter().find(|it| it.name == DRIVER);
        driver.context(DRIVER)
    }

    /// The sections of the repository's README that have the board and the map.
    fn front_page(&self) -> Result<[String; 2]> {
        let page = self.repository.read("README.md")?;
        match readme::sections_with_code(&page)[..] {
            [board, map] => Ok([board.into(), map.into()]),
            _ => bail!("README.md must have two sections with Rust code: the board and the map"),
        }
    }

    /// The front page's map has the driver's dependency lines and example, so this checks it too.
    fn front_page_shows_the_driver(&self) -> Result<()> {
        let [_, map] = self.front_page()?;
        let page = format!("{}/README.md", self.driver()?.folder);
        let driver = self.repository.read(&page)?;
        ensure!(
            readme::dependency_lines(&map) == readme::dependency_lines(&driver)
                && readme::first_example(&map) == readme::first_example(&driver),
            "the map in README.md must have the dependency lines and the first example of {page}"
        );
        Ok(())
    }

    /// Builds the front page's board as a library, with only its own dependency line.
    fn build_board(&self, source: Source, folder: &str) -> Result<()> {
        let [board, _] = self.front_page()?;
        let project = self.empty_program(folder, "board")?;
        self.add_dependencies(&board, self.driver()?, source, &project)?;
        let code = readme::first_block(&board).context("the board has no code")?;
        fs::write(project.join("src/lib.rs"), code)?;
        self.context
            .run(&mut self.cargo(&["build", "--lib"], &project))
    }

    /// Writes a workspace with one program for each of these libraries, made from its README.
    fn project(&self, source: Source, libraries: &[&Package]) -> Result<PathBuf> {
        let home = match source {
            Source::Checkout => "from-checkout",
            Source::Git => "from-git",
            Source::Registry => "registry/project",
        };
        let mut members = Vec::new();
        for library in libraries {
            let name = program(&library.name);
            self.empty_program(&format!("{home}/{name}"), &name)?;
            members.push(name);
        }
        let manifest = format!("[workspace]\nresolver = \"3\"\nmembers = {members:?}\n");
        self.scratch
            .write(&format!("{home}/Cargo.toml"), &manifest)?;
        for library in libraries {
            let folder = format!("{home}/{}", program(&library.name));
            self.follow_readme(library, source, &folder)
                .with_context(|| format!("{}/README.md", library.folder))?;
        }
        // Only now, because cargo forgets the versions of what nothing depends on yet.
        let project = self.path(home);
        fs::copy(
            self.checkout().join("Cargo.lock"),
            project.join("Cargo.lock"),
        )?;
        Ok(project)
    }

    fn empty_program(&self, folder: &str, name: &str) -> Result<PathBuf> {
        let write = |file: &str, text: &str| self.scratch.write(&format!("{folder}/{file}"), text);
        let manifest = format!("[package]\nname = {name:?}\nedition = \"2024\"\n");
        write("Cargo.toml", &manifest)?;
        write("src/main.rs", "fn main() {}\n")?;
        Ok(self.path(folder))
    }

    /// Runs a page's dependency lines in a shell, and takes the library from this source.
    fn add_dependencies(
        &self,
        page: &str,
        library: &Package,
        source: Source,
        project: &Path,
    ) -> Result<()> {
        let as_typed = format!("--path \"$QUORATE/{}\"", library.folder);
        let instead = match source {
            Source::Checkout => as_typed.clone(),
            Source::Git => format!("--git \"file://$QUORATE\" {}", library.name),
            Source::Registry => library.name.clone(),
        };
        let lines = readme::dependency_lines(page);
        ensure!(
            lines.first().is_some_and(|line| line.contains(&as_typed)),
            "its first dependency line must be `cargo add {as_typed}`"
        );
        for line in lines {
            let line = line.replace(&as_typed, &instead);
            let mut shell = self.command("sh", &["-c", &line], project);
            self.context.run(&mut shell)?;
        }
        Ok(())
    }

    /// Runs the README's dependency lines, and pastes its first example.
    fn follow_readme(&self, library: &Package, source: Source, folder: &str) -> Result<()> {
        let files = match source {
            Source::Checkout | Source::Git => self.checkout().join(&library.folder),
            Source::Registry => package::unpacked(self, library),
        };
        let page = fs::read_to_string(files.join("README.md"))?;
        self.add_dependencies(&page, library, source, &self.path(folder))?;

        let write = |file: &str, text: &str| self.scratch.write(&format!("{folder}/{file}"), text);
        let example = readme::first_example(&page).context("it has no Rust example")?;
        write("src/main.rs", &example)?;
        if library.name == GROUP.0 {
            write(
                "src/bin/group.rs",
                &fs::read_to_string(files.join(GROUP.1))?,
            )?;
        }
        Ok(())
    }

    /// The driver has to be compiled for that strategy too, so no test of the workspace can do
    /// this.
    fn failure_is_printed_without_unwinding(&self) -> Result<()> {
        let project = self.empty_program("registry/abort", "abort")?;
        fs::write(project.join("src/main.rs"), ABORT)?;
        let add = ["add", DRIVER, "--features=std"];
        self.context.run(&mut self.cargo(&add, &project))?;
        let mut build = self.cargo(&["build"], &project);
        self.context
            .run(build.env("CARGO_PROFILE_DEV_PANIC", "abort"))?;

        let (success, output) =
            tools::capture(Command::new(self.built("abort")).current_dir(&project))?;
        ensure!(
            !success && output.contains("the database is full"),
            "the program must abort, and print the cause:\n{output}"
        );
        Ok(())
    }

    /// Builds and runs the first example of each of these libraries.
    fn run(&self, source: Source, libraries: &[&Package]) -> Result<()> {
        let project = &self.project(source, libraries)?;
        self.context.run(&mut self.cargo(&["build"], project))?;
        let names = libraries.iter().map(|library| program(&library.name));
        let has_group = libraries.iter().any(|library| library.name == GROUP.0);
        for name in names.chain(has_group.then(|| "group".to_owned())) {
            let path = self.built(&name);
            if SERVERS.map(program).contains(&name) {
                // The servers of both drivers give their data directories the same names.
                server::run(&path, &project.join(&name)).context(name)?;
            } else {
                self.context.run(Command::new(path).current_dir(project))?;
            }
        }
        Ok(())
    }
}

/// The program that uses a library.
fn program(name: &str) -> String {
    format!("with-{name}")
}
