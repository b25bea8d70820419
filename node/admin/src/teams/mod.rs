//! Lists teams, and writes their Team resources, Budgets and members from forms.

mod edit;
mod limits;
mod list;
mod user_file;
mod users;

pub(super) use self::edit::{check_upgraded, key_of, team_manifest};
pub(super) use self::edit::{remove, set, set_override};
pub(super) use self::list::{list, members};
pub(super) use self::users::import_users;
