//! Families, and the search for models in descriptions.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

#[test]
fn a_family_has_no_prefix_date_or_version() {
    for (model, expected) in [
        ("gpt-4.1-2025-04-14", "gpt-4.1"),
        ("us.anthropic.claude-sonnet-4-5-20250929-v1:0", "claude-sonnet-4-5"),
        ("us.deepseek.r1-v1:0", "deepseek.r1"),
        ("claude-opus-4-1@20250805", "claude-opus-4-1"),
        ("models/Gemini-2.5-Pro", "gemini-2.5-pro"),
        ("claude-3-5-haiku-latest", "claude-3-5-haiku"),
        ("é-latest", "é"),
        ("", ""),
    ] {
        assert_eq!(family(model), expected);
    }
}

#[test]
fn a_description_in_no_known_dialect_names_one_model_or_none() {
    #[rustfmt::skip]
    let finder = Finder::new([
        "gpt-4", "gpt-4o", "gpt-5", "gpt-5-mini", "claude-sonnet-4", "claude-sonnet-4-5", "nova-pro", "gemini-2.5-flash",
        "house-small", "codex-mini",
    ]);
    for (description, expected) in [
        ("Models: gpt-4o-0806-Inp-glbl - US East", "gpt-4o"),
        ("Models: gpt-4o-mini-0718-Inp-glbl", ""),
        ("Models: gpt 4.1 Outp glbl", ""),
        ("Models: GPT 5 Mini outpt Glbl", "gpt-5-mini"),
        ("Models: GPT 5.1 inp Gl", ""),
        ("Models: GPT 5.1 codex mini inp", ""),
        ("Claude Sonnet 4.5: input", "claude-sonnet-4-5"),
        ("USE1-Claude4Sonnet-input-tokens", "claude-sonnet-4"),
        ("Claude Sonnet 5.4", ""),
        ("USE1-NovaPro-output-tokens", "nova-pro"),
        ("Gemini 2.5 Flash GA Text Input - Predictions", "gemini-2.5-flash"),
        ("Gemini 2.5 Flash Lite Text Input - Predictions", ""),
        ("Acme Cloud: house-small input tokens", "house-small"),
    ] {
        assert_eq!(finder.find(description, &[]).closest.join(" "), expected, "{description}");
    }
}

/// Model names are generated, so this tests the rules and not a list.
#[test]
fn a_model_is_found_among_its_relatives_and_never_mistaken_for_one() {
    let mut all = Vec::new();
    for brand in ["gpt", "grok", "gemini"] {
        for version in ["7", "7.2", "8.1"] {
            for variant in ["", "mini", "vega", "vega mini"] {
                all.push((
                    brand,
                    version,
                    variant,
                    format!("{brand}-{version} {variant}").trim().replace(' ', "-"),
                ));
            }
        }
    }
    for seed in 0..2_000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let known: Vec<&str> = all.iter().map(|(.., id)| id.as_str()).filter(|_| rng.random()).collect();
        let (brand, version, variant, id) = all.choose(&mut rng).unwrap();
        let version = if rng.random() { version.replace('.', "") } else { (*version).to_owned() };
        let gap = ["", " ", "-"].choose(&mut rng).unwrap();
        let own_brand = if rng.random() { brand.to_uppercase() } else { String::new() };
        let date = ["", " 0314"].choose(&mut rng).unwrap();
        let tier = ["", "Batch", "pp", "LongCo", "ShCo", "LnCo"].choose(&mut rng).unwrap();
        let meter = format!("{own_brand}{gap}{version}{gap}{variant}{date} {tier} Cd Inp Gl 1M Tokens");

        let found = Finder::new(known.iter().copied())
            .find(&format!("{brand} models - {meter}"), std::slice::from_ref(&meter));
        let expected = if known.contains(&id.as_str()) { id.as_str() } else { "" };
        assert_eq!(found.closest.join(" "), expected, "seed {seed}: {meter}");
    }
}

#[test]
fn any_text_is_searched_without_a_panic() {
    let pieces =
        ["gpt", "4", "o", "v", "a", "b", "0", "2025", "ft", " / ", "-", ".", " ", "é", "٣", "input", "image"];
    for seed in 0..3_000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut text =
            || (0..rng.random_range(0..12)).map(|_| *pieces.choose(&mut rng).unwrap()).collect::<String>();
        let [model, description] = [text(), text()];
        let finder = Finder::new([model.as_str()]);
        for spellings in [Vec::new(), vec![description.clone()]] {
            let found = finder.find(&description, &spellings);
            assert!(found.closest.iter().all(|found| *found == model), "seed {seed}");
        }
    }
}
