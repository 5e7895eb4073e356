//! A chart as inline SVG: two axes, with lines, areas and dots in their units. The colours are those of the page, so
//! that they follow its light or dark scheme; a chart in a file of its own has those of `file.css`.

use std::fmt::Write as _;

/// The size and margins, in the units of the drawing. It is scaled to the width of its column; on a telephone that is a
/// little less than `WIDTH`.
const WIDTH: f64 = 400.0;
const HEIGHT: f64 = 260.0;
const LEFT: f64 = 48.0;
const RIGHT: f64 = 14.0;
const TOP: f64 = 14.0;
const BOTTOM: f64 = 42.0;
/// The height that a legend adds.
const LEGEND: f64 = 18.0;

/// The possible steps between marked values, as multiples of a power of ten.
const STEPS: [f64; 4] = [1.0, 2.0, 5.0, 10.0];

/// The range, the scale and the marks of one axis.
#[derive(Clone, Debug)]
pub struct Axis {
    label: String,
    logarithmic: bool,
    least: f64,
    most: f64,
    /// The marked values with their labels.
    marks: Vec<(f64, String)>,
}

impl Axis {
    /// A linear axis from `least` to `most` or a little more, with marks at even steps.
    pub fn linear(label: &str, least: f64, most: f64) -> Self {
        let span = (most - least).max(f64::MIN_POSITIVE);
        let power = 10f64.powf((span / 5.0).log10().floor());
        let step = STEPS.into_iter().map(|step| step * power).find(|step| span / step <= 5.0);
        let step = step.unwrap_or(10.0 * power);
        let steps = (span / step).ceil() as u32;
        let marks = (0..=steps).map(|n| least + f64::from(n) * step);
        let most = least + f64::from(steps) * step;
        let marks = marks.map(|value| (value, short(value))).collect();
        Self { label: label.to_owned(), logarithmic: false, least, most, marks }
    }

    /// A logarithmic axis from the marked value at or below `least` to the one at or above `most`; both are positive.
    pub(crate) fn logarithmic(label: &str, least: f64, most: f64) -> Self {
        let least = least.max(1e-6);
        let most = most.max(least * 2.0);
        let power = least.log10().floor() as i32;
        let marks =
            (power..).flat_map(|power| [1.0, 2.0, 5.0].map(|step| step * 10f64.powi(power)));
        let below = marks.clone().take_while(|mark| *mark <= least * 1.001).last().unwrap_or(least);
        let mut marks: Vec<f64> = marks.skip_while(|mark| *mark < below).take(64).collect();
        let end = marks.iter().position(|mark| *mark >= most * 0.999).unwrap_or(marks.len() - 1);
        marks.truncate(end + 1);
        let above = marks[end];
        // More than three powers of ten leave no room for the values between them.
        let crowded = marks.len() > 10;
        marks.retain(|mark| !crowded || (mark.log10() - mark.log10().round()).abs() < 1e-9);
        let marks = marks.into_iter().map(|value| (value, short(value))).collect();
        Self { label: label.to_owned(), logarithmic: true, least: below, most: above, marks }
    }

    /// A linear axis with these marks, from the least to the greatest of them.
    pub(in crate::cli::bench) fn marked(label: &str, marks: &[(f64, &str)]) -> Self {
        let marks: Vec<_> =
            marks.iter().map(|(value, text)| (*value, (*text).to_owned())).collect();
        let values = marks.iter().map(|(value, _)| *value);
        let least = values.clone().fold(f64::INFINITY, f64::min);
        let most = values.fold(f64::NEG_INFINITY, f64::max);
        Self { label: label.to_owned(), logarithmic: false, least, most, marks }
    }

    /// The position of a value on the axis, from 0 to 1.
    fn part(&self, value: f64) -> f64 {
        let scale = |value: f64| if self.logarithmic { value.max(1e-9).log10() } else { value };
        let (least, most) = (scale(self.least), scale(self.most));
        ((scale(value) - least) / (most - least)).clamp(0.0, 1.0)
    }
}

/// A chart that is being drawn.
#[derive(Clone, Debug)]
pub struct Chart {
    x: Axis,
    y: Axis,
    svg: String,
    /// The names in the legend, as parts of one text.
    legend: String,
}

