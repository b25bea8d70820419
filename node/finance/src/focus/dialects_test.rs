//! Each cloud's way of writing a row. The names follow the clouds' patterns, mostly with models that do not exist.

use super::focus_test::{only_line, read_rows};
use crate::names::{Finder, family};
use crate::reconcile::invoice::Item::{CacheWrite, CachedInput, Fee, Input, OtherUsage, Output};

#[rustfmt::skip]
const MODELS: &[&str] = &[
    "gpt-7", "gpt-7.2", "gpt-7.2-vega", "grok-7.2", "gpt-7o", "gpt-7o-audio-preview", "gpt-7o-mini-realtime-preview",
    "gpt-7o-mini", "o7-mini", "DeepSeek-R7", "MAI-DS-R7", "DeepSeek-V7", "DeepSeek-V7-0101", "Phi-7-mini-instruct",
    "Phi-7-multimodal-instruct", "Llama-7-Ranger-30B-64E-Instruct-FP8", "text-embedding-7-small",
    "us.amazon.nova-7-lite-v1:0", "meta.llama7-2-90b-instruct-v1:0", "meta.llama7-2-3b-instruct-v1:0", "deepseek.v7.2",
    "global.anthropic.claude-opus-7-1-v1", "cohere.command-r-plus-v1:0", "gemini-7-flash-preview",
    "gemini-7-flash-lite", "gemini-7-flash-image", "gemini-3.1-pro-preview", "claude-haiku-7",
];

#[test]
fn each_cloud_names_the_model_and_the_token_type() {
    let azure = |product: &str, sku: &str| {
        ("Microsoft", "Azure AI Services", format!("{product} - {sku} - IN South"), format!("{sku} Tokens"))
    };
    let aws = |usage: &str| {
        (
            "AWS",
            "Amazon Bedrock",
            format!("$1 per 1K tokens for {usage} in EU (Paris)"),
            format!("EUW3-{usage}"),
        )
    };
    let other = |provider, service, text: &str| (provider, service, text.to_owned(), String::new());
    let google = |text| other("Google Cloud", "Vertex AI", text);
    #[rustfmt::skip]
    let rows = [
        (azure("Azure OpenAI GPT7", "7.2 pp cd inp Gl"),           "gpt-7.2", CachedInput),
        (azure("Azure OpenAI GPT7", "72vega ShCo CdWr12h Dz"),     "gpt-7.2-vega", CacheWrite),
        (azure("Azure OpenAI GPT7", "7.2 rigel Opt Gl"),           "", Output), // not the product, and no relative
        (azure("Azure OpenAI GPT7", "7.2 Gl"),                     "gpt-7.2", OtherUsage), // `IN South` is no input
        (azure("Azure Grok Models", "7.2 Outp Glbl"),              "grok-7.2", Output),
        (azure("Azure OpenAI", "gpt-7o-aud-0101-txt Inp"),         "gpt-7o-audio-preview", Input),
        (azure("Azure OpenAI", "gpt7omini-rt-aud0101 Outp"),       "gpt-7o-mini-realtime-preview", Output),
        (azure("Azure OpenAI", "o7 mini 0101 Batch Inp"),          "o7-mini", Input),
        (azure("Azure OpenAI", "gpt-7o-mini-0101-FT-Inp"),         "", Input),
        (azure("Azure OpenAI", "text-embedding-7-small-glbl"),     "text-embedding-7-small", Input),
        (azure("Azure Deepseek Models", "R7 Inp"),                 "DeepSeek-R7", Input),
        (azure("Azure Deepseek Models", "V7 Inp"),                 "DeepSeek-V7", Input),
        (azure("Azure Deepseek Models", "V7-0101 Inp"),            "DeepSeek-V7-0101", Input),
        (azure("Phi", "Phi-7-Mini MM-Audio-In"),                   "Phi-7-multimodal-instruct", Input),
        (azure("Llama models", "Llama 7 Ranger 30B Outp"),         "Llama-7-Ranger-30B-64E-Instruct-FP8", Output),
        (other("Microsoft", "Azure Marketplace", "Claude Haiku 7 - plan - paygo-inference-output-tokens"), "claude-haiku-7", Output),
        (aws("Nova7.0Lite-cache-read-input-token-count"),          "nova-7-lite", CachedInput),
        (aws("Nova7.0Lite-ProvisionedThroughput"),                 "nova-7-lite", Fee),
        (aws("Llama7-2-3B-output-tokens"),                         "llama7-2-3b-instruct", Output),
        (aws("Llama7-2-11B-output-tokens"),                        "", Output),
        (aws("deepseek.v7.2-mantle-input-tokens"),                 "deepseek.v7.2", Input),
        (aws("Claude7.1Opus-input-tokens"),                        "claude-opus-7-1-v1", Input),
        (other("AWS", "Cohere Command R+ (Amazon Bedrock Edition)", "Million Response Tokens"), "command-r-plus", Output),
        (google("Generate content output token count gemini 7 flash lite short input text"), "gemini-7-flash-lite", Output),
        (google("Generate content input token count gemini 7 flash image"), "gemini-7-flash-preview", Input),
        (google("Gemini 7.0 Flash Image Input - Predictions"),     "gemini-7-flash-preview", Input),
        (google("Gemini 7.0 Flash Image Output - Predictions"),    "gemini-7-flash-image", Output),
        (google("Gemini 3.0 Pro Thinking Text Output"),            "gemini-3.1-pro-preview", Output),
        (other("Google Cloud", "Claude Haiku 7", "Claude Haiku 7 — Input Cache Write Tokens (TTL 300 seconds)"), "claude-haiku-7", CacheWrite),
    ];
    let families: Vec<String> = MODELS.iter().map(|model| family(model)).collect();
    let finder = Finder::new(families.iter().map(String::as_str));
    for ((provider, service, text, meter), model, item) in rows {
        // The meter's column is optional.
        for meter in [meter.as_str(), ""] {
            let line = only_line(&[
                ("ProviderName", provider),
                ("ServiceName", service),
                ("ChargeDescription", &text),
                ("SkuMeter", meter),
            ]);
            let found = finder.find(&line.model, &line.hints.spellings).closest.join(" ");
            assert_eq!(
                (found, line.item, line.is_excluded),
                (model.to_lowercase(), item, false),
                "{text} / {meter}"
            );
        }
    }
}

