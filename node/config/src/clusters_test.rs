//! Tests the registry of Kubernetes clusters.

use super::*;

static NO_NAMESPACES: BTreeSet<String> = BTreeSet::new();

fn applicant<'a>(node: u64, cluster_id: &'a str, region: &'a str) -> Applicant<'a> {
    let platform_namespaces = &NO_NAMESPACES;
    Applicant {
        node,
        cluster_id,
        cluster_name: None,
        region,
        pod: None,
        platform_namespaces,
        takes_over: false,
    }
}

/// Each cluster as `name:nodes:watcher`, with a star for the config cluster.
fn describe(registry: &Registry) -> String {
    let line = |(number, cluster): (ClusterNumber, &KubernetesCluster)| {
        let nodes: String = cluster.nodes.keys().map(u64::to_string).collect();
        let star = if number == registry.config { "*" } else { "" };
        format!("{star}{}:{nodes}:{}", cluster.name, cluster.watcher.unwrap_or(0))
    };
    registry.all().map(line).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_first_cluster_stays_the_config_cluster_until_another_is_promoted() {
    let mut registry = Registry::default();
    #[rustfmt::skip]
    let steps = [
        // node  API server  region  takes over  registry afterwards
        (1,      "a",        "eu",   false,      "*eu:1:1"),
        (2,      "a",        "us",   false,      "*eu:12:1"),                  // one cluster can span regions
        (3,      "b",        "us",   true,       "*eu:12:1 us:3:3"),           // the leader watches only its own
        (2,      "a",        "us",   true,       "*eu:12:2 us:3:3"),
        (2,      "c",        "eu",   false,      "*eu:1:0 us:3:3 eu-3:2:2"),   // rebuilt
        (1,      "c",        "eu",   false,      "*eu::0 us:3:3 eu-3:12:2"),
    ];
    for (node, id, region, takes_over, expected) in steps {
        registry.register(&Applicant { takes_over, ..applicant(node, id, region) });
        assert_eq!(describe(&registry), expected);
    }
    assert_eq!(registry.preference(1, "eu"), [2, 0, 1]);
    assert_eq!(registry.preference(9, "ap"), [0, 1, 2], "a node outside Kubernetes");
    registry.remove_nodes(|node| node == 3);
    assert_eq!(describe(&registry), "*eu::0 eu-3:12:2");
    registry.promote(2);
    assert_eq!(describe(&registry), "*eu-3:12:2");
    registry.remove_nodes(|_| true);
    registry.register(&applicant(4, "b", "us"));
    assert_eq!(describe(&registry), "*eu-3::0 us:4:4");
    assert_eq!(registry.cluster_of(4).unwrap().0, 3, "numbers are not reused");
}

#[test]
fn only_the_watcher_of_the_config_cluster_sets_the_platform_namespaces() {
    let mut registry = Registry::default();
    let platform = BTreeSet::from(["default".to_owned()]);
    registry.register(&Applicant { platform_namespaces: &platform, ..applicant(1, "a", "") });
    registry.register(&applicant(2, "a", ""));
    registry.register(&applicant(3, "b", ""));
    assert_eq!(registry.platform_namespaces, platform);
    assert_eq!(describe(&registry), "*default:12:1 default-2:3:3");
}

#[test]
fn a_node_succeeds_the_older_nodes_of_its_pod() {
    let mut registry = Registry::default();
    let nodes = [
        (1, "a", Some("n/p-0")),
        (2, "a", None),
        (3, "b", Some("n/p-0")),
        (4, "a", Some("n/p-0")),
        (5, "a", None),
    ];
    for (node, id, pod) in nodes {
        registry.register(&Applicant { pod, ..applicant(node, id, "") });
    }
    let predecessors = |node| registry.cluster_of(node).unwrap().1.predecessors(node).collect::<Vec<_>>();
    assert_eq!([1, 3, 4, 5].map(predecessors), [vec![], vec![], vec![1], vec![]]);
}
