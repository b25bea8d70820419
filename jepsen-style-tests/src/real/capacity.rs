//! `real capacity`: runs a scenario of `capacity_sim` on three real nodes, and prints what the clients and the provider
//! saw.

use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tollgate_mock_provider::rate_limit::{Demand, RateLimit, Vendor};

use super::client::{self, RequestSpec};
use super::fleet::Fleet;
use super::hosts::{Testbed, client_address, provider_address};
use super::network::{Endpoints, Network};
use super::{machine, manifest, single, startup};
use crate::capacity_sim::{
    FAULT_AT_MS, Limits, MEASURED_MS, NODES, Outage, Outcome, PARTITION_MS, Scenario, TeamOutcome,
    WARM_UP_MS, ratio, table,
};
use crate::world::rng::Rng;

/// The first argument.
pub(super) const COMMAND: &str = "capacity";
const USAGE: &str = "real capacity VENDOR VARIATION priority|shares [BATCH.csv CHAT.csv]";
const STEP_MS: u64 = 5;
const TIMEOUT: Duration = Duration::from_mins(1);

/// A request that has ended. Its status is `None` if its connection broke.
struct Ended {
    team: usize,
    demand: Demand,
    status: Option<u16>,
    arrived_ms: u64,
    /// When the provider would have had to begin with it.
    began_ms: u64,
}

/// `args` starts with [`COMMAND`].
pub(super) async fn main(args: &[String]) -> Result<u8, String> {
    let (scenario, name) = parse(&args[1..]).map_err(|message| format!("{message}\n{USAGE}"))?;
    let Some(pid) = single::outer_pid() else {
        machine::check_prerequisites()?;
        return single::run_on_new_hosts(NODES, args.iter().map(Into::into).collect()).await;
    };
    let testbed = Testbed {
        network: Network::new(&pid, NODES),
        nodes: NODES,
        distance_ms: if scenario.round_trip_ms > 10 { scenario.round_trip_ms / 2 } else { 0 },
        is_idle: false,
        binary: machine::binary(None)?,
        older: None,
        faketime: None,
        slow_disks: None,
        planted: None,
        directory: machine::output_dir(None, &pid)?,
    };
    let outcome = run(&scenario, &testbed).await?;
    let has_two_backlogs = scenario.teams[0].weight > 1;
    let row = if has_two_backlogs {
        table::row(&args[1], &name, None, Some(outcome.share(0)))
    } else {
        table::row(&args[1], &name, Some(&outcome), None)
    };
    println!("{row}");
    println!("logs in {}", testbed.directory.display());
    Ok(0)
}

fn parse(args: &[String]) -> Result<(Scenario, String), String> {
    let [vendor, name, goal, traces @ ..] = args else { return Err("expected three arguments".to_owned()) };
    let vendor = format!("{vendor}:rpm=1").parse::<RateLimit>().map_err(|error| error.to_string())?.vendor;
    let variations = table::variations(&table::base(vendor, table::read_traces(traces)?.as_ref()));
    let Some((_, scenario)) = variations.iter().find(|(known, _)| known == name) else {
        return Err(format!(
            "expected one of {:?}",
            variations.iter().map(|(name, _)| name).collect::<Vec<_>>()
        ));
    };
    match goal.as_str() {
        "priority" => Ok((scenario.clone(), name.clone())),
        "shares" => Ok((table::with_two_backlogs(scenario), name.clone())),
        other => Err(format!("expected priority or shares, got {other}")),
    }
}

async fn run(scenario: &Scenario, testbed: &Testbed) -> Result<Outcome, String> {
    let limits = ["rpm", "tpm", "otpm"].iter().zip(scenario.provider.per_minute);
    let limits: Vec<_> = limits.filter_map(|(name, limit)| Some(format!("{name}={}", limit?))).collect();
    let rate_limit = format!("{:?}:{}", scenario.provider.vendor, limits.join(",")).to_lowercase();
    let _provider = testbed.start_provider(&["--rate", "100", "--rate-limit", &rate_limit])?;
    let (fleet, _relay) =
        startup::start_nodes(testbed, Vec::new(), resources(scenario), Endpoints::Local).await?;
    let start = Instant::now();
    let at = |ms| sleep_until(start + Duration::from_millis(ms));
    let totals_at = async |ms| {
        at(ms).await;
        let response =
            client::send(provider_address(), &RequestSpec::admin("/simulate/stats"), TIMEOUT).await;
        let totals = response.ok_or("the provider did not respond")?.json()["rate_limit"].take();
        Ok::<_, String>(
            ["requests", "tokens", "output_tokens", "refused"].map(|name| totals[name].as_u64().unwrap_or(0)),
        )
    };
    let (ended, before, after, outage) = tokio::join!(
        send_all(scenario, start),
        totals_at(WARM_UP_MS),
        totals_at(WARM_UP_MS + MEASURED_MS),
        inject(scenario.outage, &fleet, start),
    );
    let before = before?;
    let after = after?;
    let () = outage?;
    let [requests, tokens, output, refused] = std::array::from_fn(|index| after[index] - before[index]);
    let mut teams = vec![TeamOutcome::default(); scenario.teams.len()];
    let is_measured = |ms| (WARM_UP_MS..WARM_UP_MS + MEASURED_MS).contains(&ms);
    for Ended { team, demand, status, arrived_ms, began_ms } in ended {
        let Some(team) = teams.get_mut(team).filter(|_| is_measured(began_ms)) else { continue };
        if status == Some(200) {
            team.tokens += scenario.unlimited().arrive(demand, 0).unwrap_or(0);
            team.waits_ms.push(began_ms.saturating_sub(arrived_ms));
        } else {
            // Requests on a killed node are lost, whatever the capacity.
            team.refused +=
                u64::from(status.is_some() || !matches!(scenario.outage, Some(Outage::LostLeader(_))));
        }
    }
    Ok(Outcome {
        teams,
        used: scenario.used([requests, tokens, output]),
        throttled: ratio(refused, requests + refused),
    })
}

