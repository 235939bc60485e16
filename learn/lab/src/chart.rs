//! Line charts as SVG. The legend is below the plot and the names of spans are above it, so that
//! neither covers data.

mod axis;

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use axis::Axis;

/// Where a picture goes.
pub(crate) fn picture(path: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(path);
    match path.extension() {
        Some(other) if !other.eq_ignore_ascii_case("svg") => {
            let right = path.with_extension("svg");
            Err(format!("pictures are SVG: say {}", right.display()))
        }
        _ => Ok(path),
    }
}

/// One line of a chart.
pub(crate) struct Line {
    pub(crate) name: String,
    pub(crate) points: Vec<(f64, f64)>,
}

impl Line {
    pub(crate) fn new(
        name: impl Into<String>,
        points: impl IntoIterator<Item = (f64, f64)>,
    ) -> Self {
        let (name, points) = (name.into(), Vec::from_iter(points));
        Self { name, points }
    }

    /// A line with one point for each input. The first error ends it.
    pub(crate) fn measured<const N: usize>(
        name: &str,
        inputs: [u64; N],
        point: impl Fn(u64) -> Result<(f64, f64)>,
    ) -> Result<Self> {
        let points: Result<Vec<_>> = inputs.into_iter().map(point).collect();
        Ok(Self::new(name, points?))
    }
}

/// Which axes are logarithmic. Such an axis leaves out points at zero.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Scale {
    Linear,
    LogY,
    LogLog,
}

