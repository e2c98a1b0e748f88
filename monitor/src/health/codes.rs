//! The table of health codes, from which the alerts and the sentences of the status page are made.

/// How soon an operator has to act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// No data is at risk, or the cluster repairs this by itself.
    Info,
    /// On the next working day.
    Warning,
    /// Now, also at night.
    Critical,
}

/// The effect of a code on the exit status of `clusterctl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A problem of the daemons, the disks or the stored shards. `clusterctl status --wait` waits until it ends.
    Storage,
    /// A problem of a tenant, of a client's credentials, of a task or of the copy in a vault. It is no reason to delay maintenance.
    Tenant,
    /// A sign that a working disk is at risk. It is no reason to delay maintenance either.
    Wear,
    /// Advice for a cluster that works. It leaves the exit status 0.
    Notice,
}

/// A health code.
#[derive(Clone, Copy, Debug)]
pub struct Code {
    /// The code itself.
    pub name: &'static str,
    /// The effect on the exit status.
    pub kind: Kind,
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
    ($($name:ident, $kind:ident, $severity:ident, $after:literal, $command:literal, $english:literal, $french:literal;)*) => {
        /// All health codes.
        pub const CODES: &[Code] = &[$(Code {
            name: stringify!($name),
            kind: Kind::$kind,
            severity: Severity::$severity,
            alert_after: $after,
            command: $command,
            plain: [$english, $french],
        }),*];
    };
}

