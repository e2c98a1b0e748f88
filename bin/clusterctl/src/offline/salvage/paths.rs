//! The paths to which objects are written.
//!
//! The best version of an object is written to `TENANT/BUCKET/KEY`. For the other versions, `~` and the put's id are added. If
//! a key is not a valid path, is too long, or is a directory in the path of another key, the file is
//! `TENANT/BUCKET%odd/PUT-ID`. Names of buckets contain no `%`, so there is no conflict. A removed tenant whose name has passed
//! to another one has [a directory of its own](Object::owner).

use std::path::{Path, PathBuf};

use backup::salvage::plan::Object;
use proto::ExtentId;

/// The longest part of a path. With `~` and an id, it still fits into the 255 bytes that file systems accept.
const PART_BYTES_MAX: usize = 200;

/// The path of a version of an object below `root`.
pub(super) fn place(root: &Path, object: &Object, put: ExtentId, is_best: bool) -> PathBuf {
    let (name, key) = (&object.name, object.name.key.as_str());
    let tenant = root.join(object.owner());
    if object.is_directory || !is_path(key) {
        return tenant.join(format!("{}%odd", name.bucket)).join(put.to_string());
    }
    let bucket = tenant.join(name.bucket.as_str());
    if is_best { bucket.join(key) } else { bucket.join(format!("{key}~{put}")) }
}

/// Whether the key is a valid path. Every writer of the bucket chooses keys, so a path must not leave the directory.
fn is_path(key: &str) -> bool {
    let odd = |part: &str| matches!(part, "" | "." | "..") || part.len() > PART_BYTES_MAX;
    !key.split('/').any(odd)
}

#[cfg(test)]
mod tests {
    use std::path::Component;

    use backup::salvage::plan::ObjectName;

    use super::*;

    fn object(key: &str, is_directory: bool) -> Object {
        let (tenant, bucket) = ("dijon".parse().unwrap(), "files".parse().unwrap());
        let name = ObjectName { tenant, bucket, key: key.parse().unwrap() };
        Object { name, removed_tenant: None, is_directory, versions: Vec::new(), lost: Vec::new() }
    }

    /// A usual key is the path. Other versions are written beside it.
    #[test]
    fn keys_are_paths() {
        let root = Path::new("/to");
        let put = ExtentId(0xab);
        let id = "000000000000000000000000000000ab";
        let place = |key, is_best| place(root, &object(key, false), put, is_best).display().to_string();
        assert_eq!(place("a/é b", true), "/to/dijon/files/a/é b");
        assert_eq!(place("a/é b", false), format!("/to/dijon/files/a/é b~{id}"));
        let removed = Object { removed_tenant: Some(7), ..object("a", false) };
        assert_eq!(super::place(root, &removed, put, true), Path::new("/to/dijon%removed-7/files/a"));
        let directory = super::place(root, &object("a", true), put, true);
        assert_eq!(directory.display().to_string(), format!("/to/dijon/files%odd/{id}"));
    }

    /// For any key, the file is in the directory of its tenant, at least two levels below, and has a name that file systems
    /// accept.
    #[test]
    fn no_key_leaves_the_directory() {
        let long = "x".repeat(201);
        let longest = "y".repeat(200);
        for key in [
            "..",
            ".",
            "/",
            "/etc/passwd",
            "../../x",
            "a/../../../x",
            "a//b",
            "a/",
            "a/.",
            "./a",
            &long,
            &longest,
        ] {
            for is_best in [true, false] {
                let path = place(Path::new("/to"), &object(key, false), ExtentId(1), is_best);
                let below = path.strip_prefix("/to/dijon").expect("below its tenant");
                let parts: Vec<_> = below.components().collect();
                assert!(parts.iter().all(|part| matches!(part, Component::Normal(_))), "{key:?}: {path:?}");
                assert!(parts.len() >= 2, "{key:?}: {path:?}");
                assert!(parts.iter().all(|part| part.as_os_str().len() <= 255), "{key:?}: {path:?}");
                assert!(is_path(key) || below.starts_with("files%odd"), "{key:?}: {path:?}");
            }
        }
    }
}
