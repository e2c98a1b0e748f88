//! The macros that turn the table of commands into code. Each column becomes a `match` without a wildcard.

/// Expands the whole table: the columns of all commands, and the calls of the requested ones.
macro_rules! commands {
    (
        context: $context:ident;
        requested {$(
            $name:ident($command:pat) {
                call: $text:literal -> $reply:ident, $speaker:ident, $roles:tt,
                handler: $owner:ident::$handler:ident -> $outcome:ident $($columns:tt)*
            }
        )*}
        internal { $($internal:tt)* }
    ) => {
        columns! { $context; $($name($command) { handler: $owner::$handler -> $outcome $($columns)* })* $($internal)* }

        impl Action {
            /// The command that a call asks for, and the conversion of its outcome. `None` for other calls.
            pub fn from_call(call: Call) -> Option<(Self, ToReply)> {
                match call {
                    $(Call::$name(command) => Some((Self::$name(command), reply!($outcome, $name, $reply))),)*
                    _ => None,
                }
            }

            /// The call that asks for the command. `None` if only the leader proposes the command.
            pub fn into_call(self) -> Option<Call> {
                match self {
                    $(Self::$name(command) => Some(Call::$name(command)),)*
                    _ => None,
                }
            }
        }

        /// A pattern for all calls that ask for a command, so that a `match` over calls needs no wildcard.
        #[doc(hidden)]
        #[macro_export]
        macro_rules! any_command {
            () => { $($crate::wire::request::Call::$name(_))|* };
        }

        /// Expands the table of the other calls together with the calls of commands.
        macro_rules! with_commands {
            ($others:tt) => {
                calls! { $others $($name -> $reply, $text, Meta, $speaker, $roles;)* }
            };
        }
        pub(crate) use with_commands;
    };
}

/// Expands the columns that every command has.
macro_rules! columns {
    ($context:ident; $(
        $name:ident($command:pat) {
            handler: $owner:ident::$handler:ident -> $($outcome:ident)|+, id: $id:expr,
            level: $level:expr, audit: $audit:expr, approval: $approval:expr,
        }
    )*) => {
        // A row binds its command once for all columns.
        #[allow(unused_variables)]
        impl Action {
            /// Every command, with empty fields.
            pub fn all() -> Vec<Self> {
                vec![$(Self::$name(wire::$name::default()),)*]
            }

            /// The name of the command in the schema.
            pub fn name(&self) -> &'static str {
                match self { $(Self::$name(_) => stringify!($name),)* }
            }

            /// The id by which a repeat of the command is recognised.
            pub fn command_id(&self) -> Option<&bytes::Bytes> {
                match self { $(Self::$name($command) => $id,)* }
            }

            /// Whether a command of this kind can have stored the outcome.
            pub fn can_have(&self, outcome: &Outcome) -> bool {
                match self { $(Self::$name(_) => matches!(outcome, $(Outcome::$outcome(_))|+),)* }
            }

            /// The level that a server must know to apply the command.
            pub fn level(&self) -> Level {
                match self { $(Self::$name($command) => $level,)* }
            }

            /// The audit record of the command. `None` for the daily work of tenants and of the cluster.
            pub fn audit(&self, $context: AuditContext) -> Option<AuditText> {
                match self { $(Self::$name($command) => $audit,)* }
            }

            /// The consent that the command needs besides the role of its sender.
            pub fn approval(&self) -> Approval<'_> {
                match self { $(Self::$name($command) => $approval,)* }
            }
        }

        /// Calls the handler of a command. The caller has to import the layers and features that the table names.
        #[doc(hidden)]
        #[macro_export]
        macro_rules! call_handler {
            ($state:expr, $tx:expr, $action:expr) => {
                match $action {
                    $($crate::wire::command::Action::$name(command) => $owner::$handler($state, $tx, command),)*
                }
            };
        }
    };
}

/// Makes the [`ToReply`](super::ToReply) for an outcome and a reply.
macro_rules! reply {
    (Done, $name:ident, $reply:ident) => {
        |outcome| matches!(outcome, Outcome::Done(_)).then_some(Reply::$name(wire::$reply {}))
    };
    (Task, $name:ident, $reply:ident) => {
        |outcome| {
            let mut reply = wire::$reply::default();
            let Outcome::Task(task) = outcome else { return None };
            reply.task = Some(task);
            Some(Reply::$name(reply))
        }
    };
    ($outcome:ident, $name:ident, $reply:ident) => {
        |outcome| if let Outcome::$outcome(reply) = outcome { Some(Reply::$name(reply)) } else { None }
    };
}
