//! The report of a comparison, as text and as a page. The page is one file without a script, whose `Content-Security-Policy`
//! forbids every request.

use conclave_client_lib::text::printable;
use serde::Serialize;

use super::rows::{Row, header};
use crate::cli::bench::runner::chart::{self, Chart, escape};
use crate::cli::output::Table;

/// The findings of a comparison, in the order of the page.
#[derive(Default, Serialize)]
pub(super) struct Report {
    pub(super) title: String,
    /// The paragraphs that follow from the figures.
    pub(super) answer: Vec<String>,
    #[serde(skip)]
    pub(super) plots: Vec<Plot>,
    /// The rows of the table.
    pub(super) summary: Vec<Row>,
    /// The conditions of the measurement, which a reader needs to compare its figures with others.
    pub(super) conditions: Vec<String>,
    /// The runs that gave no figures, each with its reason.
    pub(super) missing: Vec<String>,
}

/// A drawing or a small table. Its caption has no figures, so that it cannot contradict the large table.
pub(super) struct Plot {
    pub(super) title: String,
    /// HTML; `None` if there is nothing to show.
    pub(super) content: Option<String>,
    pub(super) caption: &'static str,
    pub(super) is_wide: bool,
}

impl Plot {
    pub(super) fn of(chart: &Chart, caption: &'static str) -> Self {
        Self { title: chart.title.clone(), content: chart.svg(), caption, is_wide: chart.is_wide }
    }
}

impl Report {
    pub(super) fn text(&self, sides: &[String]) -> String {
        let header = header(sides);
        let mut table = Table::new(&Vec::from_iter(header.iter().map(String::as_str)));
        self.summary.iter().for_each(|row| table.row(row.cells()));
        let lines = |texts: &[String], between| {
            let texts = texts.iter().map(|it| {
                String::from_iter(it.lines().map(|it| {
                    printable(it)
                        + "
"
                }))
            });
            Vec::from_iter(texts).join(between)
        };
        format!(
            "{}\n{}\n{}",
            lines(&self.answer, "\n"),
            table.render(),
            lines(&self.conditions, "")
        )
    }

    pub(super) fn html(&self, sides: &[String]) -> String {
        let plots = self.plots.iter().filter_map(|Plot { title, content, caption, is_wide }| {
            let (title, content, caption) =
                (elements("h2", [title]), content.as_ref()?, elements("figcaption", [caption]));
            Some(format!(
                "<figure{}>\n{title}{content}{caption}</figure>\n",
                if *is_wide { " class=\"wide\"" } else { "" }
            ))
        });
        format!(
            "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <meta name=\"color-scheme\" content=\"light dark\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
             <title>{title}</title>\n<style>\n{}{}</style>\n<main>\n<h1>{title}</h1>\n\
             <div class=\"answer\">\n{}</div>\n<div class=\"plots\">\n{}</div>\n\
             <h2>All figures</h2>\n{}<h2>How it was measured</h2>\n<ul>\n{}</ul>\n</main>\n</html>\n",
            chart::STYLE,
            include_str!("page.css"),
            elements("p", &self.answer),
            String::from_iter(plots),
            table(&header(sides), self.summary.iter().map(Row::cells)),
            elements("li", &self.conditions),
            title = escape(&self.title),
        )
    }
}

/// A table in HTML.
pub(super) fn table(header: &[String], rows: impl Iterator<Item = Vec<String>>) -> String {
    let rows = String::from_iter(rows.map(|cells| format!("<tr>{}", elements("td", cells))));
    format!("<table>\n<tr>{}{rows}</table>\n", elements("th", header))
}

fn elements(tag: &str, texts: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    String::from_iter(
        texts.into_iter().map(|it| format!("<{tag}>{}</{tag}>\n", escape(it.as_ref()))),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::bench::runner::chart::{Line, Mark};

    #[test]
    fn what_users_type_stays_text_and_the_page_refers_to_nothing_outside_itself() {
        let typed = || "\"><script>&amp;".to_owned();
        let line =
            Line { side: (0, typed()), mark: Mark::Dots(vec![typed()]), points: vec![(1.0, 1.0)] };
        let chart = Chart {
            moments: vec![(1.0, typed())],
            ..Chart::new(&typed(), [&typed(); 2].map(|it| &it[..]), vec![line])
        };
        let report = Report {
            title: typed(),
            answer: vec![typed()],
            plots: vec![Plot::of(&chart, "")],
            summary: vec![Row::plain(typed(), vec![Some(1.0); 2])],
            conditions: vec![typed()],
            ..Report::default()
        };
        let page = report.html(&[typed(), typed()]);
        assert_eq!(page.matches("&quot;&gt;&lt;script&gt;&amp;amp;").count(), 16);
        for reference in ["://", "src=", "href", "url(", "@import", "<link", "<script", "<iframe"] {
            assert!(!page.contains(reference), "{reference}");
        }
    }
}
