//! Random commands, forms and imports, with names as people type them.

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use serde_json::{Value, json};

use super::site::{BUDGETS, Site, TEAMS, budget};
use super::survey::{ALIASES, Access, MODELS, Survey};

const PROVIDERS: [&str; 2] = ["house", "spare"];
/// Each key is tried at each model after each action, so their number is limited.
const MAX_KEYS: usize = 10;

#[derive(Debug)]
pub(super) enum Request {
    /// The arguments of `tollgate`.
    Command(Vec<String>),
    /// A path of the admin API or of LiteLLM's calls, and a body.
    Form(&'static str, Value),
}

/// Whose policies a new key must have.
#[derive(Debug)]
pub(super) enum Extends {
    Team(&'static str),
    /// All keys of this Consumer.
    Consumer(String),
    /// The key that it replaces. No output excuses a lost policy then.
    Key(String),
}

#[derive(Debug)]
pub(super) struct Action {
    pub(super) request: Request,
    /// Set if the action creates a key.
    pub(super) new_key: Option<Extends>,
}

pub(super) struct Chooser<'a> {
    pub(super) rng: &'a mut StdRng,
    pub(super) site: &'a Site,
    pub(super) survey: &'a Survey,
    /// The action's number, from which new names are made.
    pub(super) step: usize,
}

impl<'a> Chooser<'a> {
    pub(super) fn choose(&mut self) -> Action {
        if self.survey.len() < MAX_KEYS && self.rng.random_ratio(1, 3) {
            let (request, extends) = self.new_key();
            return Action { request, new_key: Some(extends) };
        }
        let request = match self.rng.random_range(0..13) {
            0..3 => self.change_provider(),
            3..7 => self.change_routing(),
            7 | 8 => self.change_team(),
            9 | 10 => self.change_key(),
            _ => self.change_policy(),
        };
        Action { request, new_key: None }
    }

    fn change_provider(&mut self) -> Request {
        let provider = self.pick(&PROVIDERS);
        let count = self.rng.random_range(1..=MODELS.len());
        let models: Vec<&str> = MODELS.sample(self.rng, count).copied().collect();
        match self.rng.random_range(0..8) {
            0 => command(&["backend", "remove", "spare"]),
            1 => Request::Command(self.site.add_provider("spare", &models)),
            2..5 => {
                Request::Form("/v1/providers", json!({"name": provider, "is_update": true, "models": models}))
            }
            _ => Request::Command(
                [self.site.add_provider(provider, &models), vec!["--update".to_owned()]].concat(),
            ),
        }
    }

    fn change_routing(&mut self) -> Request {
        let alias = self.pick(&ALIASES);
        let provider = self.pick(&PROVIDERS);
        let model = self.pick(&MODELS);
        let target = format!("{provider},model={model}");
        match self.rng.random_range(0..8) {
            0 => command(&["backend", "route", alias, "--remove"]),
            1 => command(&["backend", "route", model, "--to", provider]),
            2 => command(&["backend", "route", alias, "--to", &target, "--fallback", "spare,model=m-other"]),
            // The README's model is in a file, so no form can add to its route.
            3 => {
                let (real, _) = &self.survey["alice/key-1"].served["assistant"];
                command(&["backend", "route", alias, "--to", &format!("openai,model={}", real.name)])
            }
            4 | 5 => command(&["backend", "route", alias, "--to", &target]),
            _ => {
                let targets = json!([{"backend": provider, "model": model}]);
                Request::Form("/v1/routing", json!({"name": format!(" {alias}"), "targets": targets}))
            }
        }
    }

    fn change_team(&mut self) -> Request {
        let team = self.pick(&TEAMS);
        let typed = self.typed(team);
        let model = self.pick(&MODELS);
        match self.rng.random_range(0..8) {
            0 => command(&["team", "remove", &typed]),
            1 => command(&["team", "set", &typed, "--label", self.pick(&["tier=gold", "tier="])]),
            2 => command(&["team", "set", &typed, "--models", &format!("{model},a-*")]),
            3 | 4 => command(&["team", "set", &typed, "--alias", &format!("t-pick={model}")]),
            _ => {
                let person = self.pick(&["ann@example.com", "cy@example.com"]);
                let file = format!("email,team\r\n{},{typed}\r\n", self.typed(person));
                command(&["team", "import", &self.site.write("users.csv", &file)])
            }
        }
    }