#[test]
fn services_that_are_not_models_are_excluded() {
    #[rustfmt::skip]
    let rows = [
        ("Microsoft",    "Azure AI Search",          "Search - Standard S1",                        true),
        ("Microsoft",    "Azure AI Services",        "Translator Text - S1 - Characters",           true),
        ("Microsoft",    "Azure AI Services",        "Speech - Neural Text To Speech",              true),
        ("Microsoft",    "Azure AI Services",        "Azure OpenAI - Text to Speech",               false),
        ("Microsoft",    "Azure Marketplace",        "Mail Sender - gold - emails",                 true),
        ("Microsoft",    "Azure Marketplace",        "Claude - plan - claude-consumption-units",    false),
        ("Microsoft",    "Azure Reservations",       "Provisioned Managed Global, 1 Year",          false),
        ("AWS",          "Amazon Bedrock AgentCore", "Runtime vCPU",                                true),
        ("AWS",          "AWS Security Token Service", "Input requests",                            true),
        ("Google Cloud", "Vertex AI",                "Vertex AI: Vector Search Index Serving",      true),
        ("Google Cloud", "Mistral Medium 7",         "Mistral Medium 7 Output Tokens",              false),
    ];
    for (provider, service, text, is_excluded) in rows {
        let line =
            only_line(&[("ProviderName", provider), ("ServiceName", service), ("ChargeDescription", text)]);
        assert_eq!((line.is_excluded, line.nano_usd), (is_excluded, 1_500_000_000), "{service}: {text}");
    }
}

#[test]
fn resource_ids_name_the_model_at_aws_and_the_account_at_azure() {
    let arn = "arn:aws:bedrock:us-east-1:123456789012:application-inference-profile/k3xq";
    assert_eq!(only_line(&[("ResourceId", arn)]).hints.resource, "k3xq");

    let id = "/subscriptions/s/resourcegroups/g/providers/microsoft.cognitiveservices/accounts/North";
    let key = |service, text| {
        let row = [
            ("ProviderName", "Microsoft"),
            ("ServiceName", service),
            ("ChargeDescription", text),
            ("ResourceId", id),
        ];
        let key = read_rows(&[&row], |_| {}).unwrap().remove(0).invoice.keys.into_values().next().unwrap();
        (key.identity, key.is_opaque)
    };
    assert_eq!(key("Azure AI Services", "gpt 7 Inp"), (Some("north".to_owned()), false));
    assert_eq!(key("Azure Marketplace", "claude-consumption-units"), (None, true));
}
