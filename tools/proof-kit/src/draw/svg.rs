//! Renders a diagram as SVG: lanes tinted by round, slanted arrows, the log of a member as boxes.
//! [`Layout`] computes the positions, and this module writes the elements.
//!
//! All sizes are integers, so a trace gives the same bytes on every platform. The palette is Okabe
//! and Ito's, which is safe for colour blindness, and colour is never the only signal.
//!
//! A *lane* is the vertical line of a node, and a *round* is the protocol's term or ballot. The
//! bare numbers below are offsets and sizes in pixels.

use super::layout::{Area, Layout};
use super::{Cause, Diagram, Log, Pen, Rank, Sign, State};

/// The strong and the light colour of each round. They repeat after seven rounds.
const ROUNDS: [(&str, &str); 7] = [
    ("#0072b2", "#cfe3f0"),
    ("#b36b00", "#fbe3bd"),
    ("#00795a", "#cdeadf"),
    ("#a3487c", "#f2d9e7"),
    ("#6f6300", "#f5efb3"),
    ("#b04a00", "#f8d8c4"),
    ("#2f7ea8", "#d9eef9"),
];

/// The width of one item of the legend, in pixels.
pub(super) const LEGEND_WIDTH: i32 = 186;

/// The maximum number of log entries that are shown as boxes.
pub(super) const LOG_MAX: usize = 12;

/// The strong colour of a round, and the light one. Round 0 is grey.
pub(super) fn colours(round: u64) -> (&'static str, &'static str) {
    match round.checked_sub(1) {
        None => ("#777777", "#e8e8e8"),
        Some(before) => ROUNDS[(before % ROUNDS.len() as u64) as usize],
    }
}

/// A node's role and round, such as `leader, term 3`.
pub(super) fn role_text(state: &State) -> String {
    match state.round {
        ("", _) => state.role.into(),
        (name, number) => format!("{}, {name} {number}", state.role),
    }
}

/// The SVG attributes of an arrow.
fn stroke(pen: Pen) -> String {
    let width = pen.width / 10;
    let tenths = pen.width % 10;
    format!(
        "stroke='{}' stroke-width='{width}.{tenths}' stroke-dasharray='{}'",
        pen.colour, pen.dashes
    )
}

/// The SVG attributes of text.
fn font(size: i32, weight: &str, fill: &str) -> String {
    format!("font-size='{size}' font-weight='{weight}' fill='{fill}'")
}

/// A ring around a point.
fn ring((x, y): (i32, i32), pen: &str) -> String {
    format!("<circle cx='{x}' cy='{y}' r='6' fill='#fff' {pen}/>")
}

/// The stroke of the ring that marks a restart.
const RESTART: &str = "stroke='#00795a' stroke-width='3'";
/// The stroke of the clock face that marks a timeout.
const TIMEOUT: &str = "stroke='#222' stroke-width='1.5'";

impl Diagram {
    /// The diagram as SVG.
    pub fn svg(&self) -> String {
        let layout = Layout::of(self);
        let mut sheet = Sheet::default();

        // Later elements cover earlier ones, so the labels come after the lines.
        sheet.head(self, &layout);
        sheet.bands(self, &layout);
        sheet.cluster_events(self, &layout);
        sheet.arrows(self, &layout);
        sheet.headers(self, &layout);
        sheet.marks(self, &layout);
        sheet.labels(&layout);
        let end = sheet.ending(self, &layout);
        sheet.legend(self, &layout, end);
        sheet.put("</svg>");
        sheet.out
    }

    /// Every pen that the legend or an arrow needs.
    fn pens(&self) -> Vec<Pen> {
        let explained = self.legend.iter().filter_map(|(sign, _)| match sign {
            Sign::Arrow(pen) => Some(*pen),
            _ => None,
        });
        let mut pens: Vec<Pen> = explained.collect();
        for message in &self.messages {
            if !pens.contains(&message.pen) {
                pens.push(message.pen);
            }
        }
        pens
    }
}

/// The SVG document that is being written.
#[derive(Default)]
struct Sheet {
    out: String,
}

impl Sheet {
    /// Writes an element, in which `'` stands for `"`.
    fn put(&mut self, element: &str) {
        self.out += &element.replace('\'', "\"");
        self.out.push('\n');
    }

