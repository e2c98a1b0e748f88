//! Draws latency and throughput over time as an SVG image.

use std::fmt::Write as _;

use super::timeline::Point;

const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 520.0;
/// Left and right edge of both diagrams.
const LEFT: f64 = 70.0;
const RIGHT: f64 = 880.0;
/// Height of each diagram.
const PANEL: f64 = 180.0;
const TICKS: u32 = 4;

/// A line of a diagram: its name, its colour and its values. The line has a gap where a value is missing.
type Line<'a> = (&'a str, &'a str, Vec<Option<f64>>);

/// Draws the diagram of latency above that of throughput, under one title.
pub(super) fn draw(title: &str, points: &[Point]) -> String {
    let times: Vec<f64> = points.iter().map(|point| point.seconds).collect();
    let of = |value: fn(&Point) -> Option<f64>| points.iter().map(value).collect::<Vec<_>>();
    let latency = [
        ("99th percentile", "#c0392b", of(|point| point.p99_us.map(ms))),
        ("median", "#2563a8", of(|point| point.median_us.map(ms))),
    ];
    let has_bytes = points.iter().any(|point| point.mb_per_s > 0.0);
    let throughput = if has_bytes {
        ("MB/s", "#2563a8", of(|point| Some(point.mb_per_s)))
    } else {
        ("operations/s", "#2563a8", of(|point| Some(point.operations_per_s)))
    };
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" font-family=\"sans-serif\" font-size=\"12\">\n\
         <rect width=\"{WIDTH}\" height=\"{HEIGHT}\" fill=\"white\"/>\n"
    );
    text(&mut svg, LEFT, 20.0, "start", title);
    panel(&mut svg, 50.0, "latency, ms", &times, &latency);
    panel(&mut svg, 290.0, "throughput", &times, &[throughput]);
    text(&mut svg, RIGHT, HEIGHT - 8.0, "end", "seconds");
    svg + "</svg>\n"
}

fn ms(us: u64) -> f64 {
    super::numbers::ratio(us, 1000)
}

fn panel(svg: &mut String, top: f64, name: &str, times: &[f64], lines: &[Line<'_>]) {
    let values = lines.iter().flat_map(|(_, _, values)| values).flatten();
    let value_max = round_up(values.copied().fold(0.0, f64::max));
    let time_max = times.last().copied().unwrap_or(1.0);
    text(svg, LEFT, top - 8.0, "start", name);
    for tick in 0..=TICKS {
        let part = f64::from(tick) / f64::from(TICKS);
        let (x, y) = (LEFT + part * (RIGHT - LEFT), top + PANEL * (1.0 - part));
        let _ = writeln!(svg, "<path d=\"M{LEFT} {y:.1}H{RIGHT}\" stroke=\"#ddd\"/>");
        text(svg, LEFT - 6.0, y + 4.0, "end", &number(value_max * part));
        text(svg, x, top + PANEL + 16.0, "middle", &number(time_max * part));
    }
    for (index, (name, colour, values)) in (0_u32..).zip(lines) {
        let mut path = String::new();
        let mut is_drawn = false;
        for (time, value) in times.iter().zip(values) {
            if let Some(value) = value {
                let x = LEFT + time / time_max * (RIGHT - LEFT);
                let y = top + PANEL * (1.0 - value / value_max);
                // A line of length 0 shows as a dot.
                let _ =
                    if is_drawn { write!(path, "L{x:.1} {y:.1}") } else { write!(path, "M{x:.1} {y:.1}h0") };
            }
            is_drawn = value.is_some();
        }
        let _ = writeln!(
            svg,
            "<path d=\"{path}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\" stroke-linecap=\"round\"/>"
        );
        let x = RIGHT - 120.0 * f64::from(index);
        let _ = writeln!(svg, "<g fill=\"{colour}\">");
        text(svg, x, top - 8.0, "end", name);
        svg.push_str("</g>\n");
    }
}

/// Rounds up to 1, 2 or 5 times a power of ten, for the end of an axis.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.max(0.001).log10().floor());
    let steps = [1.0, 2.0, 5.0, 10.0].map(|step| step * power);
    steps.into_iter().find(|step| *step >= value).unwrap_or(value)
}

fn number(value: f64) -> String {
    let text = format!("{value:.2}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn text(svg: &mut String, x: f64, y: f64, anchor: &str, text: &str) {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    // Writing to a string cannot fail.
    let _ = writeln!(svg, "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Text is escaped, and a line has a gap where a value is missing.
    #[test]
    fn pictures_are_whole() {
        let point = |seconds, mb_per_s, p99_us| Point {
            seconds,
            operations_per_s: 3.0,
            mb_per_s,
            median_us: None,
            p99_us,
        };
        let points = [(1.0, Some(70_000)), (2.0, None), (3.0, Some(0)), (4.0, Some(100_000))];
        let svg = draw("a <b> & c", &points.map(|(seconds, p99_us)| point(seconds, 90.0, p99_us)));
        assert!(svg.contains("a &lt;b&gt; &amp; c") && !svg.contains("<b>"), "{svg}");
        assert!(svg.contains("\"M272.5 104.0h0M677.5 230.0h0L880.0 50.0\""), "of 100 ms: {svg}");
        assert_eq!((svg.matches("stroke-width").count(), svg.matches("MB/s").count()), (3, 1));
        assert!(!draw("", &[]).contains("NaN"));
        assert!(draw("", &[point(1.0, 0.0, None)]).contains("operations/s"));
    }

    /// Axes end with round numbers.
    #[test]
    fn axes_are_round() {
        let ends = [0.0, 0.7, 1.0, 101.0, 260.0, 5001.0].map(|value| number(round_up(value)));
        assert_eq!(ends, ["0", "1", "1", "200", "500", "10000"]);
    }
}
