//! Every change can be previewed and undone, a mistake stays local, and a restart is not a change.

mod editor;
mod files;
mod history;
mod later_keys;
mod lists;
mod messages;
mod previews;
mod seeded;
mod site;
