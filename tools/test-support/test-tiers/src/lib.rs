//! The attributes that keep slow tests out of `cargo test`. CONTRIBUTING.md has the rule.
//!
//! Cargo optimises a test program as a whole. Simulations need that, but optimising the scripted
//! tests beside them takes far longer than running those. So each program is built twice, and the
//! features of this crate select the tests that get code. The others are only type-checked, which
//! keeps their helpers in use. A test has the same name and place in every tier.
//!
//! A test program starts with `#[macro_use] extern crate test_tiers;`, which also replaces
//! `#[test]` in all its modules.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

const STANDARD_TEST: &str = "#[::core::prelude::v1::test]";
const HAS_QUICK_TESTS: bool = cfg!(any(
    feature = "quick",
    not(any(feature = "slow", feature = "long"))
));

/// The standard attribute, unless the build leaves the quick tests out. An ignored test always
/// stays, because CI steps run some of those by name.
#[proc_macro_attribute]
pub fn test(_: TokenStream, item: TokenStream) -> TokenStream {
    let function = Function::parse(item);
    let is_quick = !["slow", "long", "ignore"].iter().any(|it| function.has(it));
    if is_quick && !HAS_QUICK_TESTS {
        function.without_code()
    } else {
        function.with_attribute(STANDARD_TEST)
    }
}

/// Marks a test that `cargo test-all` and CI run. Put it above `#[test]` or `#[tokio::test]`.
#[proc_macro_attribute]
pub fn slow(_: TokenStream, item: TokenStream) -> TokenStream {
    let function = Function::parse(item);
    if cfg!(feature = "slow") {
        function.enabled()
    } else {
        function.ignored("cargo test-all")
    }
}

/// Marks a test that only `cargo xtask slow-tests` runs.
#[proc_macro_attribute]
pub fn long(_: TokenStream, item: TokenStream) -> TokenStream {
    let function = Function::parse(item);
    if cfg!(feature = "long") {
        function.enabled()
    } else {
        function.ignored("cargo xtask slow-tests")
    }
}

/// The number of cases of a slow property test: all of them in `cargo test-all` and where the
/// variable `ALL_CASES` is set, as in CI, and otherwise a sixteenth.
#[proc_macro]
pub fn cases(all: TokenStream) -> TokenStream {
    if cfg!(feature = "slow") {
        return all;
    }
    let divisor = r#"if ::std::env::var_os("ALL_CASES").is_some() { 1 } else { 16 }"#;
    tokens(&format!("u32::div_ceil({all}, {divisor})"))
}

/// A test function, split after its attributes.
struct Function {
    attributes: Vec<Attribute>,
    rest: Vec<TokenTree>,
}

struct Attribute {
    /// Such as `ignore` or `tokio::test`.
    path: String,
    tokens: [TokenTree; 2],
}

impl Attribute {
    fn is_test(&self) -> bool {
        self.path.rsplit("::").next() == Some("test")
    }
}

impl Function {
    fn parse(item: TokenStream) -> Self {
        let item = Vec::from_iter(item);
        let mut rest = item.as_slice();
        let mut attributes = Vec::new();
        while let [TokenTree::Punct(hash), TokenTree::Group(body), after @ ..] = rest {
            let text = body.stream().to_string();
            let path = text.split(['(', '=']).next().unwrap_or_default();
            attributes.push(Attribute {
                path: path.split_whitespace().collect(),
                tokens: [hash.clone().into(), body.clone().into()],
            });
            rest = after;
        }
        Self {
            attributes,
            rest: rest.to_vec(),
        }
    }

    fn has(&self, path: &str) -> bool {
        self.attributes.iter().any(|it| it.path == path)
    }

    fn name(&self) -> String {
        let words = self.rest.iter().map(TokenTree::to_string);
        let name = words.skip_while(|word| word != "fn").nth(1);
        name.expect("the attribute belongs on a test function")
    }

    /// The new attribute comes last, so that the compiler expands the others first.
    fn with_attribute(self, attribute: &str) -> TokenStream {
        let others = self.attributes.into_iter().flat_map(|it| it.tokens);
        others.chain(tokens(attribute)).chain(self.rest).collect()
    }

    /// Bypasses our `#[test]`, which would take the function for a quick test.
    fn enabled(mut self) -> TokenStream {
        let attribute = if self.has("test") { STANDARD_TEST } else { "" };
        self.attributes.retain(|it| it.path != "test");
        self.with_attribute(attribute)
    }

    /// Lists the test as ignored. The stand-in fails, so that `--ignored` cannot pass it unrun.
    fn ignored(self, command: &str) -> TokenStream {
        let name = self.name();
        let mut stand_in = tokens(&format!(
            r#"{STANDARD_TEST} #[ignore = "{command}"]
            fn {name}() {{ panic!("this build leaves the test out; use `{command}`") }}"#
        ));
        stand_in.extend(self.without_code());
        stand_in
    }

    /// Moves the function into a block in which nothing calls it.
    fn without_code(mut self) -> TokenStream {
        let is_for_tests = |it: &Attribute| it.is_test() || it.path == "should_panic";
        self.attributes.retain(|it| !is_for_tests(it));
        let block = Group::new(Delimiter::Brace, self.with_attribute("#[allow(dead_code)]"));
        let parts = [
            tokens("const _: () ="),
            TokenTree::from(block).into(),
            tokens(";"),
        ];
        parts.into_iter().collect()
    }
}

fn tokens(source: &str) -> TokenStream {
    source.parse().expect("the source is written in this file")
}
