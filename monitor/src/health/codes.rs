//! The table of health codes, from which the alerts and the sentences of the status page are made.

/// How soon an operator has to act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The cluster repairs this by itself.
    Info,
    /// On the next working day.
    Warning,
    /// Now, also at night.
    Critical,
}

/// A health code.
#[derive(Clone, Copy, Debug)]
pub struct Code {
    /// The code itself.
    pub name: &'static str,
    /// How soon an operator has to act.
    pub severity: Severity,
    /// How long the problem must last before its alert fires, as Prometheus writes durations.
    pub alert_after: &'static str,
    /// The first command to type. `{id}` stands for the id of the subject.
    pub command: &'static str,
    /// The problem for readers without technical knowledge, in English and in French.
    pub plain: [&'static str; 2],
}

impl Code {
    /// The code with this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        CODES.iter().find(|code| code.name == name)
    }
}

macro_rules! codes {
    ($($name:ident, $severity:ident, $after:literal, $command:literal, $english:literal, $french:literal;)*) => {
        /// All health codes.
        pub const CODES: &[Code] = &[$(Code {
            name: stringify!($name),
            severity: Severity::$severity,
            alert_after: $after,
            command: $command,
            plain: [$english, $french],
        }),*];
    };
}

codes! {
    UNREADABLE, Critical, "1m", "clusterctl health",
        "Some files cannot be read, because too many disks do not answer.",
        "Certains fichiers sont illisibles, car trop de disques ne répondent pas.";
    META_SILENT, Critical, "5m", "clusterctl meta ls",
        "One of the servers that keep the list of files does not answer.",
        "Un des serveurs qui tiennent la liste des fichiers ne répond pas.";
    META_SLOW, Warning, "15m", "clusterctl meta ls",
        "One of the servers that keep the list of files is slow.",
        "Un des serveurs qui tiennent la liste des fichiers est lent.";
    NODE_SILENT, Warning, "2m", "clusterctl node ls",
        "A storage server does not answer.",
        "Un serveur de stockage ne répond pas.";
    OUTAGE, Critical, "1m", "clusterctl node ls",
        "Many disks stopped answering at once. The power or the network may have failed.",
        "De nombreux disques ne répondent plus. Il peut s’agir d’une panne d’électricité ou de réseau.";
    NODE_TWICE, Warning, "5m", "clusterctl health",
        "Two programs claim to be the same storage server.",
        "Deux programmes se présentent comme le même serveur de stockage.";
    DATA_NEAR_FULL, Critical, "15m", "clusterctl health",
        "The system disk of a server is almost full.",
        "Le disque système d’un serveur est presque plein.";
    NODE_UNSTEADY, Warning, "5m", "clusterctl node ls",
        "A storage server stops answering again and again.",
        "Un serveur de stockage cesse de répondre par intermittence.";
    META_REFUSED, Critical, "0s", "clusterctl audit ls",
        "A server has sent a forged message. This may be an attack.",
        "Un serveur a envoyé un message falsifié. Il peut s’agir d’une attaque.";
    TIME_HELD_BACK, Warning, "5m", "clusterctl protect",
        "The clocks have jumped, so deleted files are kept longer than planned.",
        "Les horloges ont fait un bond : les fichiers supprimés sont conservés plus longtemps que prévu.";
    PURGED_EARLY, Critical, "0s", "clusterctl usage",
        "Space is short, so deleted files were erased earlier than planned.",
        "Faute de place, des fichiers supprimés ont été effacés plus tôt que prévu.";
    CERTIFICATE_ENDS, Warning, "1h", "clusterctl health",
        "The certificate of a server has to be renewed.",
        "Le certificat d’un serveur doit être renouvelé.";
    BACKUP_OLD, Warning, "5m", "journalctl --unit cadole-backup",
        "The list of files has not been backed up for more than a day.",
        "La liste des fichiers n’a pas été sauvegardée depuis plus d’un jour.";
    DISK_SLOW, Warning, "30m", "clusterctl disk ls",
        "A disk is slow.",
        "Un disque est lent.";
    DISK_FAILED, Warning, "5m", "clusterctl disk replace {id} --dry-run",
        "A disk has failed.",
        "Un disque est en panne.";
    DISK_NOT_SERVED, Warning, "5m", "clusterctl disk ls",
        "A server cannot use one of its disks.",
        "Un serveur ne peut pas utiliser un de ses disques.";
    DISK_GIVEN_UP, Warning, "5m", "clusterctl disk replace {id}",
        "A disk has to be replaced.",
        "Un disque doit être remplacé.";
    DISK_DAMAGING, Critical, "5m", "clusterctl disk replace {id} --dry-run",
        "A disk damages the data on it.",
        "Un disque abîme les données qu’il contient.";
    SET_ASIDE, Critical, "30m", "clusterctl disk ls --json",
        "A part of a file could not be repaired.",
        "Une partie d’un fichier n’a pas pu être réparée.";
    CONTRADICTION, Critical, "5m", "clusterctl scrub status",
        "The stored parts of a file contradict one another.",
        "Les parties stockées d’un fichier se contredisent.";
    DISK_FULL, Critical, "5m", "clusterctl rebalance --dry-run",
        "A disk is full.",
        "Un disque est plein.";
    DISK_BACKFILL_FULL, Warning, "30m", "clusterctl rebalance --dry-run",
        "A disk is too full to help with repairs.",
        "Un disque est trop plein pour servir aux réparations.";
    DISK_NEAR_FULL, Warning, "30m", "clusterctl rebalance --dry-run",
        "A disk is almost full.",
        "Un disque est presque plein.";
    SPACE_SHORT, Warning, "1h", "clusterctl whatif --add node",
        "If a whole rack failed, the other disks would have too little room for the repair.",
        "Si une armoire entière tombait en panne, les autres disques manqueraient de place pour la réparation.";
    SHARDS_MISSING, Info, "1h", "clusterctl status",
        "Some files have fewer spare parts than planned. They are repaired automatically.",
        "Certains fichiers sont moins protégés que prévu. Ils sont réparés automatiquement.";
    REBUILDING, Info, "1d", "clusterctl status",
        "Data is being copied to other disks.",
        "Des données sont en cours de copie vers d’autres disques.";
    BELOW_POLICY, Info, "6h", "clusterctl group ls --problems",
        "Some files are spread over fewer racks than planned. They move automatically.",
        "Certains fichiers sont répartis sur moins d’armoires que prévu. Ils seront déplacés automatiquement.";
}