/// What a chart shows.
pub(crate) struct Chart {
    title: String,
    /// The names of the axes: x, then y.
    labels: [&'static str; 2],
    scale: Scale,
    spans: Vec<Span>,
    lines: Vec<Line>,
}

/// A part of the x axis that is shaded, and its name.
type Span = (f64, f64, &'static str);

/// Colours that colour-blind readers tell apart.
const COLOURS: [RGBColor; 6] = [
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(0, 0, 0),
    RGBColor(230, 159, 0),
];

/// The size of the picture without its legend.
const SIZE: (u32, u32) = (960, 520);
/// The height of a row of the legend, which holds two names.
const ROW: u32 = 24;
/// The length for which each of several coinciding lines shows.
const DASH: u32 = 14;
const FONT: &str = "sans-serif";

type Area<'s> = DrawingArea<SVGBackend<'s>, Shift>;

impl Chart {
    /// A chart with linear axes and nothing shaded.
    pub(crate) fn new(
        title: impl Into<String>,
        labels: [&'static str; 2],
        lines: impl IntoIterator<Item = Line>,
    ) -> Self {
        Self {
            title: title.into(),
            labels,
            scale: Scale::Linear,
            spans: Vec::new(),
            lines: Vec::from_iter(lines),
        }
    }

    pub(crate) fn with_scale(self, scale: Scale) -> Self {
        Self { scale, ..self }
    }

    pub(crate) fn with_spans(mut self, spans: impl IntoIterator<Item = Span>) -> Self {
        self.spans.extend(spans);
        self
    }

    /// Draws it into the file that `--output` names.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub(crate) fn write(&self) -> Result<()> {
        let path = crate::report::picture();
        self.draw(path)
            .map_err(|error| anyhow!("{}: {error}", path.display()))
    }

    fn draw(&self, path: &Path) -> Result<()> {
        let height = SIZE.1 + ROW * self.lines.len().div_ceil(2) as u32 + ROW / 2;
        let root = SVGBackend::new(path, (SIZE.0, height)).into_drawing_area();
        root.fill(&WHITE)?;
        let (plot, legend) = root.split_vertically(SIZE.1);
        let title = style(20, HPos::Center);
        plot.draw_text(&self.title, &title, (SIZE.0 as i32 / 2, 24))?;
        self.plot(&plot)?;
        self.legend(&legend)?;
        Ok(root.present()?)
    }

    fn plot(&self, area: &Area<'_>) -> Result<()> {
        let (x, y) = self.axes();
        let mut chart = ChartBuilder::on(area)
            .margin(12)
            .margin_top(68)
            .margin_right(36)
            .x_label_area_size(52)
            .y_label_area_size(84)
            .build_cartesian_2d(x, y.clone())?;
        chart
            .configure_mesh()
            .x_desc(self.labels[0])
            .y_desc(self.labels[1])
            .light_line_style(TRANSPARENT)
            .bold_line_style(RGBColor(225, 225, 225))
            .label_style((FONT, 15))
            .axis_desc_style((FONT, 17))
            .draw()?;
        for (&(from, to, name), shade) in self.spans.iter().zip([0.07, 0.03].iter().cycle()) {
            let corners = [(from, y.range().start), (to, y.range().end)];
            chart.draw_series([Rectangle::new(corners, BLACK.mix(*shade).filled())])?;
            let (middle, top) = chart.backend_coord(&(from.midpoint(to), y.range().end));
            area.draw_text(name, &style(15, HPos::Center), (middle, top - 14))?;
        }
        for (index, (line, colour)) in self.lines.iter().zip(COLOURS.iter().cycle()).enumerate() {
            let points = self.points(line);
            // Lines that coincide take turns in dashes: thin stripes would blend into a new colour.
            let later = self.lines[index + 1..].iter();
            let hidden = later.filter(|other| coincide(line, other, &y)).count() as u32;
            let earlier = self.lines[..index].iter();
            let covered = earlier.filter(|other| coincide(other, line, &y)).count() as u32;
            let stroke = colour.stroke_width(3);
            if covered == 0 {
                chart.draw_series(LineSeries::new(points.clone(), stroke))?;
            } else {
                let (dash, gap) = (DASH * (hidden + 1), DASH * covered);
                chart.draw_series(DashedLineSeries::new(points.clone(), dash, gap, stroke))?;
            }
            if points.len() < 25 {
                let dot = |point| Circle::new(point, 4 + 3 * hidden, colour.filled());
                chart.draw_series(points.into_iter().map(dot))?;
            }
        }
        Ok(())
    }

    fn legend(&self, area: &Area<'_>) -> Result<()> {
        for ((index, line), colour) in (0..).zip(&self.lines).zip(COLOURS.iter().cycle()) {
            let (x, y) = (96 + index % 2 * 420, 12 + index / 2 * ROW as i32);
            area.draw(&Rectangle::new(
                [(x, y - 2), (x + 22, y + 2)],
                colour.filled(),
            ))?;
            area.draw_text(&line.name, &style(16, HPos::Left), (x + 30, y))?;
        }
        Ok(())
    }

    /// The points of a line that the axes can show, from left to right.
    fn points(&self, line: &Line) -> Vec<(f64, f64)> {
        let fits = |value: f64, is_log: bool| value.is_finite() && (!is_log || value > 0.0);
        let (log_x, log_y) = (self.scale == Scale::LogLog, self.scale != Scale::Linear);
        let points = line.points.iter().copied();
        let mut points: Vec<_> = points
            .filter(|(x, y)| fits(*x, log_x) && fits(*y, log_y))
            .collect();
        points.sort_by(|one, other| one.0.total_cmp(&other.0));
        points
    }

    fn axes(&self) -> (Axis, Axis) {
        let points = self.lines.iter().flat_map(|line| self.points(line));
        let (mut x, mut y): (Vec<_>, Vec<_>) = points.unzip();
        x.extend(self.spans.iter().flat_map(|span| [span.0, span.1]));
        match self.scale {
            Scale::LogLog => (Axis::logarithmic(&x), Axis::logarithmic(&y)),
            Scale::LogY => (Axis::linear(&x), Axis::logarithmic(&y)),
            Scale::Linear => {
                y.push(0.0);
                (Axis::linear(&x), Axis::linear(&y))
            }
        }
    }
}

fn style(size: u32, anchor: HPos) -> TextStyle<'static> {
    TextStyle::from((FONT, size)).pos(Pos::new(anchor, VPos::Center))
}

/// Whether most points of a line are within a stroke's width of the other line's.
fn coincide(line: &Line, other: &Line, y: &Axis) -> bool {
    let pairs = line.points.iter().zip(&other.points);
    let near = pairs.filter(|(a, b)| a.0 == b.0 && (y.share(a.1) - y.share(b.1)).abs() < 0.007);
    2 * near.count() > line.points.len()
}