    /// Opens the document: its background, an arrowhead for each pen, and the title.
    fn head(&mut self, diagram: &Diagram, layout: &Layout) {
        let width = layout.width;
        let height = layout.height;
        self.put(&format!(
            "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {width} {height}' width='{width}' \
             height='{height}' font-family='DejaVu Sans, Verdana, Helvetica, Arial, sans-serif'>"
        ));
        self.put(&format!(
            "<rect width='{width}' height='{height}' fill='#ffffff'/>"
        ));

        self.put("<defs>");
        for Pen {
            name,
            colour,
            width,
            ..
        } in diagram.pens()
        {
            let size = if width > 25 { 12 } else { 10 };
            self.put(&format!(
                "<marker id='{name}' viewBox='0 0 10 10' refX='10' refY='5' markerWidth='{size}' \
                 markerHeight='{size}' markerUnits='userSpaceOnUse' orient='auto'>\
                 <path d='M0 0L10 5L0 10z' fill='{colour}'/></marker>"
            ));
        }
        self.put("</defs>");

        self.text((24, 34), &font(17, "bold", "#111"), &diagram.title);
    }

    /// Writes a text element. It bypasses `put`, so that apostrophes in the text survive.
    fn text(&mut self, (x, y): (i32, i32), attributes: &str, words: &str) {
        let attributes = attributes.replace('\'', "\"");
        let words = words.replace('&', "&amp;").replace('<', "&lt;");
        let words = words.replace('>', "&gt;");
        self.out += &format!("<text x=\"{x}\" y=\"{y}\" {attributes}>{words}</text>\n");
    }

    fn line(&mut self, from: (i32, i32), to: (i32, i32), attributes: &str) {
        let (x1, y1) = from;
        let (x2, y2) = to;
        self.put(&format!(
            "<line x1='{x1}' y1='{y1}' x2='{x2}' y2='{y2}' {attributes}/>"
        ));
    }

    fn rect(&mut self, [x, y, width, height]: Area, attributes: &str) {
        self.put(&format!(
            "<rect x='{x}' y='{y}' width='{width}' height='{height}' {attributes}/>"
        ));
    }

    fn dot(&mut self, (x, y): (i32, i32)) {
        self.put(&format!("<circle cx='{x}' cy='{y}' r='3' fill='#222'/>"));
    }

    /// Draws a red cross that extends `half` pixels from its centre, with strokes of this `width`.
    fn cross(&mut self, (x, y): (i32, i32), half: i32, width: i32) {
        let [left, right, top, bottom] = [x - half, x + half, y - half, y + half];
        self.put(&format!(
            "<path d='M{left} {top}L{right} {bottom}M{left} {bottom}L{right} {top}' \
             stroke='#c00000' stroke-width='{width}' stroke-linecap='round'/>"
        ));
    }

    /// Draws the lanes: tinted by round, dark while a member leads, and dashed while it is down.
    fn bands(&mut self, diagram: &Diagram, layout: &Layout) {
        for (lane, mut state) in diagram.initial_states.iter().enumerate() {
            let x = layout.lanes[lane];
            let mut is_down = false;
            let mut top = layout.top;
            let rows = diagram.rows.iter().zip(&layout.rows);
            for (row, y) in rows.filter(|(row, _)| row.lane == lane) {
                // A band ends at a crash, at a restart, or when the role or the round changes.
                let status = |state: &State| (state.rank, state.role, state.round);
                let after = row.state.as_ref().unwrap_or(state);
                let is_crash_or_restart = matches!(row.cause, Cause::Crash(_) | Cause::Restart);
                if !is_crash_or_restart && status(after) == status(state) {
                    continue;
                }

                self.band(x, (top, *y), state, is_down);
                top = *y;
                is_down = match row.cause {
                    Cause::Crash(_) => true,
                    Cause::Restart => false,
                    _ => is_down,
                };
                state = after;
            }
            self.band(x, (top, layout.bottom), state, is_down);
        }
    }

    /// Draws one stretch of a lane, in which the node's role and round do not change.
    fn band(&mut self, x: i32, (top, bottom): (i32, i32), state: &State, is_down: bool) {
        let (strong, light) = colours(state.round.1);
        let pen = match state.rank {
            _ if is_down => "stroke='#999999' stroke-width='2' stroke-dasharray='2 6'".into(),
            Rank::Tries => format!("stroke='{strong}' stroke-width='3' stroke-dasharray='4 3'"),
            Rank::Plain | Rank::Leads => format!("stroke='{strong}' stroke-width='1'"),
        };
        if !is_down {
            let leads = state.rank == Rank::Leads;
            let fill = if leads { strong } else { light };
            self.rect([x - 6, top, 12, bottom - top], &format!("fill='{fill}'"));
        }
        self.line((x, top), (x, bottom), &pen);
    }

