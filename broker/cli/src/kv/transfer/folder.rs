//! Lists the data files of a directory or S3 prefix, as Spark, DuckDB and pyarrow write them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;

use files::{FieldTypes, FileImport, Format, Read};
use futures_util::TryStreamExt;
use objects::Location;
use objects::object_store::path::Path;
use objects::object_store::{self, ObjectStoreExt};
use tokio::runtime::Handle;

use super::{beside, cannot, counted, source};
use crate::error::ToolError;

/// Folders that mark a table format whose log says which files are current. Reading all files would bring back deleted rows.
const TABLE_LOGS: [(&str, &str); 2] = [("_delta_log", "Delta Lake"), (".hoodie", "Hudi")];

/// A folder with at least one data file.
pub(in crate::kv) struct Folder {
    place: Location,
    /// Relative paths, sorted.
    paths: Vec<String>,
    ignored: Vec<String>,
}

/// The sizes of files by relative path. An ignored local directory is listed instead of its content.
type Listing = BTreeMap<String, u64>;

impl Folder {
    /// `None` if the place is not a folder.
    pub(in crate::kv) async fn list(place: &Location) -> Result<Option<Self>, ToolError> {
        let mut listing = Listing::new();
        match &place.local {
            Some(root) if root.is_dir() => list_directory(root, "", &mut listing)?,
            Some(_) => return Ok(None),
            None => {
                listing = list_objects(place)
                    .await
                    .map_err(|problem| cannot("read", place, objects::describe(&problem)))?;
                if listing.is_empty() {
                    return Ok(None);
                }
            }
        }
        let has_part = |wanted: &str| listing.keys().any(|path| path.split('/').any(|part| part == wanted));
        if let Some((log, format)) = TABLE_LOGS.iter().find(|(log, _)| has_part(log)) {
            let problem = format!(
                "{log} marks a {format} table, whose files include deleted rows; write its rows as plain Parquet first"
            );
            return Err(cannot("import", place, problem));
        }
        // Empty objects stand for folders in S3. An empty Parquet file is truncated, and is reported when it is read.
        let is_data = |path: &str| {
            !path.split('/').any(is_ignored) && (listing[path] > 0 || Format::of_name(path) == Some(Format::Parquet))
        };
        let (paths, ignored): (Vec<_>, Vec<_>) = listing.keys().cloned().partition(|path| is_data(path));
        if paths.is_empty() {
            return Err(cannot("import", place, "the folder has no Parquet files"));
        }
        let place = place.clone();
        Ok(Some(Folder { place, paths, ignored }))
    }

    /// Reads and checks all files. Objects are downloaded one at a time.
    pub(in crate::kv) async fn read(self, import: FileImport, in_table: FieldTypes) -> files::Result<Read> {
        let runtime = Handle::current();
        beside(move || {
            let mut read = import.read_folder(&self.paths, |path| runtime.block_on(self.open(path)), in_table)?;
            let mut note = format!("read {}", counted(self.paths.len() as u64, "file"));
            if !self.ignored.is_empty() {
                let mut names: Vec<_> = self.ignored.iter().filter_map(|path| path.rsplit('/').next()).collect();
                names.dedup();
                note += &format!("; ignored {}", files::listed(names));
            }
            read.notes.insert(0, note);
            Ok(read)
        })
        .await
    }

    async fn open(&self, path: &str) -> files::Result<File> {
        if let Some(root) = &self.place.local {
            return Ok(File::open(root.join(path))?);
        }
        let path = Path::parse(format!("{}/{path}", self.place.path)).map_err(io::Error::other)?;
        source::download(&self.place, &path).await.map_err(files::Error::File)
    }
}

/// Hidden files, checksums, and markers such as `_SUCCESS` and `_temporary`. As in Spark, `_name=value` is a partition.
fn is_ignored(name: &str) -> bool {
    name.starts_with('.') || name.starts_with('_') && !name.contains('=') || name.ends_with(".crc")
}

/// Follows symbolic links. A cycle ends with the system's error for too many links.
fn list_directory(directory: &std::path::Path, prefix: &str, listing: &mut Listing) -> Result<(), ToolError> {
    let unlisted = |problem: io::Error| cannot("read", directory.display(), problem);
    for entry in fs::read_dir(directory).map_err(unlisted)? {
        let entry = entry.map_err(unlisted)?;
        let (path, name) = (entry.path(), entry.file_name());
        let relative = format!("{prefix}{}", name.to_string_lossy());
        if is_ignored(&name.to_string_lossy()) {
            listing.insert(relative, 0);
            continue;
        }
        if name.to_str().is_none() {
            return Err(cannot("read", path.display(), "its name is not UTF-8"));
        }
        let metadata = fs::metadata(&path).map_err(|problem| cannot("read", path.display(), problem))?;
        match metadata.is_dir() {
            true => list_directory(&path, &format!("{relative}/"), listing)?,
            false if metadata.is_file() => _ = listing.insert(relative, metadata.len()),
            false => return Err(cannot("read", path.display(), "it is not a regular file")),
        }
    }
    Ok(())
}

/// Empty if the place is an object itself, so importing one needs no permission to list the bucket.
async fn list_objects(place: &Location) -> object_store::Result<Listing> {
    let mut listing = Listing::new();
    if !place.path.as_ref().is_empty() && !place.to_string().ends_with('/') {
        match place.store.head(&place.path).await {
            Err(object_store::Error::NotFound { .. }) => {}
            object => return object.map(|_| listing),
        }
    }
    let mut objects = place.store.list(Some(&place.path));
    while let Some(object) = objects.try_next().await? {
        let relative = object.location.as_ref().strip_prefix(place.path.as_ref());
        let relative = relative.unwrap_or_default().trim_start_matches('/');
        listing.extend((!relative.is_empty()).then(|| (relative.to_owned(), object.size)));
    }
    Ok(listing)
}