codes! {
    UNREADABLE, Storage, Critical, "1m", "clusterctl health",
        "Some files cannot be read, because too many disks do not answer.",
        "Certains fichiers sont illisibles, car trop de disques ne répondent pas.";
    UNWRITABLE, Storage, Critical, "1m", "clusterctl health",
        "New files cannot be stored, because too many disks do not answer.",
        "Aucun nouveau fichier ne peut être enregistré, car trop de disques ne répondent pas.";
    META_SILENT, Storage, Critical, "5m", "clusterctl meta ls",
        "One of the servers that keep the list of files does not answer.",
        "Un des serveurs qui tiennent la liste des fichiers ne répond pas.";
    SITE_SILENT, Storage, Critical, "1m", "clusterctl tree --problems",
        "A whole site does not answer. Check its power and its network.",
        "Un site entier ne répond pas. Vérifiez son alimentation et son réseau.";
    SITE_CUT, Storage, Critical, "2m", "clusterctl meta ls",
        "The connection between two sites is broken. The storage goes on without one of them.",
        "La liaison entre deux sites est coupée. Le stockage continue sans l’un des deux.";
    META_AWAY, Storage, Info, "2m", "clusterctl maintenance ls",
        "One of the servers that keep the list of files is switched off for planned work.",
        "Un des serveurs qui tiennent la liste des fichiers est arrêté pour une intervention prévue.";
    META_STALLED, Storage, Critical, "1m", "clusterctl health",
        "One of the servers that keep the list of files is stuck. Its disk may have failed.",
        "Un des serveurs qui tiennent la liste des fichiers est bloqué. Son disque est peut-être en panne.";
    META_SLOW, Storage, Warning, "15m", "clusterctl meta ls",
        "One of the servers that keep the list of files is slow.",
        "Un des serveurs qui tiennent la liste des fichiers est lent.";
    COMMAND_FAILED, Tenant, Critical, "1m", "clusterctl health",
        "A change was refused because of a fault in the software. Stored files are not affected.",
        "Une modification a été refusée à cause d’un défaut du logiciel. Les fichiers stockés ne sont pas touchés.";
    NODE_SILENT, Storage, Warning, "2m", "clusterctl node ls",
        "A storage server does not answer.",
        "Un serveur de stockage ne répond pas.";
    NODE_AWAY, Storage, Info, "2m", "clusterctl maintenance ls",
        "A storage server is switched off for planned work.",
        "Un serveur de stockage est arrêté pour une intervention prévue.";
    NODE_UNREACHABLE, Storage, Critical, "1m", "clusterctl health",
        "A storage server is running, but cannot be reached over the network.",
        "Un serveur de stockage fonctionne, mais reste injoignable par le réseau.";
    LABEL_UNCONFIRMED, Storage, Warning, "15m", "clusterctl health",
        "An operator has to confirm where a storage server stands.",
        "Un exploitant doit confirmer l’emplacement d’un serveur de stockage.";
    OUTAGE, Storage, Critical, "1m", "clusterctl node ls",
        "Many disks stopped answering at once. The power or the network may have failed.",
        "De nombreux disques ne répondent plus. Il peut s’agir d’une panne d’électricité ou de réseau.";
    NODE_TWICE, Storage, Warning, "5m", "clusterctl health",
        "Two programs claim to be the same storage server.",
        "Deux programmes se présentent comme le même serveur de stockage.";
    DATA_NEAR_FULL, Storage, Critical, "15m", "clusterctl health",
        "The system disk of a server is almost full.",
        "Le disque système d’un serveur est presque plein.";
    NODE_UNSTEADY, Storage, Warning, "5m", "clusterctl node ls",
        "A storage server stops answering again and again.",
        "Un serveur de stockage cesse de répondre par intermittence.";
    META_REFUSED, Storage, Critical, "0s", "clusterctl audit ls",
        "A server has sent a forged message. This may be an attack.",
        "Un serveur a envoyé un message falsifié. Il peut s’agir d’une attaque.";
    TIME_HELD_BACK, Storage, Warning, "5m", "clusterctl protect",
        "The clocks have jumped, so deleted files are kept longer than planned.",
        "Les horloges ont fait un bond : les fichiers supprimés sont conservés plus longtemps que prévu.";
    TIME_AHEAD, Storage, Critical, "5m", "clusterctl health",
        "The time of the storage is ahead of the clocks of its servers, and stands still.",
        "L’heure du stockage est en avance sur les horloges de ses serveurs, et n’avance plus.";
    PURGED_EARLY, Storage, Critical, "0s", "clusterctl usage",
        "Space is short, so deleted files were erased earlier than planned.",
        "Faute de place, des fichiers supprimés ont été effacés plus tôt que prévu.";
    CERTIFICATE_ENDS, Storage, Warning, "1h", "clusterctl health",
        "A certificate has to be renewed.",
        "Un certificat doit être renouvelé.";
    BACKUP_OLD, Storage, Warning, "5m", "journalctl --unit cadole-backup",
        "The list of files has not been backed up for more than a day.",
        "La liste des fichiers n’a pas été sauvegardée depuis plus d’un jour.";
    DISK_SLOW, Storage, Warning, "30m", "clusterctl disk ls",
        "A disk is slow.",
        "Un disque est lent.";
    DISK_OFTEN_SLOW, Wear, Warning, "5m", "clusterctl disk show {id}",
        "A disk is slow again and again.",
        "Un disque est souvent lent.";
    DISK_WEARING, Wear, Warning, "5m", "clusterctl disk show {id}",
        "A disk shows signs of wear.",
        "Un disque montre des signes d’usure.";
    DISK_HOT, Wear, Warning, "5m", "clusterctl disk show {id}",
        "A disk is too hot. The cooling may have failed.",
        "Un disque est trop chaud. Le refroidissement est peut-être en panne.";
    DISK_FAILED, Storage, Warning, "5m", "clusterctl disk replace {id} --dry-run",
        "A disk has failed.",
        "Un disque est en panne.";
    DISK_NOT_SERVED, Storage, Warning, "5m", "clusterctl disk ls",
        "A server cannot use one of its disks.",
        "Un serveur ne peut pas utiliser un de ses disques.";
    DISK_GIVEN_UP, Storage, Warning, "5m", "clusterctl disk replace {id}",
        "A disk has to be replaced.",
        "Un disque doit être remplacé.";
    DISK_DAMAGING, Storage, Critical, "5m", "clusterctl disk replace {id} --dry-run",
        "A disk damages the data on it.",
        "Un disque abîme les données qu’il contient.";
    SET_ASIDE, Storage, Critical, "30m", "clusterctl disk ls --json",
        "A part of a file could not be repaired.",
        "Une partie d’un fichier n’a pas pu être réparée.";
    CONTRADICTION, Storage, Critical, "5m", "clusterctl scrub status",
        "The stored parts of a file contradict one another.",
        "Les parties stockées d’un fichier se contredisent.";
    DISK_FULL, Storage, Critical, "5m", "clusterctl rebalance --dry-run",
        "A disk is full.",
        "Un disque est plein.";
    DISK_BACKFILL_FULL, Storage, Warning, "30m", "clusterctl rebalance --dry-run",
        "A disk is too full to help with repairs.",
        "Un disque est trop plein pour servir aux réparations.";
    DISK_NEAR_FULL, Storage, Warning, "30m", "clusterctl rebalance --dry-run",
        "A disk is almost full.",
        "Un disque est presque plein.";
    SPACE_SHORT, Storage, Warning, "1h", "clusterctl whatif --add node",
        "If a whole rack failed, the other disks would have too little room for the repair.",
        "Si une armoire entière tombait en panne, les autres disques manqueraient de place pour la réparation.";
    SHARDS_MISSING, Storage, Info, "1h", "clusterctl status",
        "Some files have fewer spare parts than planned. They are repaired once their disks answer or are replaced.",
        "Certains fichiers sont moins protégés que prévu. Ils sont réparés dès que leurs disques répondent ou sont remplacés.";
    REBUILDING, Storage, Info, "1d", "clusterctl status",
        "Data is being copied to other disks.",
        "Des données sont en cours de copie vers d’autres disques.";
    BELOW_POLICY, Storage, Info, "6h", "clusterctl group ls --problems",
        "Some files are spread over fewer racks than planned. They move once enough racks are available.",
        "Certains fichiers sont répartis sur moins d’armoires que prévu. Ils seront déplacés dès qu’assez d’armoires seront disponibles.";
    TASK_BLOCKED, Tenant, Warning, "1h", "clusterctl task ls",
        "Work that the operators have begun on the storage cannot go on.",
        "Une opération lancée par les exploitants sur le stockage ne peut pas se poursuivre.";
    MASS_DELETION, Tenant, Critical, "0s", "clusterctl tenant freeze {id}",
        "A large part of an organisation’s files was deleted or replaced. This may be an attack.",
        "Une grande partie des fichiers d’une collectivité a été supprimée ou remplacée. Il peut s’agir d’une attaque.";
    MASS_READ, Tenant, Critical, "0s", "clusterctl tenant incident {id}",
        "An unusually large part of an organisation’s files was downloaded. This may be a theft.",
        "Une part inhabituelle des fichiers d’une collectivité a été téléchargée. Il peut s’agir d’un vol.";
    FOREIGN_ADDRESS, Tenant, Warning, "0s", "clusterctl tenant incident {id}",
        "An organisation’s access key was tried from a network where it does not belong. It may be stolen.",
        "Une clé d’accès d’une collectivité a été essayée depuis un réseau non autorisé. Elle a peut-être été volée.";
    TENANT_FROZEN, Tenant, Warning, "0s", "clusterctl health",
        "An organisation is frozen: it can read its files, but cannot change or delete them.",
        "Une collectivité est gelée : elle peut lire ses fichiers, mais ni les modifier ni les supprimer.";
    METADATA_FULL, Tenant, Critical, "1m", "clusterctl usage",
        "Some organisations cannot store new files, because the list of files has no more room.",
        "Certaines collectivités ne peuvent plus enregistrer de fichiers, car la liste des fichiers manque de place.";
    METADATA_NEAR_FULL, Tenant, Warning, "15m", "clusterctl usage",
        "The servers that keep the list of files will need more space.",
        "Les serveurs qui tiennent la liste des fichiers vont avoir besoin de plus de place.";
    DELETED_OVER_LIMIT, Tenant, Critical, "1m", "clusterctl tenant purge {id} --dry-run",
        "An organisation cannot store new files, because its deleted files take too much space.",
        "Une collectivité ne peut plus enregistrer de fichiers, car ses fichiers supprimés occupent trop de place.";
    DELETED_NEAR_LIMIT, Tenant, Warning, "15m", "clusterctl tenant purge {id} --dry-run",
        "The deleted files of an organisation take more than half of the space that is allowed for them.",
        "Les fichiers supprimés d’une collectivité occupent plus de la moitié de la place qui leur est accordée.";
    KEY_SUSPENDED, Tenant, Warning, "0s", "clusterctl health",
        "An access key is suspended, so the program that uses it is refused.",
        "Une clé d’accès est suspendue : le programme qui l’utilise est refusé.";
    KEY_ENDS, Tenant, Warning, "1h", "clusterctl health",
        "An access key has to be replaced.",
        "Une clé d’accès doit être remplacée.";
    VAULT_BEHIND, Tenant, Warning, "15m", "clusterctl vault status",
        "The copy at the second site is incomplete, or more than a day old.",
        "La copie sur le second site est incomplète, ou date de plus d’un jour.";
    VAULT_MASS_CHANGE, Tenant, Critical, "0s", "clusterctl vault status",
        "Many files of an organisation were deleted or replaced at the main site. This may be an attack. Their earlier copies are kept.",
        "De nombreux fichiers d’une collectivité ont été supprimés ou remplacés sur le site principal. Il peut s’agir d’une attaque. Leurs copies antérieures sont conservées.";
    VAULT_CONFLICT, Tenant, Critical, "0s", "clusterctl vault status",
        "The main site has changed or lost a file that must not change. This may be an attack. Its earlier copy is kept.",
        "Le site principal a modifié ou perdu un fichier qui ne doit pas changer. Il peut s’agir d’une attaque. Sa copie antérieure est conservée.";
    VAULT_GAP, Tenant, Critical, "0s", "clusterctl vault status",
        "The main site could not read some files, so the second site has no copy of them. All other files are copied.",
        "Le site principal n’a pas pu lire certains fichiers\u{a0}: le second site n’en a donc pas de copie. Tous les autres fichiers sont copiés.";
    VAULT_KEYS_CHANGED, Tenant, Warning, "1h", "clusterctl vault status",
        "The main site has changed its encryption key. The operators have to check that they can still open the copy.",
        "Le site principal a changé de clé de chiffrement. Les exploitants doivent vérifier qu’ils peuvent encore ouvrir la copie.";
    VAULT_PAUSED, Tenant, Warning, "5m", "clusterctl vault status",
        "The main site was restored or replaced. Nothing is copied until an operator agrees.",
        "Le site principal a été restauré ou remplacé. Rien n’est copié sans l’accord d’un exploitant.";
    FULL_DISKS_UNDECIDED, Notice, Warning, "1h", "clusterctl protect full-disks refuse-writes",
        "When the disks fill up, deleted files are erased early. The operators have to confirm or change this.",
        "Si les disques se remplissent, les fichiers supprimés sont effacés plus tôt. Les exploitants doivent confirmer ou changer ce réglage.";
    MAINTENANCE, Notice, Info, "0s", "clusterctl maintenance ls",
        "The operators have announced work on a storage server.",
        "Les exploitants ont annoncé une intervention sur un serveur de stockage.";
    TASK_PAUSED, Notice, Info, "1d", "clusterctl task ls",
        "The operators have paused the copying of data between disks.",
        "Les exploitants ont suspendu la copie des données entre les disques.";
    NODES_LIMITED, Notice, Info, "1h", "clusterctl node limit",
        "The operators have slowed down the copying of data between disks.",
        "Les exploitants ont ralenti la copie des données entre les disques.";
    SMART_STALE, Notice, Warning, "1h", "clusterctl health",
        "The wear of some disks is no longer measured.",
        "L’usure de certains disques n’est plus mesurée.";
    VAULT_NO_DRILL, Notice, Warning, "1h", "clusterctl vault status",
        "The operators have never checked that they can open the encrypted copy.",
        "Les exploitants n’ont jamais vérifié qu’ils peuvent ouvrir la copie chiffrée.";
    PURGES_HELD, Notice, Warning, "5m", "clusterctl meta salvage --dry-run",
        "The list of files was restored from a backup. Newer files can be salvaged for a limited time, during which nothing is erased.",
        "La liste des fichiers a été restaurée. Les fichiers plus récents sont récupérables pendant un temps limité, durant lequel rien n’est effacé.";
    NO_BACKUP, Notice, Warning, "1d", "systemctl enable --now cadole-backup.timer",
        "No backup of the list of files is recorded.",
        "Aucune sauvegarde de la liste des fichiers n’est enregistrée.";
    DRILL_OLD, Notice, Warning, "1d", "journalctl --unit cadole-drill",
        "No recent test shows that the backup can be restored.",
        "Aucun essai récent ne montre que la sauvegarde peut être restaurée.";
    QUOTA_NEAR_FULL, Notice, Warning, "30m", "clusterctl usage",
        "An organisation is near its limit, or has reached it. At the limit, it cannot store new files.",
        "Une collectivité approche de son quota, ou l’a atteint. Au quota, elle ne peut plus enregistrer de fichiers.";
    GATEWAY_SILENT, Notice, Warning, "5m", "systemctl status cadole-s3",
        "A gateway, through which programs reach their files, does not answer.",
        "Une passerelle, par laquelle les programmes accèdent à leurs fichiers, ne répond pas.";
    GATEWAY_OLD, Notice, Warning, "1h", "systemctl restart cadole-s3",
        "A gateway has not been upgraded, so a theft of files through it would not be noticed.",
        "Une passerelle n’a pas été mise à jour, si bien qu’un vol de fichiers par son biais passerait inaperçu.";
    SEALING_KEY_MISSING, Notice, Warning, "1m", "clusterctl s3 sealing-key status",
        "A gateway lacks the current encryption key, so programs cannot reach their files through it.",
        "Une passerelle n’a pas la clé de chiffrement actuelle : les programmes ne peuvent pas y accéder à leurs fichiers.";
    ROTATION_UNFINISHED, Notice, Warning, "1d", "clusterctl s3 sealing-key status",
        "The main encryption key is being replaced. The operators have to finish this.",
        "La clé de chiffrement principale est en cours de remplacement. Les exploitants doivent terminer cette opération.";
    ERASURE_UNFINISHED, Notice, Warning, "1d", "clusterctl s3 sealing-key status",
        "The key of an organisation was erased. The operators still have to replace the main encryption key.",
        "La clé d’une collectivité a été effacée. Les exploitants doivent encore remplacer la clé de chiffrement principale.";
    RACK_SPLIT, Notice, Warning, "1h", "clusterctl node ls",
        "One rack seems to be known under two names. Its failure could then lose files.",
        "Une armoire semble connue sous deux noms. Sa panne pourrait alors faire perdre des fichiers.";
    META_IN_ONE_RACK, Notice, Warning, "1h", "clusterctl meta ls",
        "Too many of the servers that keep the list of files stand in one rack.",
        "Trop de serveurs qui tiennent la liste des fichiers se trouvent dans la même armoire.";
    META_AT_ONE_SITE, Notice, Warning, "1h", "clusterctl meta ls",
        "The files are stored at several sites, but the servers that keep their list depend on one site.",
        "Les fichiers sont stockés sur plusieurs sites, mais les serveurs qui en tiennent la liste dépendent d’un seul site.";
    META_RACK_UNKNOWN, Notice, Info, "1d", "clusterctl meta ls",
        "It is not known in which racks the servers stand that keep the list of files.",
        "On ignore dans quelles armoires se trouvent les serveurs qui tiennent la liste des fichiers.";
    SAFER_DOMAIN, Notice, Warning, "1d", "clusterctl health",
        "The hardware would allow files to survive larger failures. An operator has to switch this on.",
        "Le matériel permettrait aux fichiers de survivre à des pannes plus larges. Un exploitant doit l’activer.";
    RACK_RESERVE_SHORT, Notice, Info, "1d", "clusterctl whatif --add node",
        "One rack is still too small to help with the repair if a whole other rack failed.",
        "Une armoire est encore trop petite pour servir à la réparation si une autre armoire tombait en panne.";
    DISK_TOO_SMALL, Notice, Warning, "15m", "clusterctl health",
        "A disk is too small for the parts of large files.",
        "Un disque est trop petit pour les parties des gros fichiers.";
    GROUPS_CROWDED, Notice, Info, "1d", "clusterctl rebalance --dry-run",
        "Some files could be spread over more racks or servers. An operator has to rebalance the data.",
        "Certains fichiers pourraient être répartis sur plus d’armoires ou de serveurs. Un exploitant doit rééquilibrer les données.";
    NO_SLOTS, Notice, Info, "1d", "clusterctl rebalance --dry-run",
        "New disks are not used yet. An operator has to rebalance the data.",
        "De nouveaux disques ne servent pas encore. Un exploitant doit rééquilibrer les données.";
}
