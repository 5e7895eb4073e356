//! The page of a comparison: one file that needs no network and follows the reader's light or dark
//! colour scheme.
//!
//! The page has no script, and its `Content-Security-Policy` forbids every request. All text goes
//! through [`escape`].

mod plots;

pub(super) use plots::latency_file;

use conclave_client_lib::text::thousands;
use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::result::Comparison;
use super::summary::{cells, header, rows};
use crate::cli::bench::runner::chart::{self, escape};

const STYLE: &str = include_str!("style.css");

/// The whole document.
pub(super) fn html(comparison: &Comparison) -> String {
    let labels: Vec<String> = comparison.sides.iter().map(|side| escape(&side.label)).collect();
    let colour = |(label, class)| format!("<span class=\"{class}\">{label}</span>");
    let coloured: Vec<String> = labels.iter().zip(chart::SIDES).map(colour).collect();
    let (title, heading, key) = (listed(&labels), listed(&coloured), coloured.join(" "));
    let mut page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <title>{title} under the same load</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n<main>\n\
         <h1>{heading} under the same load</h1>\n"
    );
    paragraph(&mut page, "", &result(comparison));
    page.push_str(&table(comparison));
    paragraph(
        &mut page,
        "soft",
        "Medians of all rounds. A ratio is computed for each round and shown as median, minimum and maximum.",
    );
    page.push_str("<div class=\"plots\">\n");
    for plot in plots::all(comparison) {
        let (title, caption) = (escape(plot.title), escape(&plot.caption));
        // Writing to a String cannot fail, here and below.
        let _ = write!(
            page,
            "<figure>\n<h2>{title}</h2>\n<p class=\"key\">{key}</p>\n\
             {}<figcaption>{caption}</figcaption>\n</figure>\n",
            plot.svg
        );
    }
    page.push_str("</div>\n<h2>How it was measured</h2>\n<ul>\n");
    for condition in conditions(comparison) {
        let _ = writeln!(page, "<li>{}</li>", escape(&condition));
    }
    let (command, version) = (escape(&comparison.command), escape(comparison.version));
    let started = escape(&comparison.started);
    let _ = write!(
        page,
        "</ul>\n<pre>{command}</pre>\n<p class=\"soft\">Conclave {version}, {started}</p>\n</main>\n</body>\n</html>\n"
    );
    page
}

/// The main result, in one sentence for each side but the first.
fn result(comparison: &Comparison) -> String {
    let (rows, first) = (rows(comparison), &comparison.sides[0].label);
    let ratios = rows[0].ratios.iter().zip(&rows[1].ratios);
    let sentences = comparison.sides[1..].iter().zip(ratios).filter_map(|(side, (rate, p50))| {
        Some(format!(
            "With {} clients, {} completes {:.2} times as many writes per second as {first}, and its median latency \
             is {:.2} times as long.",
            comparison.load.clients, side.label, (*rate)?.median, (*p50)?.median
        ))
    });
    let crash_only = BTreeSet::from_iter(
        comparison.sides.iter().filter(|it| !it.tolerates_lies).map(|it| it.protocol),
    );
    let noise = (crash_only.len() > 1).then(|| {
        let names = listed(&Vec::from_iter(crash_only.into_iter().map(str::to_owned)));
        format!("Between {names}, such differences are noise: they differ only in how they change their leader.")
    });
    sentences.chain(noise).collect::<Vec<_>>().join(" ")
}

/// Joins items as in "a, b and c".
fn listed(items: &[String]) -> String {
    match items {
        [] | [_] => items.concat(),
        [others @ .., last] => format!("{} and {last}", others.join(", ")),
    }
}

fn paragraph(page: &mut String, class: &str, text: &str) {
    let _ = writeln!(page, "<p class=\"{class}\">{}</p>", escape(text));
}

fn table(comparison: &Comparison) -> String {
    let mut table = "<div class=\"wide\"><table>\n<thead><tr>".to_owned();
    for name in header(comparison) {
        let _ = write!(table, "<th scope=\"col\">{}</th>", escape(&name));
    }
    table.push_str("</tr></thead>\n<tbody>\n");
    for row in rows(comparison) {
        let mut values = cells(&row).into_iter().map(|cell| escape(&cell));
        let figure = values.next().unwrap_or_default();
        let _ = write!(table, "<tr><th scope=\"row\">{figure}</th>");
        for value in values {
            let _ = write!(table, "<td>{value}</td>");
        }
        table.push_str("</tr>\n");
    }
    table.push_str("</tbody>\n</table></div>\n");
    table
}