async fn inject(outage: Option<Outage>, fleet: &Fleet, start: Instant) -> Result<(), String> {
    sleep_until(start + Duration::from_millis(FAULT_AT_MS)).await;
    match outage {
        None => Ok(()),
        Some(Outage::LostLeader(node)) if fleet.testbed.leader().await != node => {
            Err(format!("node-{node} is not the leader"))
        }
        Some(Outage::LostLeader(node)) => fleet.node(node).await.kill().await,
        Some(Outage::Partition(node)) => {
            let links =
                || (0..NODES).filter(|other| *other != node).flat_map(|other| [(node, other), (other, node)]);
            links().try_for_each(|(from, to)| fleet.testbed.network.block(from, to))?;
            tokio::time::sleep(Duration::from_millis(PARTITION_MS)).await;
            links().try_for_each(|(from, to)| fleet.testbed.network.unblock(from, to))
        }
    }
}

/// Sends at the scenario's rates, without waiting for responses.
async fn send_all(scenario: &Scenario, start: Instant) -> Vec<Ended> {
    let rates = scenario.rates();
    let mut rng = Rng::new(scenario.seed, 6);
    let mut requests = JoinSet::new();
    for now_ms in (0..(WARM_UP_MS + MEASURED_MS) / STEP_MS).map(|step| step * STEP_MS) {
        sleep_until(start + Duration::from_millis(now_ms)).await;
        for (index, per_hour) in rates.iter().enumerate() {
            if !rng.chance(per_hour * STEP_MS, 3_600_000) {
                continue;
            }
            let team = scenario.teams.get(index);
            let demand = rng.pick(&team.unwrap_or(&scenario.teams[0]).sizes).demand();
            let to = team.map(|team| rng.pick(&team.nodes)).map_or_else(provider_address, |node| {
                let is_dead = scenario.outage == Some(Outage::LostLeader(node)) && now_ms >= FAULT_AT_MS;
                client_address((node + usize::from(is_dead)) % NODES)
            });
            let body = body(scenario.provider.vendor, demand, requests.len());
            requests.spawn(async move {
                let latency_ms = demand.duration_ms - 10 * demand.output;
                let spec = RequestSpec {
                    method: "POST",
                    token: &format!("key-of-team{index}"),
                    content_type: "application/json",
                    script: Some(format!("tokens={},latency={latency_ms}ms", demand.output)),
                    body,
                    ..RequestSpec::admin("/v1/chat/completions")
                };
                let status = client::send(to, &spec, TIMEOUT).await.map(|response| response.status);
                let ended_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
                let began_ms = ended_ms.saturating_sub(demand.duration_ms).max(now_ms);
                Ended { team: index, demand, status, arrived_ms: now_ms, began_ms }
            });
        }
    }
    requests.join_all().await
}

/// The number keeps the prompt out of the provider's cache.
fn body(vendor: Vendor, demand: Demand, number: usize) -> String {
    let model = if vendor == Vendor::Bedrock { "claude-simulated" } else { "simulated" };
    let prompt =
        format!("{number}{}", " the old red ox".repeat(usize::try_from(demand.input / 4).unwrap_or(0)));
    json!({"model": model, "max_tokens": demand.max_tokens, "messages": [{"role": "user", "content": prompt}]}).to_string()
}

fn resources(scenario: &Scenario) -> String {
    let mut text = manifest::gateway(&provider_address().to_string());
    text.extend((0..scenario.teams.len()).map(|index| manifest::consumer(&format!("team{index}"), "all")));
    let RateLimit { vendor, per_minute: [requests, tokens, output] } = scenario.provider;
    let limits = match (scenario.limits, vendor) {
        (Limits::None, _) => return text,
        (Limits::Learned, _) => json!({}),
        (Limits::Concurrency(slots), _) => json!({"concurrency": slots}),
        (Limits::Declared, Vendor::Anthropic) => {
            json!({"requestsPerMinute": requests, "inputTokensPerMinute": tokens, "outputTokensPerMinute": output})
        }
        (Limits::Declared, _) => json!({"requestsPerMinute": requests, "tokensPerMinute": tokens}),
    };
    let classes = scenario.teams.iter().enumerate().map(|(index, team)| {
        json!({"match": {"user": format!("team{index}")}, "priority": team.priority, "weight": team.weight})
    });
    let spec = json!({
        "match": {"backends": ["provider"]}, "limits": limits, "classes": classes.collect::<Vec<_>>(),
        "tokenCounting": format!("{vendor:?}").replace("OpenAi", "OpenAI"),
    });
    format!(
        "{text}---\napiVersion: tollgate.dev/v1alpha1\nkind: Capacity\nmetadata: {{name: provider}}\nspec: {spec}\n"
    )
}
