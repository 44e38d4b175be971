//! Charts of the last ten minutes, as small pictures without a script.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use maud::{Markup, html};

use crate::pulse::Point;
use crate::text::{number, rate};

/// The time that a chart shows.
const SPAN: Duration = Duration::from_secs(600);

/// A small line of the depth, for a row of a table. The numbers stand beside it, so readers of the screen skip it.
pub(crate) fn spark(points: &[Point]) -> Markup {
    let Some(last) = points.last() else { return html! {} };
    let values: Vec<_> = points.iter().map(|point| (point.at, point.depth as f64)).collect();
    html! {
        @if points.len() > 1 {
            svg.spark viewBox="0 0 100 24" preserveAspectRatio="none" aria-hidden="true" {
                (line(&values, last.at, 100.0, 24.0, highest(&values), "a"))
            }
        }
    }
}

/// Two charts of a queue: its depth, and the messages that arrive and finish each second.
pub(crate) fn charts(points: &[Point]) -> Markup {
    let depths: Vec<_> = points.iter().map(|point| (point.at, point.depth as f64)).collect();
    let each = |of: fn(&Point) -> u64| -> Vec<(Instant, f64)> {
        let rate = |pair: &[Point]| {
            let time = pair[1].at.saturating_duration_since(pair[0].at).as_secs_f64().max(0.001);
            (pair[1].at, of(&pair[1]).saturating_sub(of(&pair[0])) as f64 / time)
        };
        points.windows(2).map(rate).collect()
    };
    let (arrive, finish) = (each(|point| point.arrived), each(|point| point.finished));
    let most = highest(&arrive).max(highest(&finish));
    html! {
        div.charts {
            (chart(
                "Messages in the queue",
                &number(highest(&depths) as u64),
                &[("a", "in the queue", &depths)],
                highest(&depths)
            ))
            (chart("Messages per second", &rate(most), &[("b", "come", &arrive), ("c", "leave", &finish)], most))
        }
    }
}

/// The class of a line, its name, and its values by their times.
type Line<'a> = (&'static str, &'a str, &'a [(Instant, f64)]);

fn chart(title: &str, top: &str, lines: &[Line<'_>], most: f64) -> Markup {
    let last = lines.iter().filter_map(|(_, _, values)| values.last()).map(|(at, _)| *at).max();
    html! {
        figure.chart {
            figcaption {
                span { (title) }
                @if lines.len() > 1 {
                    @for (class, name, _) in lines {
                        span.key.(class) { (name) }
                    }
                }
            }
            @if let Some(last) = last {
                div.plot {
                    span.top { (top) }
                    svg viewBox="0 0 600 120"
                        preserveAspectRatio="none"
                        role="img"
                        aria-label=(format!("{title}, at most {top} in the last ten minutes"))
                    {
                        line.grid x1="0" y1="1" x2="600" y2="1" {}
                        line.grid x1="0" y1="60" x2="600" y2="60" {}
                        @for (class, _, values) in lines { (line(values, last, 600.0, 120.0, most, class)) }
                    }
                }
                div.axis {
                    span { "10 min ago" }
                    span { "now" }
                }
            } @else {
                p.none { "The chart starts with the next sample, in a few seconds." }
            }
        }
    }
}

fn highest(values: &[(Instant, f64)]) -> f64 {
    values.iter().map(|(_, value)| *value).fold(0.0, f64::max)
}

/// A line, and the area below it. `now` is at the right end.
fn line(values: &[(Instant, f64)], now: Instant, width: f64, height: f64, most: f64, class: &str) -> Markup {
    let mut path = String::new();
    let x = |at: Instant| width * (1.0 - now.saturating_duration_since(at).as_secs_f64() / SPAN.as_secs_f64()).max(0.0);
    let y = |value: f64| if most > 0.0 { height - 1.0 - (height - 3.0) * value / most } else { height - 1.0 };
    for (at, value) in values {
        // Writing to a `String` cannot fail.
        let _ = write!(path, "{}{:.1} {:.1}", if path.is_empty() { "M" } else { "L" }, x(*at), y(*value));
    }
    let first = values.first().map(|(at, _)| x(*at)).unwrap_or_default();
    let area = format!("{path}L{width:.1} {height:.1}L{first:.1} {height:.1}Z");
    html! {
        @if values.len() > 1 {
            @if class == "a" {
                path.area d=(area) {}
            }
            path.line.(class) d=(path) {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_says_its_highest_value_and_needs_two_readings() {
        let begun = crate::clock::tick();
        let point = |second: u64, depth: u64| Point {
            at: begun + Duration::from_secs(second),
            depth,
            arrived: depth,
            finished: 0,
        };
        assert!(!spark(&[point(0, 5)]).into_string().contains("path"));
        let page = charts(&[point(0, 0), point(10, 1_500)]).into_string();
        assert!(page.contains("at most 1,500 in the last ten minutes") && page.contains("at most 150"), "{page}");
        assert!(charts(&[]).into_string().contains("starts with the next sample"));
    }
}