/// The conditions that a reader must know to compare the figures with others.
pub(super) fn conditions(comparison: &Comparison) -> Vec<String> {
    let Comparison { machine, load, faults, .. } = comparison;
    let mut lines: Vec<String> = comparison
        .sides
        .iter()
        .map(|side| {
            let failures =
                if side.tolerates_lies { "fail or lie" } else { "crash, and none may lie" };
            format!("{}: {} replicas, {faults} of which may {failures}", side.label, side.replicas)
        })
        .collect();
    let puts = if load.ops_per_transaction == 1 { "put" } else { "puts" };
    lines.push(format!(
        "load: {} clients in a closed loop over one session, {} {puts} of {} bytes per transaction, {} s after {} s \
         of warm-up",
        load.clients, load.ops_per_transaction, thousands(load.size_bytes as u64), load.duration_s, load.warm_up_s
    ));
    lines.push(
        "durability: a reply means that a quorum has synced the write to disk, in every protocol"
            .to_owned(),
    );
    let rounds = comparison.turns_of(0).count();
    lines.push(format!(
        "rounds: {rounds}, in which the protocols alternate, with a new cluster for each run"
    ));
    let steps = comparison.turns.iter().flat_map(|turn| &turn.steps);
    let failed = steps.map(|step| step.errors).sum::<u64>();
    if failed > 0 {
        lines.push(format!("{failed} transactions failed; their latency is not counted"));
    }
    let (processor, files) = (machine.processor.as_deref(), machine.file_system.as_deref());
    lines.push(format!(
        "one machine carries all replicas and the client: {} cores of {}, files on {}",
        machine.cores,
        processor.unwrap_or("an unknown processor"),
        files.unwrap_or("an unknown file system")
    ));
    lines.push(format!("build: {}", comparison.build));
    lines
}

#[cfg(test)]
mod tests {
    use super::super::fixture::comparison;
    use super::super::result::SideRound;
    use super::*;

    #[test]
    fn html_that_users_type_is_escaped() {
        let typed =
            "</pre><script>alert('1')</script><img src=\"//x.example/\" onerror=alert(1)>&amp;";
        let mut comparison = comparison();
        comparison.command = format!("conclave bench --out {typed}");
        comparison.machine.processor = Some(typed.to_owned());
        comparison.sides[0].label = typed.to_owned();
        let page = html(&comparison);
        for element in ["<script", "<img", "</pre><"] {
            assert!(!page.contains(element), "{element}");
        }
        let escaped = "&lt;/pre&gt;&lt;script&gt;alert(&#39;1&#39;)&lt;/script&gt;&lt;img src=&quot;//x.example/&quot; \
                       onerror=alert(1)&gt;&amp;amp;";
        assert!(page.contains(&format!("<pre>conclave bench --out {escaped}</pre>")));
    }

    #[test]
    fn the_page_refers_to_nothing_outside_itself() {
        let page = html(&comparison());
        for reference in ["://", "src=", "href", "url(", "@import", "<link", "<script", "<iframe"] {
            assert!(!page.contains(reference), "{reference}");
        }
        assert!(page.contains("default-src 'none'"));
    }

    #[test]
    fn every_plot_has_finite_numbers_and_all_six_sides() {
        let mut comparison = comparison();
        comparison.sides.extend_from_within(..);
        let again = comparison.turns.clone().into_iter();
        comparison.turns.extend(again.map(|turn| SideRound { side: turn.side + 3, ..turn }));
        let page = html(&comparison);
        let drawings: Vec<&str> =
            page.split("<svg ").skip(1).filter_map(|rest| rest.split("</svg>").next()).collect();
        assert_eq!(drawings.len(), 4);
        for drawing in drawings {
            assert!(!drawing.contains("NaN") && !drawing.contains("inf"), "{drawing}");
            for side in chart::SIDES {
                let marks = ["line", "bar"].map(|mark| format!("class=\"{mark} {side}"));
                assert!(marks.iter().any(|mark| drawing.contains(mark)), "{side}: {drawing}");
            }
        }
    }

    #[test]
    fn figures_that_are_missing_leave_their_plot_out_and_nothing_else() {
        let mut comparison = comparison();
        for step in comparison.turns.iter_mut().flat_map(|turn| &mut turn.steps) {
            step.per_operation = None;
        }
        let page = html(&comparison);
        assert_eq!(page.matches("<svg ").count(), 3);
        assert!(page.contains("messages per write"));
    }
}
