//! The commands that the page sends, and their answers.
//!
//! A command that is refused changes nothing, and is answered with `{"refused": "the cause"}`.

use crate::Play;
use crate::action::Deed;
use crate::json::{self, Object};
use crate::link::{self, Link};
use crate::rings;
use crate::scenario::{Kind, Story};
use crate::situations::SITUATIONS;

impl Play {
    /// Executes a line from the page, and writes the answer.
    pub fn tell(&mut self, line: &str, answer: &mut String) {
        let refusal = |cause: String| Object::default().with("refused", json::text(&cause)).end();
        *answer += &self.execute(line).unwrap_or_else(refusal);
    }

    fn execute(&mut self, line: &str) -> Result<String, String> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let numbers = || rest.split(' ').filter_map(|word| word.parse::<u64>().ok());
        let number = |place: usize| numbers().nth(place);
        match word {
            "open" if rest.is_empty() => *self = Play::default(),
            "open" => {
                let link = Link::parse(rest);
                let link = link.map_err(|cause| {
                    format!("This link is damaged: {cause}. It was not opened.")
                })?;
                self.begin(link.story, link.at, link.doubt);
            }
            "new" => {
                let kind = match self.story.kind {
                    Kind::Paxos => Kind::Paxos,
                    Kind::Raft | Kind::Narrow | Kind::Told => Kind::Raft,
                };
                *self = Play::new(Story {
                    kind,
                    ..Story::default()
                });
            }
            "import" => {
                let story = Story::of_trace(rest);
                let story = story.map_err(|cause| format!("This trace is refused: {cause}."))?;
                self.begin(story, 0, None);
            }
            "again" => {
                let story = self.varied(rest).ok_or("There is no such group.")?;
                self.begin(story, self.now, None);
            }
            "watch" => {
                let situation = number(0).and_then(|place| SITUATIONS.get(place as usize));
                let story = situation.and_then(|situation| situation.story());
                self.begin(story.ok_or("There is no such scenario.")?, 0, None);
            }
            "to" => self.go_to(number(0).unwrap_or(self.now)),
            "step" => self.step(),
            "do" => {
                let deed = Deed::parse(rest, self.story.nodes).ok_or("There is no such action.")?;
                if let Some(cause) = self.obstacle(deed) {
                    return Err(format!("Nothing happens: {cause}."));
                }
                self.act(deed);
            }
            "link" => return Ok(json::text(&link::format(&self.story, number(0)))),
            "export" => return self.export().map(|export| json::export(&export)),
            "situations" => return Ok(json::situations()),
            "past" => {
                let (from, to) = (number(0).unwrap_or(0), number(1).unwrap_or(self.now));
                return Ok(json::past(self, from, to));
            }
            "point" => {
                let node = number(0).unwrap_or(0).min(self.story.nodes as u64 - 1) as usize;
                return Ok(json::point(self, node, number(1).unwrap_or(0)));
            }
            "rings" => return Ok(rings::tell(rest)),
            _ => {}
        }
        Ok(json::state(self))
    }

    /// Replaces the run, and notes how the new one may differ from what was asked for.
    fn begin(&mut self, mut story: Story, at: u64, doubt: Option<&str>) {
        let dropped = story.drop_impossible();
        let notices = [doubt.map(String::from), dropped, story.trace.doubt.clone()];
        *self = Play::new(story);
        self.notices = notices.into_iter().flatten().collect();
        self.go_to(at);
    }

    /// The same actions with the next `seed`, with `raft` or `paxos`, or with this many nodes.
    fn varied(&self, change: &str) -> Option<Story> {
        let mut story = self.story.clone();
        match change {
            _ if story.kind == Kind::Told => return None,
            "seed" => story.seed = story.seed.wrapping_add(1),
            "raft" => story.kind = Kind::Raft,
            "paxos" => story.kind = Kind::Paxos,
            nodes => story.nodes = nodes.parse().ok()?,
        }
        if story.kind == Kind::Narrow && !story.kind.sizes().contains(&story.nodes) {
            story.kind = Kind::Raft;
        }
        story.kind.sizes().contains(&story.nodes).then_some(story)
    }
}