    /// Draws each cluster-wide event as a dashed line across the diagram.
    fn cluster_events(&mut self, diagram: &Diagram, layout: &Layout) {
        for (row, y) in diagram.rows.iter().zip(&layout.rows) {
            if let Cause::World(_) = &row.cause {
                let dashes = "stroke='#a00000' stroke-width='1' stroke-dasharray='7 4'";
                self.line((14, *y), (layout.width - 14, *y), dashes);
            }
        }
    }

    /// Draws an arrow for each arrival of a packet, and a crossed line for lost packets.
    fn arrows(&mut self, diagram: &Diagram, layout: &Layout) {
        for message in &diagram.messages {
            let from = layout.lanes[diagram.rows[message.row].lane];
            let start = (from, layout.departures[message.row]);
            let to = layout.lanes[message.to.min(layout.lanes.len() - 1)];
            for arrival in &message.arrivals {
                // The arrow ends at the edge of the receiver's band.
                let side = if to > from { -7 } else { 7 };
                self.arrow(start, (to + side, layout.rows[*arrival]), message.pen);
            }
        }
        for lost in &layout.lost {
            self.line(lost.start, lost.end, &stroke(lost.pen));
            self.cross(lost.end, 4, 2);
        }
    }

    /// Draws an arrow. One that ends at its own lane becomes a loop.
    fn arrow(&mut self, from: (i32, i32), to: (i32, i32), pen: Pen) {
        let head = format!("{} marker-end='url(#{})'", stroke(pen), pen.name);
        if (to.0 - from.0).abs() > 7 {
            return self.line(from, to, &head);
        }

        // A packet to the sender itself is a loop left of the lane, where there is no text.
        let (x, start) = from;
        let end = to.1;
        let far = x - 36;
        let near = x - 7;
        self.put(&format!(
            "<path d='M{x} {start}C{far} {start} {far} {end} {near} {end}' fill='none' {head}/>"
        ));
    }

    /// Draws the name of each lane, and the heading of the time column.
    fn headers(&mut self, diagram: &Diagram, layout: &Layout) {
        let y = layout.top - 46;
        for (x, name) in layout.lanes.iter().zip(&diagram.lanes) {
            self.rect([x - 24, y, 48, 22], "rx='5' fill='#222222'");
            let attributes = font(13, "bold", "#fff") + " text-anchor='middle'";
            self.text((*x, y + 16), &attributes, name);
        }
        self.text((16, y + 16), &font(11, "normal", "#666"), "ms");
    }

    /// Draws a log as boxes. Durable entries are filled, and committed ones underlined.
    fn log(&mut self, mut x: i32, y: i32, log: &Log) {
        const SIDE: i32 = 13;

        // One grey box stands for the snapshot and for the entries that do not fit.
        let skip = log.rounds.len().saturating_sub(LOG_MAX);
        let base = log.base + skip as u64;
        if base > 0 {
            self.rect([x, y, 22, SIDE], "fill='#dddddd' stroke='#777777'");
            self.centred(x + 11, y + 10, "#333", &format!("1-{base}"));
            x += 22;
        }

        for (index, round) in (base + 1..).zip(&log.rounds[skip..]) {
            let (strong, light) = colours(*round);
            let (fill, dashes) = if index <= log.durable {
                (light, "")
            } else {
                ("#ffffff", "3 2")
            };
            let attributes = format!("fill='{fill}' stroke='{strong}' stroke-dasharray='{dashes}'");
            self.rect([x, y, SIDE, SIDE], &attributes);
            self.centred(x + SIDE / 2, y + 10, strong, &round.to_string());
            if index <= log.commit {
                let y = y + SIDE + 2;
                let pen = format!("stroke='{strong}' stroke-width='2'");
                self.line((x, y), (x + SIDE, y), &pen);
            }
            x += SIDE;
        }
    }

    /// Writes the small centred text of a box in a log.
    fn centred(&mut self, x: i32, y: i32, fill: &str, words: &str) {
        let size = if words.len() > 2 { 8 } else { 9 };
        let attributes = format!("font-size='{size}' text-anchor='middle' fill='{fill}'");
        self.text((x, y), &attributes, words);
    }

