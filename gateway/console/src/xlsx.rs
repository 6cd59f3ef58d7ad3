//! A spreadsheet in Office Open XML. Unlike CSV, it gives each cell a type: text is never read as a formula, a number or
//! a date, whatever the program's locale.

use std::fmt::Write;

const SCHEMAS: &str = "http://schemas.openxmlformats.org";
/// A cell holds 32,767 UTF-16 units, and no character has more of them than bytes.
const CELL_BYTES: usize = 32_000;

pub const CONTENT_TYPE: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

/// The caller keeps it far below ZIP's limit of 4 GiB.
#[derive(Default)]
pub struct Workbook {
    rows: String,
    count: usize,
}

impl Workbook {
    /// Adds a row of numbers followed by texts, up to 26 in all.
    pub fn push(&mut self, numbers: &[i64], texts: &[&str]) {
        // Writing to a string cannot fail.
        let (xml, row, mut columns) = (&mut self.rows, self.count + 1, 'A'..='Z');
        self.count = row;
        _ = write!(xml, r#"<row r="{row}">"#);
        for (number, column) in numbers.iter().zip(&mut columns) {
            _ = write!(xml, r#"<c r="{column}{row}"><v>{number}</v></c>"#);
        }
        for (text, column) in texts.iter().zip(columns) {
            _ = write!(xml, r#"<c r="{column}{row}" t="inlineStr"><is><t xml:space="preserve">"#);
            for (at, c) in text[..text.floor_char_boundary(CELL_BYTES)].char_indices() {
                match c {
                    '<' | '>' | '&' | '\t' | '\n' | '\r' => _ = write!(xml, "&#{};", u32::from(c)),
                    // The format's escape for what XML cannot hold.
                    '\0'..' ' | '\u{fffe}' | '\u{ffff}' => _ = write!(xml, "_x{:04X}_", u32::from(c)),
                    '_' if matches!(text.as_bytes()[at..], [_, b'x', _, _, _, _, b'_', ..]) => xml.push_str("_x005F_"),
                    c => xml.push(c),
                }
            }
            xml.push_str(if text.len() > CELL_BYTES { " [truncated]</t></is></c>" } else { "</t></is></c>" });
        }
        xml.push_str("</row>");
    }

    pub fn bytes(&self) -> usize {
        self.rows.len()
    }

    pub fn finish(self) -> Vec<u8> {
        let (main, office) =
            (format!("{SCHEMAS}/spreadsheetml/2006/main"), format!("{SCHEMAS}/officeDocument/2006/relationships"));
        let relation = |kind: &str, target: &str| {
            format!(
                "<Relationships xmlns=\"{SCHEMAS}/package/2006/relationships\">\
                 <Relationship Id=\"rId1\" Type=\"{office}/{kind}\" Target=\"{target}\"/></Relationships>"
            )
        };
        let types = format!(
            "<Types xmlns=\"{SCHEMAS}/package/2006/content-types\">\
             <Default Extension=\"rels\" ContentType=\"application/vnd.openxmlformats-package.relationships+xml\"/>\
             <Override PartName=\"/xl/workbook.xml\" ContentType=\"{CONTENT_TYPE}.main+xml\"/>\
             <Override PartName=\"/xl/worksheets/sheet1.xml\" \
             ContentType=\"application/vnd.openxmlformats-officedocument.spreadsheetml.worksheet+xml\"/></Types>"
        );
        let workbook = format!(
            "<workbook xmlns=\"{main}\" xmlns:r=\"{office}\">\
             <sheets><sheet name=\"Records\" sheetId=\"1\" r:id=\"rId1\"/></sheets></workbook>"
        );
        let sheet = format!("<worksheet xmlns=\"{main}\"><sheetData>{}</sheetData></worksheet>", self.rows);
        zip(&[
            ("[Content_Types].xml", types),
            ("_rels/.rels", relation("officeDocument", "xl/workbook.xml")),
            ("xl/workbook.xml", workbook),
            ("xl/_rels/workbook.xml.rels", relation("worksheet", "worksheets/sheet1.xml")),
            ("xl/worksheets/sheet1.xml", sheet),
        ])
    }
}

fn zip(files: &[(&str, String)]) -> Vec<u8> {
    /// Version 2.0, no flags, no compression, and the time 1980-01-01 00:00.
    const STORED: [u8; 10] = [20, 0, 0, 0, 0, 0, 0, 0, 0x21, 0];
    let (short, long) = (|n: usize| (n as u16).to_le_bytes(), |n: usize| (n as u32).to_le_bytes());
    let (mut archive, mut directory) = (Vec::<u8>::new(), Vec::<u8>::new());
    for (name, content) in files {
        let (mut crc, size) = (flate2::Crc::new(), long(content.len()));
        crc.update(content.as_bytes());
        let header = [&STORED[..], &crc.sum().to_le_bytes(), &size, &size, &short(name.len()), &[0; 2]].concat();
        directory.extend([&b"PK\x01\x02\x14\0"[..], &header, &[0; 10], &long(archive.len()), name.as_bytes()].concat());
        archive.extend([&b"PK\x03\x04"[..], &header, name.as_bytes()].concat());
        archive.extend_from_slice(content.as_bytes());
    }
    let (count, size, start) = (short(files.len()), long(directory.len()), long(archive.len()));
    archive.extend([&directory[..], b"PK\x05\x06", &[0; 4], &count, &count, &size, &start, &[0; 2]].concat());
    archive
}
