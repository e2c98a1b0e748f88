//! The warning that ends each restore.
//!
//! A restore changes the storage, but not the computer whose files were encrypted or deleted. A program that synchronises that
//! computer with the storage then repeats the damage at its next run.

use maud::Markup;

use crate::language::Language;
use crate::view::elements::{Tone, notice};

pub(super) fn warning(l: Language) -> Markup {
    notice(
        Tone::Warning,
        l.pick("A synchronisation can undo the restore", "Une synchronisation peut annuler la restauration"),
        l.pick(
            "Files come back in the storage, not on your computers. A program such as rclone sync would delete or overwrite them again at its next run. Stop it, copy the files back to the computer, and only then start it again.",
            "Les fichiers reviennent dans le stockage, pas sur vos ordinateurs. Un logiciel comme rclone sync les supprimerait ou les écraserait de nouveau à son prochain passage. Arrêtez-le, recopiez les fichiers sur l’ordinateur, et ne le relancez qu’ensuite.",
        ),
    )
}
