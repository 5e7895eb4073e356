//! Charts as SVG. Their colours are those of `chart.css`, which follow the reader's light or dark scheme.

use std::collections::BTreeMap;

use super::statistics::{Spread, median_of, number};
use crate::cli::bench::recorder::Summary;

/// The numbers of clients that are measured for [`Chart::curve`].
pub const CURVE_CLIENTS: [u32; 5] = [1, 4, 16, 64, 256];

/// The style of all charts.
pub(in crate::cli::bench) const STYLE: &str = include_str!("chart.css");

/// The CSS classes of the sides.
pub(in crate::cli::bench) const SIDES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// The size and margins, in the units of the drawing, which is scaled to its column.
const WIDTH: f64 = 400.0;
const HEIGHT: f64 = 280.0;
const LEFT: f64 = 44.0;
const RIGHT: f64 = 14.0;
const TOP: f64 = 24.0;
const BOTTOM: f64 = HEIGHT - 56.0;

/// Lines between two axes, which fit themselves to the points.
#[derive(Clone, Debug, Default)]
pub struct Chart {
    /// Its heading, which screen readers also speak.
    pub title: String,
    /// The labels of the axes: horizontal, and vertical.
    pub axes: [String; 2],
    /// Whether the vertical axis is logarithmic.
    pub is_logarithmic: bool,
    /// Whether it takes two columns.
    pub is_wide: bool,
    /// The lines.
    pub lines: Vec<Line>,
    /// Places on the horizontal axis that are marked, each with a label.
    pub moments: Vec<(f64, String)>,
}

/// A line of one side.
#[derive(Clone, Debug)]
pub struct Line {
    /// The side's number, which chooses its colour, and its name.
    pub side: (usize, String),
    /// How it is drawn.
    pub mark: Mark,
    /// The points. One whose height is not a number leaves a gap.
    pub points: Vec<(f64, f64)>,
}

/// The look of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A plain line.
    Thick,
    /// A line of less importance.
    Thin,
    /// A line with a dot at each point, and these labels at the first of them.
    Dots(Vec<String>),
}

/// The marked values of an axis, of which the first and the last are its ends.
struct Axis {
    marks: Vec<f64>,
    is_logarithmic: bool,
}

impl Chart {
    /// A chart with linear axes.
    pub fn new(title: &str, axes: [&str; 2], lines: Vec<Line>) -> Self {
        Self { title: title.to_owned(), axes: axes.map(str::to_owned), lines, ..Self::default() }
    }

    /// Latency against throughput. Each side has its runs by their numbers of clients, of which the medians are drawn.
    pub fn curve(unit: &str, sides: Vec<(String, Vec<(u32, Summary)>)>) -> Self {
        // The lines of many sides lie close together, and their labels would cover each other.
        let (labelled, mut lines) = (if sides.len() > 3 { 1 } else { 3 }, Vec::new());
        for (side, (name, runs)) in sides.into_iter().enumerate() {
            let mut steps = BTreeMap::<u32, Vec<Summary>>::new();
            runs.into_iter().for_each(|(clients, run)| steps.entry(clients).or_default().push(run));
            let labels = steps.keys().filter(|_| side < labelled).map(u32::to_string).collect();
            let line = |mark, latency: fn(&Summary) -> f64| {
                let points = steps.values().filter_map(|runs| {
                    median_of(runs.iter().map(|it| it.ops_per_second))
                        .zip(median_of(runs.iter().map(latency)))
                });
                Line { side: (side, name.clone()), mark, points: points.collect() }
            };
            lines.extend([
                line(Mark::Thin, |it| it.p99_ms),
                line(Mark::Dots(labels), |it| it.p50_ms),
            ]);
        }
        let axes =
            [&format!("{unit}s per second, by number of clients"), "ms: p50 thick, p99 thin"];
        Self { is_logarithmic: true, ..Self::new("Latency against throughput", axes, lines) }
    }

    /// The drawing as a file of its own; `None` if there is no point.
    pub fn file(&self) -> Option<String> {
        let start = "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"640\"";
        Some(self.svg()?.replacen("<svg", start, 1).replacen(
            '\n',
            &format!("\n<style>\n{STYLE}</style>\n"),
            1,
        ))
    }

