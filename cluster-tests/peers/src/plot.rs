//! Bar charts as SVG, for the documentation.

use crate::table::number;

/// One chart. Its bars begin at zero, and have a scale of their own.
pub(crate) struct Panel {
    pub(crate) title: &'static str,
    /// The label and the value of each bar.
    pub(crate) bars: Vec<(String, f64)>,
}

/// The width of a panel, and the height of a line, in pixels.
const WIDTH: usize = 380;
const LINE: usize = 20;

/// The panels in two columns.
pub(crate) fn svg(panels: &[Panel]) -> String {
    let (mut lines, mut top) = (String::new(), 0);
    for row in panels.chunks(2) {
        for (left, Panel { title, bars }) in (10..).step_by(WIDTH).zip(row) {
            lines += &format!("<text x='{left}' y='{}' font-weight='bold'>{title}</text>\n", top + LINE);
            let most = bars.iter().map(|(_, value)| *value).fold(f64::MIN_POSITIVE, f64::max);
            for (y, (label, value)) in (top + 2 * LINE..).step_by(LINE).zip(bars) {
                let (x, length) = (left + 95, (value / most * 200.0).ceil() as usize);
                lines += &format!("<text x='{}' y='{y}' text-anchor='end'>{label}</text>", x - 6);
                lines += &format!("<rect x='{x}' y='{}' width='{length}' height='14' fill='#2f6fb0'/>", y - 12);
                lines += &format!("<text x='{}' y='{y}'>{}</text>\n", x + length + 6, number(*value));
            }
        }
        top += LINE * (2 + row.iter().map(|panel| panel.bars.len()).max().unwrap_or(0));
    }
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {} {top}' font-family='sans-serif' font-size='13'>\n\
         <rect width='100%' height='100%' fill='white'/>\n{lines}</svg>\n",
        2 * WIDTH
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_as_long_as_its_value() {
        let svg = svg(&[Panel { title: "drain", bars: vec![("a".into(), 1_000.0), ("b".into(), 4_000.0)] }]);
        assert!(svg.contains("y='28' width='50'") && svg.contains("y='48' width='200'"), "{svg}");
    }
}
