//! Charts and ladder diagrams as SVG.
