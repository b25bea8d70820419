//! The words of bills. They come from the meter names in Azure's Retail Prices API, the usage types in AWS's Price List
//! API, and the SKU descriptions in Google's Cloud Billing Catalog. None of these publishes a grammar.

// The words and abbreviations for each token type.
pub(crate) const INPUTS: &[&str] = &["input", "inputs", "inp", "inpt"];
pub(crate) const OUTPUTS: &[&str] = &["output", "outputs", "outp", "outpt", "otpt", "opt", "out"];
pub(crate) const CACHES: &[&str] = &["cache", "cached", "caching", "cchd", "ccchd", "cched", "cch", "cd"];
pub(crate) const WRITES: &[&str] = &["write", "writes", "creation", "wr", "wrt"];

/// Other words that say how usage is billed, and not which model it is.
#[rustfmt::skip]
const BILLING_WORDS: &[&str] = &[
    // What is counted.
    "in", "prompt", "response", "completion", "read", "token", "tokens", "count", "unit", "units", "characters",
    "requests", "prediction", "predictions", "inference", "paygo", "usage",
    // Service tiers.
    "batch", "btch", "flex", "fl", "priority", "pp", "standard", "std", "latency", "mantle", "dev",
    // Context lengths.
    "short", "shortco", "sh", "shco", "long", "longco", "lo", "loco", "lg", "lgco", "lctx", "context",
    // Where the model runs.
    "global", "glbl", "gl", "regional", "region", "regnl", "rgnl", "rgn", "rg", "cross", "data", "datazone", "dzone",
    "dzn", "dz",
    // Fees.
    "provisioned", "reserved", "customization", "storage", "hosting", "training", "tuning",
    // Connecting words.
    "for", "per", "with", "on", "model", "models",
];

/// The first words of model names. Azure's meters omit them, because the product's name has them.
#[rustfmt::skip]
const BRANDS: &[&str] = &[
    "gpt", "claude", "gemini", "gemma", "llama", "grok", "deepseek", "mistral", "qwen", "phi", "nova", "titan", "kimi",
    "glm", "minimax", "mai", "fw", "command", "jamba",
];

/// Words that are ignored in a name, such as companies. Azure's `Rsng` (reasoning) marks the plain GPT-5, as opposed
/// to GPT-5 Chat.
#[rustfmt::skip]
pub(super) const FILLERS: &[&str] = &[
    "openai", "anthropic", "amazon", "aws", "google", "meta", "microsoft", "azure", "cohere", "xai", "moonshot",
    "moonshotai", "zai", "nvidia", "writer", "twelvelabs", "ai", "api", "text", "ga", "latest", "maas", "hf", "rsng",
    "native", "generation",
];

/// Words that a bill or a model's ID may leave out.
pub(super) const QUALIFIERS: &[&str] = &["preview", "exp", "beta", "instruct", "it", "thinking", "vision"];

/// Words that can name a model, as in `gpt-4o-audio`, or only the kind of its tokens.
pub(crate) const MODALITIES: &[&str] = &["audio", "image", "video", "speech"];

/// Words in the names of models that bill several modalities.
pub(super) const MULTIMODAL: &[&str] =
    &["realtime", "live", "transcribe", "tts", "multimodal", "sonic", "omni", "embed"];

const ABBREVIATIONS: &[(&str, &[&str])] = &[
    ("aud", &["audio"]),
    ("ds", &["deepseek"]),
    ("embedding", &["embed"]),
    ("embeddings", &["embed"]),
    ("img", &["image"]),
    ("mm", &["multimodal"]),
    ("mn", &["mini"]),
    ("omini", &["o", "mini"]),
    ("prvw", &["preview"]),
    ("routers", &["router"]),
    ("rt", &["realtime"]),
    ("sp", &["speciale"]),
    ("tcrb", &["transcribe"]),
    ("trscb", &["transcribe"]),
    ("txt", &["text"]),
];

/// Two adjacent words, and the one word that replaces them. Most undo a split at a capital, as in `DeepSeek`.
const PAIRS: &[([&str; 2], &str)] = &[
    (["ai", "21"], "ai"),
    (["deep", "seek"], "deepseek"),
    (["mini", "max"], "minimax"),
    // Azure bills Phi-4-multimodal as `Phi-4-Mini MM`.
    (["mini", "multimodal"], "multimodal"),
    (["multi", "modal"], "multimodal"),
    (["non", "cached"], "uncached"),
    (["open", "ai"], "openai"),
    (["real", "time"], "realtime"),
    (["twelve", "labs"], "twelvelabs"),
    (["x", "ai"], "xai"),
];

/// The words and numbers of a text, in lower case and without abbreviations of names: `GPT-4o RtAud` has `gpt`, `4`,
/// `o`, `realtime` and `audio`.
pub(crate) fn words(text: &str) -> Vec<String> {
    let mut words = Vec::<String>::new();
    for word in split(&text.replace('+', " plus ")) {
        let own = [word.as_str()];
        let abbreviation = ABBREVIATIONS.iter().find(|(short, _)| *short == word);
        for &word in abbreviation.map_or(&own[..], |(_, long)| long) {
            let previous = words.last().map_or("", String::as_str);
            if let Some((_, joined)) = PAIRS.iter().find(|(pair, _)| *pair == [previous, word]) {
                words.pop();
                words.push((*joined).to_owned());
            } else if word == "co" && previous.starts_with(char::is_alphabetic) {
                // Azure shortens `ShortCo` and `LongCo` in several ways, to fit the length of a meter's name.
                words.pop();
                words.push("context".to_owned());
            } else {
                words.push(word.to_owned());
            }
        }
    }
    words
}

/// A word ends at punctuation, between a letter and a digit, and before a capital that follows a small letter.
fn split(text: &str) -> Vec<String> {
    let mut words = Vec::<String>::new();
    let mut last = ' ';
    for next in text.chars() {
        if next.is_alphanumeric() {
            let continues = last.is_alphanumeric()
                && last.is_numeric() == next.is_numeric()
                && !(last.is_lowercase() && next.is_uppercase());
            match words.last_mut() {
                Some(word) if continues => word.extend(next.to_lowercase()),
                _ => words.push(next.to_lowercase().collect()),
            }
        }
        last = next;
    }
    words
}

/// Whether one of `words` is in `list`.
pub(crate) fn has_any(words: &[String], list: &[&str]) -> bool {
    words.iter().any(|word| list.contains(&word.as_str()))
}

pub(crate) fn is_brand(word: &str) -> bool {
    BRANDS.contains(&word)
}

/// Whether a word ends the name of a model in a description.
pub(super) fn is_billing_word(word: &str) -> bool {
    [INPUTS, OUTPUTS, CACHES, WRITES, BILLING_WORDS].iter().any(|list| list.contains(&word))
}
