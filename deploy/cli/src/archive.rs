//! A compressed archive of small text files, as `tar -xzf` reads it. What goes in is bounded, and has no secrets left.

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::secrets;

/// Of the format's first version.
const NAME_MAX: usize = 100;

/// A file that is in an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packed {
    pub name: String,
    pub bytes: usize,
}

/// See the module.
pub struct Archive<W: Write> {
    out: tar::Builder<GzEncoder<W>>,
    /// The one folder that all files are in.
    folder: String,
    /// Seconds since the epoch: the date of all files.
    at: u64,
    /// Bytes of text that may still come.
    room: usize,
    packed: Vec<Packed>,
}

impl<W: Write> Archive<W> {
    pub fn new(out: W, folder: &str, at: u64, bytes_max: usize) -> Self {
        let out = tar::Builder::new(GzEncoder::new(out, Compression::default()));
        Self { out, folder: folder.to_owned(), at, room: bytes_max, packed: Vec::new() }
    }

    /// False: it is too long for what room there is, and was left out.
    pub fn add(&mut self, name: &str, text: &str) -> io::Result<bool> {
        let text = secrets::hide(text);
        if text.len() > self.room {
            return Ok(false);
        }
        let name = file_name(name, NAME_MAX - self.folder.len() - 1);
        let mut header = tar::Header::new_ustar();
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(text.len() as u64);
        header.set_mtime(self.at);
        self.out.append_data(&mut header, format!("{}/{name}", self.folder), text.as_bytes())?;
        self.room -= text.len();
        self.packed.push(Packed { name, bytes: text.len() });
        Ok(true)
    }

    pub fn more_room(&mut self, bytes: usize) {
        self.room += bytes;
    }

    pub fn packed(&self) -> &[Packed] {
        &self.packed
    }

    pub fn finish(self) -> io::Result<W> {
        self.out.into_inner()?.finish()
    }
}

/// Nodes choose their names: nothing in them may lead out of the folder. What is too long loses its beginning.
fn file_name(name: &str, bytes_max: usize) -> String {
    let usual = |c: char| if c.is_ascii_alphanumeric() || "-_./".contains(c) { c } else { '_' };
    let name: String = name.chars().map(usual).collect();
    let name = name.replace("..", "__");
    name[name.len().saturating_sub(bytes_max)..].trim_start_matches('/').to_owned()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn tar_reads_it_and_no_secret_is_in_it() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let long = "x".repeat(200);
        let mut archive = Archive::new(Vec::new(), "bundle", 1_700_000_000, 10_000);
        assert!(archive.add("a.txt", "first\npassword=PLANTED\n").expect("added"));
        assert!(archive.add("nodes/../../b c", &"é".repeat(256)).expect("added"));
        assert!(archive.add(&long, "").expect("added"));
        assert!(!archive.add("large", &"x".repeat(10_000)).expect("left out"));
        let names: Vec<_> = archive.packed().iter().map(|file| file.name.clone()).collect();
        assert_eq!(names, ["a.txt", "nodes/__/__/b_c", &long[..93]]);
        let file = folder.path().join("bundle.tar.gz");
        std::fs::write(&file, archive.finish().expect("finished")).expect("written");
        let tar = Command::new("tar").arg("-xzf").arg(&file).current_dir(folder.path()).output().expect("tar runs");
        assert!(tar.status.success() && tar.stderr.is_empty(), "{}", String::from_utf8_lossy(&tar.stderr));
        let read = |name: &str| std::fs::read_to_string(folder.path().join("bundle").join(name)).expect(name);
        assert_eq!(read("a.txt"), "first\npassword=[hidden]\n");
        assert_eq!(read(&names[1]), "é".repeat(256));
        assert_eq!(read(&names[2]), "");
    }
}