    /// The drawing for a page that has [`STYLE`]; `None` if there is no point.
    pub(in crate::cli::bench) fn svg(&self) -> Option<String> {
        let points = || self.lines.iter().flat_map(|line| &line.points);
        let across = Axis::linear(Spread::of(points().map(|it| it.0))?);
        let heights = Spread::of(points().map(|it| it.1).filter(|it| !it.is_nan()))?;
        let up =
            if self.is_logarithmic { Axis::logarithmic(heights) } else { Axis::linear(heights) };
        let right = if self.is_wide { 2.0 * WIDTH } else { WIDTH } - RIGHT;
        // The labels of moments take turns in two rows above the chart.
        let top = if self.moments.is_empty() { TOP } else { TOP + 26.0 };
        let x_of = |value| LEFT + across.part(value) * (right - LEFT);
        let y_of = |value| BOTTOM - up.part(value) * (BOTTOM - top);
        let mut svg = text(right, BOTTOM + 32.0, "end", &self.axes[0])
            + &text(0.0, 12.0, "start", &self.axes[1]);
        for (value, y) in up.marks.iter().map(|it| (*it, y_of(*it))) {
            svg += &(path("grid", &format!("M{LEFT} {y:.1}H{right}"))
                + &text(LEFT - 6.0, y + 4.0, "end", &short(value)));
        }
        for (value, x) in across.marks.iter().map(|it| (*it, x_of(*it))) {
            svg += &(path("grid", &format!("M{x:.1} {top}V{BOTTOM}"))
                + &text(x, BOTTOM + 16.0, "middle", &short(value)));
        }
        for ((value, label), y) in
            self.moments.iter().zip([top - 19.0, top - 6.0].into_iter().cycle())
        {
            let x = x_of(*value);
            svg += &(path("moment", &format!("M{x:.1} {}V{BOTTOM}", y + 3.0))
                + &text(x, y, "middle", label));
        }
        for Line { side: (side, _), mark, points } in &self.lines {
            let (class, mut outline) = (SIDES[*side], String::new());
            for part in points.split(|it| it.1.is_nan()).filter(|it| !it.is_empty()) {
                let corners = Vec::from_iter(
                    part.iter().map(|(x, y)| format!("{:.1} {:.1}", x_of(*x), y_of(*y))),
                );
                outline += &format!("M{}h0", corners.join("L"));
            }
            svg += &path(
                &format!("line {class}{}", if *mark == Mark::Thin { " thin" } else { "" }),
                &outline,
            );
            let Mark::Dots(labels) = mark else { continue };
            for (index, (x, y)) in points.iter().map(|(x, y)| (x_of(*x), y_of(*y))).enumerate() {
                svg += &format!(
                    "<circle class=\"solid {class}\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\"/>\n"
                );
                // The second side's line is often just below the first.
                let y = if *side == 1 { y + 15.0 } else { y - 7.0 };
                svg.extend(labels.get(index).map(|label| text(x, y, "middle", label)));
            }
        }
        let sides = self
            .lines
            .iter()
            .filter(|it| !it.points.is_empty())
            .map(|it| (it.side.0, it.side.1.as_str()));
        Some(drawing(&self.title, [right + RIGHT, HEIGHT], &svg, sides.collect()))
    }
}

impl Axis {
    /// From 0 or less, in at most eight round steps.
    fn linear(Spread { least, most, .. }: Spread) -> Self {
        let (least, most) = (least.min(0.0), most.max(1e-3));
        let step = round_values().find(|step| (most - least) / step <= 8.0).unwrap_or(most);
        let steps = (least / step).floor() as i32..=(most / step).ceil() as i32;
        Self { marks: steps.map(|it| f64::from(it) * step).collect(), is_logarithmic: false }
    }

    fn logarithmic(Spread { least, most, .. }: Spread) -> Self {
        // More than three powers of ten leave no space for the values between them.
        let values = || round_values().step_by(if most > 1000.0 * least { 3 } else { 1 });
        let first = values().take_while(|it| *it <= least).count().saturating_sub(1);
        let last = values().take_while(|it| *it < most).count().max(first + 1);
        Self { marks: values().take(last + 1).skip(first).collect(), is_logarithmic: true }
    }

    /// The position of a value, from 0 to 1.
    fn part(&self, value: f64) -> f64 {
        let scale = |value: f64| if self.is_logarithmic { value.log10() } else { value };
        let (least, most) = (scale(self.marks[0]), scale(self.marks[self.marks.len() - 1]));
        ((scale(value) - least) / (most - least)).clamp(0.0, 1.0)
    }
}

/// 0.001, 0.002, 0.005, 0.01 and so on.
fn round_values() -> impl Iterator<Item = f64> {
    (-3..15).flat_map(|power| [1.0, 2.0, 5.0].map(|step| step * 10f64.powi(power)))
}