impl Chart {
    /// Draws the axes and their grid.
    pub fn new(x: Axis, y: Axis) -> Self {
        let mut chart = Self { x, y, svg: String::new(), legend: String::new() };
        let (left, right, top, bottom) = (LEFT, WIDTH - RIGHT, TOP, HEIGHT - BOTTOM);
        for (value, text) in chart.y.marks.clone() {
            let y = chart.y_of(value);
            chart.add(&format!("<path class=\"grid\" d=\"M{left:.1} {y:.1}H{right:.1}\"/>"));
            chart.write(left - 6.0, y + 4.0, "end", &text);
        }
        for (value, text) in chart.x.marks.clone() {
            let x = chart.x_of(value);
            chart.add(&format!("<path class=\"grid\" d=\"M{x:.1} {top:.1}V{bottom:.1}\"/>"));
            chart.write(x, bottom + 16.0, "middle", &text);
        }
        let (x, y) = (chart.x.label.clone(), chart.y.label.clone());
        chart.write(right, HEIGHT - 6.0, "end", &x);
        // The label of the y axis stands at its top and is not turned, so that it is easy to read.
        chart.write(left + 4.0, top + 11.0, "start", &y);
        chart
    }

    fn x_of(&self, value: f64) -> f64 {
        LEFT + self.x.part(value) * (WIDTH - LEFT - RIGHT)
    }

    fn y_of(&self, value: f64) -> f64 {
        HEIGHT - BOTTOM - self.y.part(value) * (HEIGHT - TOP - BOTTOM)
    }

    fn add(&mut self, element: &str) {
        self.svg.push_str(element);
        self.svg.push('\n');
    }

    fn write(&mut self, x: f64, y: f64, anchor: &str, text: &str) {
        let text = escape(text);
        self.add(&format!(
            "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>"
        ));
    }

    fn path(&self, points: impl Iterator<Item = (f64, f64)>) -> String {
        let mut path = String::new();
        for (x, y) in points {
            let letter = if path.is_empty() { 'M' } else { 'L' };
            // Writing to a String cannot fail.
            let _ = write!(path, "{letter}{:.1} {:.1}", self.x_of(x), self.y_of(y));
        }
        path
    }

    /// A line through these points.
    pub(in crate::cli::bench) fn line(&mut self, class: &str, points: &[(f64, f64)]) {
        let path = self.path(points.iter().copied());
        self.add(&format!("<path class=\"line {class}\" d=\"{path}\"/>"));
    }

    /// The area between two lines.
    pub(in crate::cli::bench) fn band(
        &mut self,
        class: &str,
        lower: &[(f64, f64)],
        upper: &[(f64, f64)],
    ) {
        let path = self.path(lower.iter().chain(upper.iter().rev()).copied());
        self.add(&format!("<path class=\"band {class}\" d=\"{path}Z\"/>"));
    }

    /// A dot with a label. The label is above the dot, or below it for the second side, whose line is often close.
    pub(in crate::cli::bench) fn dot(&mut self, class: &str, (x, y): (f64, f64), text: &str) {
        let (x, y) = self.circle(class, (x, y));
        let below = class == SIDES[1];
        self.write(x, if below { y + 15.0 } else { y - 7.0 }, "middle", text);
    }

    /// Draws a dot, and returns its place in the drawing.
    fn circle(&mut self, class: &str, (x, y): (f64, f64)) -> (f64, f64) {
        let (x, y) = (self.x_of(x), self.y_of(y));
        self.add(&format!("<circle class=\"dot {class}\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\"/>"));
        (x, y)
    }

    /// A line with a dot at each point.
    pub fn series(&mut self, class: &str, points: &[(f64, f64)]) {
        self.line(class, points);
        for point in points {
            self.circle(class, *point);
        }
    }

    /// Adds a name to the legend, which a chart in a file of its own has below it.
    pub fn name(&mut self, class: &str, name: &str) {
        let _ =
            write!(self.legend, "<tspan class=\"name {class}\" dx=\"12\">{}</tspan>", escape(name));
    }

    /// A label above a point and to its right, where a falling line leaves space.
    pub fn label(&mut self, (x, y): (f64, f64), text: &str) {
        self.write(self.x_of(x) + 2.0, self.y_of(y) - 7.0, "start", text);
    }

    /// A vertical line from the top to the bottom of the chart, with a label at its top.
    pub(in crate::cli::bench) fn moment(&mut self, x: f64, text: &str) {
        let (at, top, bottom) = (self.x_of(x), TOP, HEIGHT - BOTTOM);
        self.add(&format!("<path class=\"moment\" d=\"M{at:.1} {top:.1}V{bottom:.1}\"/>"));
        self.write(at + 5.0, top + 11.0, "start", text);
    }

