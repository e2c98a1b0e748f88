//! The parts that several commands use. None of them imports a command.

pub(crate) mod approval;
pub(crate) mod arguments;
pub(crate) mod authors;
pub(crate) mod bucket_settings;
mod catch_up;
pub(crate) mod exit;
pub(crate) mod exposure;
pub(crate) mod json;
pub(crate) mod key_file;
pub(crate) mod loss_limits;
pub(crate) mod many;
pub(crate) mod new_file;
pub(crate) mod object_path;
pub(crate) mod outcome;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod question;
pub(crate) mod quota;
pub(crate) mod recipient;
pub(crate) mod resume;
pub(crate) mod secret;
pub(crate) mod session;
pub(crate) mod signals;
pub(crate) mod tenant_keys;
pub(crate) mod tenants;
pub(crate) mod trace;
pub(crate) mod verbs;