    /// Gives a key limits that are too ample to bind, or removes them.
    fn change_key(&mut self) -> Request {
        let key = self.editable_key().0.clone();
        let limit = self.pick(&["100000", "none"]);
        match self.rng.random_range(0..3) {
            0 => command(&["key", "update", &key, "--rpm", limit, "--metadata", r#"{"team": "other"}"#]),
            1 => command(&["key", "resume", &key]),
            _ => Request::Form(
                "/v1/keys/update",
                json!({"name": key, "limits": {"tokens_per_minute": 1_000_000_000}}),
            ),
        }
    }

    fn editable_key(&mut self) -> (&'a String, &'a Access) {
        // Alice's key is in a file.
        self.survey.iter().filter(|(key, _)| !key.starts_with("alice/")).choose(self.rng).unwrap()
    }

    fn change_policy(&mut self) -> Request {
        let (name, selection) = self.pick(&BUDGETS);
        match self.rng.random_range(0..6) {
            0 => command(&["rollback"]),
            1 => command(&["delete", "budget", name]),
            2 => command(&["budget", "set", name, "1000", "--team", self.pick(&TEAMS)]),
            3 => command(&["budget", "set", name, "1000", "--model", self.pick(&MODELS)]),
            4 => command(&["prices", "set", self.pick(&MODELS), "--input", "1", "--output", "2"]),
            _ => {
                let narrowed = budget(name, &format!("{selection}, organization: acme"));
                command(&["apply", "-f", &self.site.write("budget.yaml", &narrowed)])
            }
        }
    }

    fn new_key(&mut self) -> (Request, Extends) {
        let team = self.pick(&TEAMS);
        let typed = self.typed(team);
        let person = format!("person-{}@example.com", self.step);
        let (key, access) = self.editable_key();
        let id = format!("cus_N{}", self.step);
        match self.rng.random_range(0..11) {
            0 => (command(&["key", "create", &person, "--team", &typed]), Extends::Team(team)),
            1 => (
                Request::Form("/v1/keys", json!({"consumer": person, "team": typed, "add": {}})),
                Extends::Team(team),
            ),
            2 => {
                let file = self.site.write("users.csv", &format!("email,team\n{person},{typed}\n"));
                (command(&["team", "import", &file, "--keys"]), Extends::Team(team))
            }
            3 | 4 => {
                let name = access.consumer.trim_start_matches("default/");
                let owner = if name.contains("-at-") {
                    self.typed(&name.replace("-at-", "@"))
                } else {
                    name.to_owned()
                };
                (command(&["key", "create", &owner]), Extends::Consumer(access.consumer.clone()))
            }
            5 => (
                command(&["key", "create", "--id", &id, "--team", &typed, "--rpm", "100000"]),
                Extends::Team(team),
            ),
            6 => (
                Request::Form(
                    "/v1/keys/create",
                    json!({"consumer": access.consumer, "id": id, "limits": {"models": ["*"]}}),
                ),
                Extends::Consumer(access.consumer.clone()),
            ),
            7 => (
                Request::Form("/key/generate", json!({"team_id": typed, "models": ["all-proxy-models"]})),
                Extends::Team(team),
            ),
            8 => (Request::Form("/v1/keys/replace", json!({"name": key})), Extends::Key(key.clone())),
            _ => (
                command(&["key", "replace", key, "--until", self.pick(&["0s", "1h"])]),
                Extends::Key(key.clone()),
            ),
        }
    }

    /// A name as somebody might type or paste it.
    fn typed(&mut self, name: &str) -> String {
        match self.rng.random_range(0..4) {
            0 => name.to_owned(),
            1 => name.to_uppercase(),
            2 => name[..1].to_uppercase() + &name[1..],
            _ => format!(" {name} "),
        }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(self.rng).unwrap()
    }
}

fn command(arguments: &[&str]) -> Request {
    Request::Command(arguments.iter().map(|argument| (*argument).to_owned()).collect())
}