    /// Draws a dot where each packet leaves, and a symbol for the cause of each row.
    fn marks(&mut self, diagram: &Diagram, layout: &Layout) {
        for message in &diagram.messages {
            let x = layout.lanes[diagram.rows[message.row].lane];
            self.dot((x, layout.departures[message.row]));
        }
        for (row, y) in diagram.rows.iter().zip(&layout.rows) {
            let x = layout.lanes[row.lane];
            let y = *y;
            match row.cause {
                Cause::Crash(_) => self.cross((x, y), 7, 4),
                Cause::Restart => self.put(&ring((x, y), RESTART)),
                Cause::Asked(_) => {
                    // A diamond.
                    let path = format!("M{x} {}l6 6l-6 6l-6 -6z", y - 6);
                    self.put(&format!("<path d='{path}' fill='#222'/>"));
                }
                Cause::Timeout => {
                    // A clock face with two hands.
                    let hands = format!("<path d='M{x} {}V{y}h3' fill='none' {TIMEOUT}/>", y - 4);
                    self.put(&(ring((x, y), TIMEOUT) + &hands));
                }
                Cause::World(_) => {}
                Cause::Receives(_) | Cause::Disk | Cause::Other(_) => self.dot((x, y)),
            }
        }
    }

    /// Draws logs and labels. A white outline keeps text readable over lines.
    fn labels(&mut self, layout: &Layout) {
        for (x, y, log) in &layout.logs {
            self.log(*x, *y, log);
        }
        for line in &layout.lines {
            let weight = if line.is_bold { "bold" } else { "normal" };
            let anchor = if line.is_centred { "middle" } else { "start" };
            let attributes = format!(
                "font-size='11' font-weight='{weight}' text-anchor='{anchor}' fill='{}' \
                 stroke='#ffffff' stroke-width='4' stroke-linejoin='round' paint-order='stroke'",
                line.colour
            );
            self.text((line.x, line.y), &attributes, &line.words);
        }
    }

    /// Draws the violation and the states of its nodes. Returns the y coordinate below it.
    fn ending(&mut self, diagram: &Diagram, layout: &Layout) -> i32 {
        let top = layout.bottom + 14;
        let Some(ending) = &diagram.ending else {
            return top;
        };

        let final_states = diagram.final_states();
        let lines = layout.ending.len() as i32;
        let height = layout.ending_height;
        let panel = "rx='6' fill='#fff4f2' stroke='#c00000' stroke-width='1.5'";
        self.rect([14, top, layout.width - 28, height], panel);
        self.cross((30, top + 18), 6, 3);
        let title = format!("{} is violated", ending.law);
        self.text((44, top + 23), &font(13, "bold", "#900000"), &title);
        for (index, words) in (0..).zip(&layout.ending) {
            let at = (44, top + 42 + index * 16);
            self.text(at, &font(12, "normal", "#222"), words);
        }

        for lane in &ending.lanes {
            let x = layout.lanes[*lane] - 20;
            let y = top + 40 + lines * 16;
            let words = format!(
                "{}: {}",
                diagram.lanes[*lane],
                role_text(&final_states[*lane])
            );
            self.text((x, y + 6), &font(11, "bold", "#900000"), &words);
            if let Some(log) = &final_states[*lane].log {
                self.log(x, y + 12, log);
            }
        }
        top + height
    }

    /// Draws the legend in columns, below the y coordinate `above`.
    fn legend(&mut self, diagram: &Diagram, layout: &Layout, above: i32) {
        let columns = ((layout.width - 28) / LEGEND_WIDTH).max(1);
        for (index, (sign, words)) in (0..).zip(&diagram.legend) {
            let x = 16 + index % columns * LEGEND_WIDTH;
            let y = above + 24 + index / columns * 22;
            match sign {
                Sign::Arrow(pen) => self.arrow((x, y), (x + 30, y), *pen),
                Sign::Lost => {
                    self.line((x, y), (x + 24, y), "stroke='#222' stroke-width='1.7'");
                    self.cross((x + 26, y), 4, 2);
                }
                Sign::Crash => self.cross((x + 15, y), 6, 4),
                Sign::Restart => self.put(&ring((x + 15, y), RESTART)),
                Sign::State(State { log: Some(log), .. }) => {
                    let width = 13 * log.rounds.len() as i32;
                    self.log(x + (30 - width) / 2, y - 7, log);
                }
                Sign::State(state) => self.band(x + 15, (y - 9, y + 9), state, false),
            }
            self.text((x + 38, y + 4), &font(11, "normal", "#333"), words);
        }
    }
}
