//! Lists the data files of a directory or S3 prefix, as Spark, DuckDB and pyarrow write them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;

use files::{FieldTypes, Format, ImportOptions, Read};
use futures_util::TryStreamExt;
use object_storage::Location;
use object_storage::object_store::path::Path;
use object_storage::object_store::{self, ObjectStoreExt};
use tokio::runtime::Handle;

use super::{file_error, plural, run_blocking, source};
use crate::error::ToolError;

/// Folders that mark a table format with a transaction log. Reading all of its files would resurrect deleted rows.
const TABLE_FORMAT_LOG_DIRS: [(&str, &str); 2] = [("_delta_log", "Delta Lake"), (".hoodie", "Hudi")];

/// A folder with at least one data file.
pub(in crate::kv) struct Folder {
    location: Location,
    /// Relative paths, sorted.
    paths: Vec<String>,
    ignored: Vec<String>,
}

/// The sizes of files by relative path. An ignored local directory is listed instead of its content.
type FileSizes = BTreeMap<String, u64>;

impl Folder {
    /// Returns `None` if the location is not a folder.
    pub(in crate::kv) async fn list(location: &Location) -> Result<Option<Self>, ToolError> {
        let mut listing = FileSizes::new();
        match &location.local {
            Some(root) if root.is_dir() => list_directory(root, "", &mut listing)?,
            Some(_) => return Ok(None),
            None => {
                listing = list_objects(location)
                    .await
                    .map_err(|problem| file_error("read", location, object_storage::describe(&problem)))?;
                if listing.is_empty() {
                    return Ok(None);
                }
            }
        }
        let has_part = |wanted: &str| listing.keys().any(|path| path.split('/').any(|part| part == wanted));
        if let Some((log, format)) = TABLE_FORMAT_LOG_DIRS.iter().find(|(log, _)| has_part(log)) {
            let problem = format!(
                "{log} marks a {format} table, whose files include deleted rows; write its rows as plain Parquet first"
            );
            return Err(file_error("import", location, problem));
        }
        // In S3, empty objects are folder markers. An empty Parquet file is a truncated file, and is reported when it
        // is read.
        let is_data = |path: &str| {
            !path.split('/').any(is_ignored) && (listing[path] > 0 || Format::of_name(path) == Some(Format::Parquet))
        };
        let (paths, ignored): (Vec<_>, Vec<_>) = listing.keys().cloned().partition(|path| is_data(path));
        if paths.is_empty() {
            return Err(file_error("import", location, "the folder has no Parquet files"));
        }
        let location = location.clone();
        Ok(Some(Folder {
            location,
            paths,
            ignored,
        }))
    }

    /// Reads and checks all files. Objects are downloaded one at a time.
    pub(in crate::kv) async fn read(self, import: ImportOptions, types: FieldTypes) -> files::Result<Read> {
        let runtime = Handle::current();
        run_blocking(move || {
            let mut read = import.read_folder(&self.paths, |path| runtime.block_on(self.open(path)), types)?;
            let mut note = format!("read {}", plural(self.paths.len() as u64, "file"));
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
        if let Some(root) = &self.location.local {
            return Ok(File::open(root.join(path))?);
        }
        let path = Path::parse(format!("{}/{path}", self.location.path)).map_err(io::Error::other)?;
        source::download(&self.location, &path)
            .await
            .map_err(files::Error::File)
    }
}

/// Hidden files, checksums, and markers such as `_SUCCESS` and `_temporary`. As in Spark, `_name=value` is a partition.
fn is_ignored(name: &str) -> bool {
    name.starts_with('.') || name.starts_with('_') && !name.contains('=') || name.ends_with(".crc")
}

/// Follows symbolic links. A cycle ends with the system's error for too many links.
fn list_directory(directory: &std::path::Path, prefix: &str, listing: &mut FileSizes) -> Result<(), ToolError> {
    let read_error = |problem: io::Error| file_error("read", directory.display(), problem);
    for entry in fs::read_dir(directory).map_err(read_error)? {
        let entry = entry.map_err(read_error)?;
        let (path, name) = (entry.path(), entry.file_name());
        let relative = format!("{prefix}{}", name.to_string_lossy());
        if is_ignored(&name.to_string_lossy()) {
            listing.insert(relative, 0);
            continue;
        }
        if name.to_str().is_none() {
            return Err(file_error("read", path.display(), "its name is not UTF-8"));
        }
        let metadata = fs::metadata(&path).map_err(|problem| file_error("read", path.display(), problem))?;
        match metadata.is_dir() {
            true => list_directory(&path, &format!("{relative}/"), listing)?,
            false if metadata.is_file() => _ = listing.insert(relative, metadata.len()),
            false => return Err(file_error("read", path.display(), "it is not a regular file")),
        }
    }
    Ok(())
}

/// Returns an empty listing if the location is a single object, so importing one needs no permission to list the
/// bucket.
async fn list_objects(location: &Location) -> object_store::Result<FileSizes> {
    let mut listing = FileSizes::new();
    if !location.path.as_ref().is_empty() && !location.to_string().ends_with('/') {
        match location.store.head(&location.path).await {
            Err(object_store::Error::NotFound { .. }) => {}
            object => return object.map(|_| listing),
        }
    }
    let mut objects = location.store.list(Some(&location.path));
    while let Some(object) = objects.try_next().await? {
        let relative = object.location.as_ref().strip_prefix(location.path.as_ref());
        let relative = relative.unwrap_or_default().trim_start_matches('/');
        listing.extend((!relative.is_empty()).then(|| (relative.to_owned(), object.size)));
    }
    Ok(listing)
}
