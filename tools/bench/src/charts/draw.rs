//! Horizontal bar charts as SVG, with linear axes that start at zero.

use std::io;

use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::page::Figure;

// Lengths are pixels.
const WIDTH: u32 = 800;
const MARGIN: i32 = 16;
const HEADER_HEIGHT: i32 = 64;
/// The height of a bar's row, of a panel's title, and of its axis.
const ROW_HEIGHT: i32 = 26;
/// An estimate, because the viewer chooses the font.
const CHAR_WIDTH: i32 = 7;
const FONT: &str = "Helvetica, Arial, sans-serif";
const INK: RGBColor = RGBColor(31, 35, 40);

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Drawn = Result<(), DrawingAreaErrorKind<io::Error>>;

/// Panels side by side. Their bars have the same labels, which are written once.
pub(super) struct Chart {
    pub(super) title: &'static str,
    pub(super) note: &'static str,
    pub(super) panels: Vec<Panel>,
}

/// Bars on one scale.
pub(super) struct Panel {
    pub(super) title: &'static str,
    pub(super) bars: Vec<Bar>,
}

/// A bar's colour, label and length.
pub(super) struct Bar(pub(super) Owner, pub(super) &'static str, pub(super) Figure);

#[derive(Clone, Copy)]
pub(super) enum Owner {
    Ours,
    Other,
}

impl Chart {
    pub(super) fn svg(&self) -> io::Result<String> {
        let height =
            HEADER_HEIGHT + ROW_HEIGHT * (self.panels[0].bars.len() as i32 + 2) + MARGIN / 2;
        let mut svg = String::new();
        let backend = SVGBackend::with_string(&mut svg, (WIDTH, height as u32));
        self.draw(&backend.into_drawing_area())
            .map_err(io::Error::other)?;
        Ok(svg)
    }

    fn draw(&self, area: &Area<'_>) -> Drawn {
        // An opaque background keeps the text legible on a dark page.
        area.fill(&WHITE)?;
        area.draw_text(self.title, &text(22, HPos::Left), (MARGIN, 24))?;
        let note = format!("{} Each panel has its own scale.", self.note);
        area.draw_text(&note, &text(16, HPos::Left), (MARGIN, 47))?;
        let labels = self.panels[0].bars.iter().map(|Bar(_, label, _)| label);
        let label_len = labels.clone().map(|it| it.len()).max().unwrap_or(0);
        let right = MARGIN + CHAR_WIDTH * label_len as i32;
        for (row, label) in (1..).zip(labels) {
            let middle = HEADER_HEIGHT + ROW_HEIGHT * row + ROW_HEIGHT / 2;
            area.draw_text(label, &text(16, HPos::Right), (right, middle))?;
        }
        let body = area.margin(HEADER_HEIGHT, MARGIN / 2, right, MARGIN);
        for (panel, area) in self
            .panels
            .iter()
            .zip(body.split_evenly((1, self.panels.len())))
        {
            panel.draw(&area.margin(0, 0, MARGIN, MARGIN / 2))?;
        }
        area.present()
    }
}

impl Panel {
    fn draw(&self, area: &Area<'_>) -> Drawn {
        area.draw_text(self.title, &text(17, HPos::Left), (0, ROW_HEIGHT / 2))?;
        let values = self.bars.iter().map(|Bar(_, _, figure)| figure.value);
        // The longest bar leaves room for its figure.
        let end = 1.25 * values.fold(0.0, f64::max);
        let mut plot = ChartBuilder::on(area)
            .margin_top(ROW_HEIGHT)
            .x_label_area_size(ROW_HEIGHT)
            .build_cartesian_2d(0.0..end, 0.0..self.bars.len() as f64)?;
        plot.configure_mesh()
            .disable_mesh()
            .x_labels(5)
            .x_label_formatter(&|value| value.to_string())
            .label_style(text(14, HPos::Center))
            .draw()?;
        for (row, Bar(owner, _, figure)) in self.bars.iter().rev().enumerate() {
            let colour = match owner {
                Owner::Ours => RGBColor(0, 114, 178),
                Owner::Other => RGBColor(160, 166, 173),
            };
            let middle = row as f64 + 0.5;
            let corners = [(0.0, middle + 0.35), (figure.value, middle - 0.35)];
            plot.draw_series([Rectangle::new(corners, colour.filled())])?;
            let beside = (figure.value + end / 60.0, middle);
            plot.draw_series([Text::new(figure.text.clone(), beside, text(16, HPos::Left))])?;
        }
        Ok(())
    }
}

fn text(size: u32, anchor: HPos) -> TextStyle<'static> {
    let style = (FONT, size).into_font().color(&INK);
    style.pos(Pos::new(anchor, VPos::Center))
}
