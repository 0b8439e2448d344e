//! The keys that a site names, from its certificate files (spec/signed-data.md section 6, "Making it").

use crate::certificate_key::certificate_key;
use crate::site_statement::Hash;
use std::fs::{self, File, Metadata};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

const MAX_KEYS: usize = 32;
const REPLACED: Duration = Duration::from_secs(600);
/// Folders below a named one. Caddy's volume needs four: `caddy/certificates/<issuer>/<name>`.
const MAX_DEPTH: usize = 4;
/// Files and folders that are looked at below a named one.
const MAX_ENTRIES: usize = 1024;
/// Only so much of a file is read.
const MAX_FILE_BYTES: u64 = 256 * 1024;

struct CertificateFile {
    path: PathBuf,
    key: Option<Hash>,
    /// Since the file was changed.
    age: Duration,
}

struct KnownKey {
    key: Hash,
    /// `None` once the key is replaced.
    path: Option<PathBuf>,
    /// At the last reading: since the file is known to have had it.
    age: Duration,
}

pub(crate) struct SiteKeys {
    named: Vec<PathBuf>,
    known: Vec<KnownKey>,
    read_at: Instant,
}

impl SiteKeys {
    pub(crate) fn new(named: Vec<PathBuf>) -> Self {
        let mut keys = Self { named, known: Vec::new(), read_at: Instant::now() };
        // A key that is replaced before the first challenge is known from this.
        keys.read(Instant::now(), &|_| {});
        keys
    }

    /// Reads the files. It never fails.
    pub(crate) fn read(&mut self, now: Instant, warn: &dyn Fn(&str)) -> Vec<Hash> {
        let mut files = Vec::new();
        for named in &self.named {
            let found = search(named, warn);
            if found.iter().all(|file| file.key.is_none()) {
                let problem = "has no server's certificate that this process can read, so no key of it is attested yet";
                warn(&format!("{} {problem}", named.display()));
            }
            files.extend(found);
        }
        let passed = now.saturating_duration_since(std::mem::replace(&mut self.read_at, now));
        let mut replaced = std::mem::take(&mut self.known);
        for known in &mut replaced {
            // The last challenge may be days ago, so only the file tells when the key was replaced.
            let file = known.path.take().and_then(|path| files.iter().find(|file| file.path == path));
            known.age = (known.age + passed).min(file.map_or(Duration::MAX, |file| file.age));
        }
        files.sort_by_key(|file| file.age);
        replaced.sort_by_key(|known| known.age);
        let age = Duration::ZERO;
        self.add(files.into_iter().filter_map(|file| Some(KnownKey { key: file.key?, path: Some(file.path), age })));
        if self.known.len() > MAX_KEYS {
            warn(&format!("the certificates have more than {MAX_KEYS} keys, so only the newest are attested"));
        }
        self.add(replaced.into_iter().filter(|known| known.age < REPLACED));
        self.known.truncate(MAX_KEYS);
        self.known.iter().map(|known| known.key).collect()
    }

    fn add(&mut self, keys: impl Iterator<Item = KnownKey>) {
        for new in keys {
            if self.known.iter().all(|known| known.key != new.key) {
                self.known.push(new);
            }
        }
    }
}

/// Follows symbolic links. Whatever is missing or cannot be read is passed over.
fn search(named: &Path, warn: &dyn Fn(&str)) -> Vec<CertificateFile> {
    let (mut files, mut entries, mut done) = (Vec::new(), vec![(named.to_owned(), 0)], 0);
    while let Some((path, depth)) = entries.get(done).cloned() {
        done += 1;
        let Ok(status) = fs::metadata(&path) else { continue };
        let is_certificate =
            path.extension().is_some_and(|end| ["crt", "pem"].iter().any(|e| end.eq_ignore_ascii_case(e)));
        if status.is_file() && (depth == 0 || is_certificate) {
            files.extend(read_file(path, &status));
        } else if status.is_dir() && depth <= MAX_DEPTH {
            let mut folder = fs::read_dir(path).into_iter().flatten().map_while(Result::ok);
            let room = MAX_ENTRIES + 1 - entries.len();
            entries.extend(folder.by_ref().take(room).map(|entry| (entry.path(), depth + 1)));
            if folder.next().is_some() {
                let problem = "files and folders, so not all are searched. Name a smaller one";
                warn(&format!("{} has more than {MAX_ENTRIES} {problem}", named.display()));
            }
        }
    }
    files
}

fn read_file(path: PathBuf, status: &Metadata) -> Option<CertificateFile> {
    let mut start = Vec::new();
    File::open(&path).ok()?.take(MAX_FILE_BYTES).read_to_end(&mut start).ok()?;
    let changed = Duration::new(status.ctime().try_into().unwrap_or(0), status.ctime_nsec().try_into().unwrap_or(0));
    let age = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(changed);
    Some(CertificateFile { path, key: certificate_key(&start), age })
}