/// A bar chart with a group for each name, which has a bar for each side; `None` if there is no figure.
pub(in crate::cli::bench) fn bars(
    title: &str,
    sides: &[String],
    groups: &[(&str, Vec<Option<f64>>)],
) -> Option<String> {
    let most = Spread::of(groups.iter().flat_map(|(_, values)| values).flatten().copied())?.most;
    let (mut svg, mut y) = (String::new(), 0.0);
    for (name, values) in groups {
        svg += &text(0.0, y + 14.0, "start", name);
        y += 19.0;
        for (value, class) in
            values.iter().zip(SIDES).filter_map(|(value, class)| Some(((*value)?, class)))
        {
            // The rest of the width is for the number.
            let width = (value / most * (WIDTH - 56.0)).max(1.0);
            svg += &path(&format!("solid {class}"), &format!("M0 {y}h{width:.1}v12H0z"));
            svg += &text(width + 5.0, y + 10.0, "start", &number(value));
            y += 13.0;
        }
    }
    Some(drawing(
        title,
        [WIDTH, y + 26.0],
        &svg,
        sides.iter().map(String::as_str).enumerate().collect(),
    ))
}

/// A whole drawing, with the legend at its bottom.
fn drawing(
    title: &str,
    [width, height]: [f64; 2],
    content: &str,
    sides: BTreeMap<usize, &str>,
) -> String {
    let name = |(side, name): (usize, &str)| {
        format!("<tspan class=\"name {}\">■ {}\u{2003}</tspan>", SIDES[side], escape(name))
    };
    let (title, legend) = (escape(title), String::from_iter(sides.into_iter().map(name)));
    format!(
        "<svg viewBox=\"0 0 {width} {height}\" role=\"img\" aria-label=\"{title}\">\n{content}<text y=\"{}\">{legend}</text>\n</svg>\n",
        height - 6.0
    )
}

fn path(class: &str, outline: &str) -> String {
    format!("<path class=\"{class}\" d=\"{outline}\"/>\n")
}

fn text(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{}</text>\n", escape(text))
}

/// The label of a value, such as `0.5`, `20`, `4k` or `2M`.
fn short(value: f64) -> String {
    let (value, unit) = match value {
        1e6.. => (value / 1e6, "M"),
        1e3.. => (value / 1e3, "k"),
        _ => (value, ""),
    };
    format!("{}{unit}", (value * 1000.0).round() / 1000.0)
}

/// Escapes text for HTML and SVG, in elements and in attributes between double quotes.
pub(in crate::cli::bench) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_marks_round_values_and_covers_what_is_drawn() {
        let marks = |axis: fn(Spread) -> Axis, least, most| {
            let axis = axis(Spread { median: least, least, most });
            assert!(axis.part(least).is_finite());
            Vec::from_iter(axis.marks.into_iter().map(short)).join(" ")
        };
        assert_eq!(marks(Axis::linear, 900.0, 4321.0), "0 1k 2k 3k 4k 5k");
        assert_eq!(marks(Axis::linear, -1.0, 4.0), "-1 0 1 2 3 4");
        assert_eq!(marks(Axis::linear, 0.0, 0.0), "0 0.001");
        assert_eq!(marks(Axis::logarithmic, 0.7, 18.0), "0.5 1 2 5 10 20");
        assert_eq!(marks(Axis::logarithmic, 0.15, 9000.0), "0.1 1 10 100 1k 10k");
        assert_eq!(marks(Axis::logarithmic, 0.0, 0.0), "0.001 0.002");
        assert_eq!(Axis { marks: vec![1.0, 100.0], is_logarithmic: true }.part(10.0), 0.5);
    }

    #[test]
    fn the_rounds_of_each_number_of_clients_become_one_point() {
        let run = |(clients, ops_per_second)| {
            (clients, Summary { ops_per_second, p50_ms: 1.0, ..Summary::default() })
        };
        let runs = [(4, 70.0), (1, 10.0), (4, 40.0), (1, 30.0), (4, 50.0)].map(run);
        let chart = Chart::curve("write", vec![("one".into(), runs.into())]);
        assert_eq!(chart.lines[1].points, [(20.0, 1.0), (50.0, 1.0)]);
    }

    #[test]
    fn a_missing_point_leaves_a_gap() {
        let points = vec![(0.0, 0.0), (1.0, f64::NAN), (2.0, 2.0)];
        let chart = Chart::new(
            "",
            ["", ""],
            vec![Line { side: (0, "one".into()), mark: Mark::Thick, points }],
        );
        assert!(chart.svg().unwrap().contains("d=\"M44.0 224.0h0M386.0 24.0h0\""));
    }
}
