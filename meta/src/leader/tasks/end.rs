//! Ends the tasks whose end the state already shows.

use proto::wire;
use state::MetaState;
use state::map::tasks::Job;
use wire::TaskState;
use wire::command::Action;

/// The commands that end these tasks.
pub(crate) fn of_finished_tasks(state: &MetaState) -> Vec<Action> {
    let mut commands = Vec::new();
    for task in state.tasks().active() {
        // The remaining work of other jobs is not in the map, so they end their tasks themselves.
        if matches!(task.job, Job::Drain(_)) && state.is_finished(task) {
            let end = wire::EndTask { id: task.id.0, state: TaskState::Done.into(), reason: String::new() };
            commands.push(Action::EndTask(end));
        }
    }
    commands
}
