//! The dimensions of the table, and a set of cases in which every possible pair of values occurs.

use tollgate_harness::formats::Format;
use tollgate_harness::mock::Framing;

const ENDPOINTS: [Format; 9] = [
    Format::Chat,
    Format::Responses,
    Format::Messages,
    Format::Gemini,
    Format::Cohere,
    Format::Embeddings,
    Format::Completions,
    Format::Images,
    Format::Transcriptions,
];
const FRAMINGS: [Framing; 4] = [Framing::Length, Framing::Chunked, Framing::Close, Framing::Gzip];
const BUDGETS: [Budget; 3] = [Budget::None, Budget::Ample, Budget::Scarce];
/// Adjacent sizes lie on either side of a buffer size in the request path.
#[rustfmt::skip]
const SIZES: [usize; 11] = [
    100,        // 1 KiB: a step of decompression
    4_000,      // 8 KiB: the tail that is searched for usage, an encoder's first buffer
    12_000,     // 16 KiB: batched writes, prompts that are counted inline, an HTTP/2 frame
    40_000,     // 64 KiB: the read buffer, an HTTP/2 window
    100_000,    // 128 KiB: unsent bytes in a socket
    200_000,
    261_000,    // 256 KiB: the read-ahead, the output that is kept of a Responses stream
    263_000,    // 408 KiB: hyper's read buffer
    600_000,    // 1 MiB: the memory that is allocated for an announced body
    1_100_000,  // 4 MiB: events that are held back
    20_000_000,
];
const DIMENSIONS: usize = 8;
const VALUES: [usize; DIMENSIONS] = [ENDPOINTS.len(), SIZES.len(), FRAMINGS.len(), BUDGETS.len(), 2, 2, 2, 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Budget {
    None,
    Ample,
    /// Enough for the request, but too little to reserve its cheap upper bound.
    Scarce,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) client: Format,
    pub(super) backend: Format,
    /// Size of the prompt and of the response payload.
    pub(super) size: usize,
    pub(super) framing: Framing,
    pub(super) budget: Budget,
    pub(super) stream: bool,
    pub(super) client_h2: bool,
    pub(super) backend_h2: bool,
}

/// Scans all combinations with a decreasing threshold, and takes each one that covers at least that many new pairs.
pub(super) fn pairwise() -> Vec<Case> {
    let combinations = (0..VALUES.iter().product()).map(|mut number: usize| {
        VALUES.map(|count| {
            let value = number % count;
            number /= count;
            value
        })
    });
    let possible: Vec<_> = combinations.filter_map(|values| Some((case(values)?, pairs(values)))).collect();
    let mut is_covered = vec![false; (DIMENSIONS * SIZES.len()).pow(2)];
    let mut cases = Vec::new();
    for threshold in (1..=possible[0].1.len()).rev() {
        for (case, pairs) in &possible {
            if pairs.iter().filter(|pair| !is_covered[**pair]).count() >= threshold {
                for pair in pairs {
                    is_covered[*pair] = true;
                }
                cases.push(*case);
            }
        }
    }
    cases
}

/// Returns an ID for each pair of the given values.
fn pairs(values: [usize; DIMENSIONS]) -> Vec<usize> {
    let id = |dimension: usize| dimension * SIZES.len() + values[dimension];
    (0..DIMENSIONS).flat_map(|a| (0..a).map(move |b| id(a) * DIMENSIONS * SIZES.len() + id(b))).collect()
}

/// None if the combination does not exist.
fn case([endpoint, size, framing, budget, flags @ ..]: [usize; DIMENSIONS]) -> Option<Case> {
    let [translated, stream, client_h2, backend_h2] = flags.map(|flag| flag == 1);
    let client = ENDPOINTS[endpoint];
    let framing = FRAMINGS[framing];
    let backend = if !translated {
        client
    } else if client == Format::Embeddings {
        Format::CohereEmbeddings
    } else {
        let others = [Format::Chat, Format::Messages, Format::Gemini, Format::Cohere].into_iter();
        let other = others.filter(|other| other.schema() != client.schema()).cycle().nth(size);
        other.filter(|_| Format::CONVERSATIONS.contains(&client))?
    };
    let exists = !(stream && client == Format::Embeddings || backend_h2 && framing == Framing::Close);
    exists.then_some(Case {
        client,
        backend,
        size: SIZES[size],
        framing,
        budget: BUDGETS[budget],
        stream,
        client_h2,
        backend_h2,
    })
}