    /// Returns the whole drawing; `about` describes it to readers who cannot see it.
    pub(in crate::cli::bench) fn finish(self, about: &str) -> String {
        svg(HEIGHT, about, &self.svg)
    }

    /// As [`Self::finish`], for a file of its own.
    pub fn file(mut self, about: &str) -> String {
        let height = if self.legend.is_empty() { HEIGHT } else { HEIGHT + LEGEND };
        self.add(&format!(
            "<text x=\"{}\" y=\"{}\">{}</text>",
            LEFT - 12.0,
            height - 6.0,
            self.legend
        ));
        let style = include_str!("file.css");
        let paper = "<rect class=\"paper\" width=\"100%\" height=\"100%\"/>";
        let inline =
            svg(height, about, &format!("<style>\n{style}</style>\n{paper}\n{}", self.svg));
        inline.replacen("<svg", "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"640\"", 1)
    }
}

/// A bar chart with a group for each name, which has a bar for each side.
pub(in crate::cli::bench) fn bars(about: &str, groups: &[(String, Vec<f64>)]) -> String {
    const BAR: f64 = 12.0;
    /// The room for the number behind the longest bar.
    const NUMBER: f64 = 56.0;
    let values = groups.iter().flat_map(|(_, values)| values);
    let most = values.copied().fold(f64::MIN_POSITIVE, f64::max);
    let sides = groups.first().map_or(0, |(_, values)| values.len());
    let group = 20.0 + sides as f64 * (BAR + 1.0);
    let mut svg_text = String::new();
    for (index, (name, values)) in groups.iter().enumerate() {
        let top = index as f64 * group;
        let name = escape(name);
        let _ = writeln!(svg_text, "<text x=\"0\" y=\"{:.1}\">{name}</text>", top + 12.0);
        for (side, value) in values.iter().enumerate() {
            let y = top + 17.0 + side as f64 * (BAR + 1.0);
            let width = (value / most * (WIDTH - NUMBER)).max(1.0);
            let class = SIDES[side];
            let _ = writeln!(
                svg_text,
                "<rect class=\"bar {class}\" x=\"0\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{BAR}\"/>\
                 <text x=\"{:.1}\" y=\"{:.1}\">{}</text>",
                width + 5.0,
                y + BAR - 1.5,
                escape(&super::statistics::number(*value))
            );
        }
    }
    svg(groups.len() as f64 * group, about, &svg_text)
}

/// The CSS classes of the sides.
pub const SIDES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

fn svg(height: f64, about: &str, content: &str) -> String {
    let about = escape(about);
    format!(
        "<svg viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"{about}\">\n{content}</svg>\n"
    )
}

/// The label of a value, such as `0.5`, `20`, `4k` or `2M`.
fn short(value: f64) -> String {
    let text = |value: f64| {
        let text = format!("{value:.3}");
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    };
    match value.abs() {
        1e6.. => format!("{}M", text(value / 1e6)),
        1e3.. => format!("{}k", text(value / 1e3)),
        _ => text(value),
    }
}

/// Escapes text for HTML and SVG, in elements and in quoted attributes.
pub(in crate::cli::bench) fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            _ => out.push(character),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marks(axis: &Axis) -> Vec<&str> {
        axis.marks.iter().map(|(_, text)| text.as_str()).collect()
    }

    #[test]
    fn an_axis_marks_round_values_and_covers_what_is_drawn() {
        assert_eq!(marks(&Axis::linear("", 0.0, 4321.0)), ["0", "1k", "2k", "3k", "4k", "5k"]);
        assert_eq!(marks(&Axis::linear("", -1.0, 4.0)), ["-1", "0", "1", "2", "3", "4"]);
        assert_eq!(marks(&Axis::logarithmic("", 0.7, 18.0)), ["0.5", "1", "2", "5", "10", "20"]);
        assert_eq!(
            marks(&Axis::logarithmic("", 0.1, 9000.0)),
            ["0.1", "1", "10", "100", "1k", "10k"]
        );
        for axis in [Axis::linear("", 0.0, 0.0), Axis::logarithmic("", 0.0, 0.0)] {
            assert!(axis.part(0.0).is_finite() && axis.marks.len() >= 2, "{axis:?}");
        }
    }

    #[test]
    fn a_logarithmic_axis_places_values_by_their_logarithm() {
        let axis = Axis::logarithmic("", 1.0, 100.0);
        for (value, part) in [(1.0, 0.0), (10.0, 0.5), (100.0, 1.0), (1000.0, 1.0)] {
            assert!((axis.part(value) - part).abs() < 1e-9, "{value}");
        }
    }
}
