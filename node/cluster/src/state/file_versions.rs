//! Orders the configuration files that nodes load, so that a node with old files cannot undo newer ones.
//!
//! Each node loads its own copy of the files, and during a rollout the copies differ. Files have no order of their own,
//! so the cluster numbers each *version* (one content of all files) when it first takes effect. Each node has a
//! *position*: the number of the version that it has reached.
//!
//! For example, take the versions 1, 2 and 3. If a node at position 1 loads version 2, it is only catching up, and
//! version 3 stays in effect. If a node at position 3 loads version 2, that is a revert, which becomes version 4.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

/// The oldest versions are forgotten beyond this number.
const MAX_VERSIONS: usize = 10_000;

/// Identifies the contents of a node's files, whatever their names. Both values are keyed hashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// The hash of the documents' text.
    pub text: u64,
    /// The hash of the text without its comments and layout, together with the values of its variables.
    pub content: u64,
}

/// A proposal: a node has loaded its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesLoaded {
    /// The node's ID.
    pub node: u64,
    /// `None` if the node no longer has files.
    pub digest: Option<Digest>,
    /// Whether the files have taken effect, which makes them the newest version.
    pub is_applied: bool,
}

/// How the files that a node loads relate to the cluster's versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The cluster knows no version yet.
    Unordered,
    /// Other nodes have already gone past these files, and the node is only catching up.
    Superseded,
    /// They have the text of the newest version. Their variables may be new, as after the rotation of a key.
    Newest,
    /// No node has had them, or the node itself has gone past them and reverts to them.
    New,
}

/// The files that one node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NodeFiles {
    digest: Digest,
    /// The number of the version that the node has reached.
    position: u64,
}

/// The versions, and each node's place among them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileVersions {
    /// Each version with its number, oldest first. A revert repeats a digest.
    versions: VecDeque<(u64, Digest)>,
    nodes: BTreeMap<u64, NodeFiles>,
}

impl FileVersions {
    /// The version that took effect last.
    pub fn newest(&self) -> Option<Digest> {
        self.versions.back().map(|(_, digest)| *digest)
    }

    /// The files that a node has last reported.
    pub fn of_node(&self, node: u64) -> Option<Digest> {
        self.nodes.get(&node).map(|files| files.digest)
    }

    /// Classifies the files that `node` is loading.
    pub fn standing(&self, node: u64, digest: Digest) -> Standing {
        let Some(newest) = self.newest() else { return Standing::Unordered };
        let position = self.nodes.get(&node).map_or(0, |files| files.position);
        let mut ahead = self.versions_after(position);
        if digest.text != newest.text {
            let is_catching_up = ahead.any(|(_, version)| version.text == digest.text);
            return if is_catching_up { Standing::Superseded } else { Standing::New };
        }

        // The text is the newest, but the values of its variables may be those of a superseded version.
        let has_old_variables = digest != newest && ahead.any(|(_, version)| *version == digest);
        if has_old_variables { Standing::Superseded } else { Standing::Newest }
    }

    /// The nodes whose files are not the newest.
    pub fn differing_nodes(&self) -> impl Iterator<Item = u64> {
        // Variables are left out, because some nodes may lack a provider's key on purpose.
        let newest = self.newest().map(|digest| digest.text);
        let differing =
            self.nodes.iter().filter(move |(_, files)| newest.is_some_and(|text| text != files.digest.text));
        differing.map(|(node, _)| *node)
    }

    /// Applies a report. First drops the nodes for which `is_known` is false, which have left the cluster.
    pub(super) fn record(&mut self, loaded: FilesLoaded, is_known: impl Fn(u64) -> bool) {
        self.nodes.retain(|node, _| is_known(*node));
        let Some(digest) = loaded.digest else {
            self.nodes.remove(&loaded.node);
            return;
        };
        if loaded.is_applied && self.newest() != Some(digest) {
            self.versions.push_back((self.newest_number() + 1, digest));
            if self.versions.len() > MAX_VERSIONS {
                self.versions.pop_front();
            }
        }
        let position = self.position_after(loaded.node, digest);
        self.nodes.insert(loaded.node, NodeFiles { digest, position });
    }

    /// A node's position once it has loaded these files. Unless they are the newest version, this is the first later
    /// version that matches them, exactly or else by text. Without a match, the position does not change.
    fn position_after(&self, node: u64, digest: Digest) -> u64 {
        if self.newest() == Some(digest) {
            return self.newest_number();
        }
        let earlier = self.nodes.get(&node);
        let position = earlier.map_or(0, |files| files.position);
        if earlier.is_some_and(|files| files.digest == digest) {
            return position;
        }
        let exact = self.versions_after(position).find(|(_, version)| *version == digest);
        let found =
            exact.or_else(|| self.versions_after(position).find(|(_, version)| version.text == digest.text));
        found.map_or(position, |(number, _)| *number)
    }

    /// The versions that a node at `position` has not reached yet, oldest first.
    fn versions_after(&self, position: u64) -> impl Iterator<Item = &(u64, Digest)> {
        self.versions.iter().filter(move |(number, _)| *number > position)
    }

    fn newest_number(&self) -> u64 {
        self.versions.back().map_or(0, |(number, _)| *number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollout_moves_only_forward_and_a_revert_applies() {
        #[rustfmt::skip]
        let steps = [
            // node  text  variable  superseded  differing      why
            (1,      1,    0,        false,      vec![],        "the first files"),
            (2,      1,    0,        false,      vec![],        "the same files"),
            (1,      2,    0,        false,      vec![2],       "a rollout begins"),
            (1,      3,    0,        false,      vec![2],       "the next one overtakes it"),
            (2,      2,    0,        true,       vec![2],       "the first rollout arrives late"),
            (3,      1,    0,        true,       vec![2, 3],    "a new node with old files"),
            (4,      1,    7,        true,       vec![2, 3, 4], "also with other variables"),
            (2,      3,    0,        false,      vec![3, 4],    "the second rollout arrives"),
            (2,      2,    0,        false,      vec![1, 3, 4], "a revert"),
            (2,      2,    8,        false,      vec![1, 3, 4], "a rotated key"),
            (1,      2,    0,        true,       vec![3, 4],    "the revert arrives with the old key"),
        ];
        let mut versions = FileVersions::default();
        for (node, text, variable, is_superseded, differing, why) in steps {
            let digest = Digest { text, content: text * 100 + variable };
            assert_eq!(versions.standing(node, digest) == Standing::Superseded, is_superseded, "{why}");
            versions.record(FilesLoaded { node, digest: Some(digest), is_applied: !is_superseded }, |_| true);
            assert_eq!(versions.differing_nodes().collect::<Vec<_>>(), differing, "{why}");
        }

        versions.record(FilesLoaded { node: 3, digest: None, is_applied: false }, |node| node != 4);
        assert_eq!(versions.differing_nodes().count(), 0, "one has no files, and one was removed");
    }
}
