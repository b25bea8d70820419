// The parts of the admin API's responses that the console reads. /openapi.json describes all of them.

export type Child = Node | string | number | false | null | undefined | Child[];
export type Query = Record<string, string | number | boolean>;

export interface Me {
  name: string | null;
  role: "admin" | "read-only" | "team-admin" | "member";
  team: string | null;
  user: string | null;
  teams: string[];
  read_content?: boolean;
  expires_ms: number | null;
}

export interface Unanswered {
  name: string;
  why: string;
}
export interface Problem {
  resource: string;
  field: string;
  value: string;
  expected: string;
  severity: string;
  at: Place | null;
}
export interface Place {
  file: string;
  line: number;
}

export interface LedgerRow extends Record<string, unknown> {
  hour?: string;
  day?: string;
  requests: number;
  unpriced_requests: number;
  provisional_requests?: number;
  saved?: { requests: number; cost_nano_usd: number };
  cost_nano_usd: number;
  usage: { total: number; input: number; cached_input: number };
}

export interface Bucket {
  budget: string;
  for: string;
  api_key: string | null;
  counts: string;
  enforcement: string | { Bounded: unknown };
  is_rate: boolean;
  refill: { amount: number; every_ms: number } | null;
  from_ms: number;
  until_ms: number | null;
  allowed: number;
  spent: number;
  forfeited: number;
  left: number;
  points: [number, number][];
  forecast: number | null;
  runs_out_ms: number | null;
}

export interface BudgetSpec extends Record<string, unknown> {
  match?: Record<string, unknown>;
  per?: string[];
  unit?: unknown;
  limit?: string | number;
  window?: { every?: string; rolling?: string; lifetime?: boolean };
}

export interface Resource {
  namespace: string;
  name: string;
  source: string;
  at: Place;
  revision: number;
  status: string;
  object: { metadata?: object; spec?: BudgetSpec };
}

export interface BudgetEffect {
  budget: string;
  counts: string;
  limit_before: number | null;
  limit: number;
  buckets: number;
  exhausted: number;
  fullest: { for: string; spent: number; allowed_before: number; allowed: number }[];
}

export interface Key {
  consumer: string;
  key: string;
  team: string | null;
  user: string | null;
  revoked: boolean;
  lapsed: boolean;
  not_after_ms: number | null;
  last_used: string | null;
  suspended: boolean;
  id: string | null;
  created_ms: number | null;
  limits: KeyLimits;
  spent_nano_usd: number | null;
}

export interface KeyLimits {
  budget: string | null;
  period: string | null;
  requests_per_minute: number | null;
  tokens_per_minute: number | null;
  models: string[];
}

export interface Health {
  state: string;
  reason: string | null;
  error_rate: number | null;
  latency_ms: number | null;
}

export interface Model extends Health {
  id: string;
  mode: string;
  context_window: number | null;
  max_output_tokens: number | null;
  prices: { input: number; cached_input: number | null; output: number } | null;
  health: string;
}

export interface Trial {
  status: number;
  request_id: string;
  duration_ms: number;
  cost_usd: string | null;
  body: {
    choices?: { message: { content: string | null } }[];
    usage?: { total_tokens: number };
    error?: { message: string };
  };
}

type Texts<Names extends string> = Record<Names, string>;

export interface LoggedRequest
  extends Texts<"request_id" | "upstream_request_id" | "consumer" | "team" | "user" | "end_user" | "key" | "session">,
    Texts<
      | "model"
      | "served_model"
      | "route"
      | "backend"
      | "reason"
      | "kind"
      | "message"
      | "method"
      | "path"
      | "budget"
      | "node_name"
    > {
  time_ms: number;
  status: number;
  client: string | null;
  streamed: boolean;
  has_content: boolean;
  duration_us: number;
  first_token_us: number | null;
  admission_us: number | null;
  queue_us: number | null;
  usage: { input: number; cached_input: number; output: number; reasoning: number; is_reported: boolean } | null;
  cost_nano_usd: number | null;
  attempts: number;
  failed_attempts: { backend: string; after_us: number; message: string }[];
  guardrails: Texts<"rule" | "phase" | "result">[];
}

export interface Incident
  extends Texts<"kind" | "reason" | "message" | "request_id" | "consumer" | "model" | "budget"> {
  time_ms: number;
  status: number;
  count: number;
}

export interface ContentEntry extends Texts<"direction" | "extent" | "body"> {
  messages: { role: string; parts: Partial<Texts<"type" | "name" | "content" | "arguments" | "response">>[] }[];
}

export interface Status {
  version: string;
  draining: boolean;
  running_requests: number;
  config: { revision: number; problems: Problem[] };
  backends: (Health & { name: string; usable: boolean; disabled: boolean; keys: { rests_ms: number }[] })[];
  cluster: {
    node: number;
    name: string;
    leader: number | null;
    last_entry: number;
    applied: number;
    nodes: (Texts<"name" | "role" | "duty" | "region" | "zone"> & {
      id: number;
      leader: boolean;
      seen: boolean;
      applied: number | null;
    })[];
  };
}

interface ListPage {
  total: number;
  next?: string;
}

/** The response to a GET request, by path. */
export interface Responses {
  "/auth/config": { login_url: string | null };
  "/v1/me": Me;
  "/v1/status": Status;
  "/v1/ledger": { rows: LedgerRow[]; unmatched: string[]; notes: string[]; missing_regions?: { message: string }[] };
  "/v1/budgets/forecast": ListPage & { now_ms: number; buckets: Bucket[] };
  "/v1/resources": ListPage & { resources: Resource[] };
  "/v1/keys": ListPage & { keys: Key[] };
  "/v1/teams": ListPage & { teams: Team[] };
  "/v1/teams/members": ListPage & { members: { user: string; consumers: string[]; key_count: number }[] };
  "/v1/providers": { providers: Provider[]; presets: Preset[] };
  "/v1/routing": ListPage & { models: RoutedModel[] };
  "/v1/guardrails": { guardrails: (Listed & { summary: string })[] };
  "/v1/mcp-connections": { connections: Connection[] };
  "/v1/mcp-servers": { servers: (Listed & Texts<"route" | "url" | "health">)[] };
  "/v1/models": {
    url: string;
    is_url_configured: boolean;
    needs_key: boolean;
    refused: string | null;
    models: Model[];
    retirements: string[];
  };
  "/v1/requests": { requests: LoggedRequest[]; next: string | null; unanswered: Unanswered[] };
  "/v1/incidents": { incidents: Incident[]; more: boolean; unanswered: Unanswered[] };
  "/v1/history": { revisions: Revision[]; more: boolean };
  "/v1/audit": { changes: (Texts<"by" | "action" | "resource" | "detail"> & { at_ms: number })[]; more: boolean };
  "/v1/regions": {
    name: string;
    nodes: number;
    seen: number;
    voters: number;
    leads: boolean;
    round_trip_ms: number | null;
    alone_s: number | null;
    may_be_lost: boolean;
  }[];
  "/v1/capacities": {
    queues: (Texts<"capacity" | "backend" | "model"> & {
      limits: Record<string, number>;
      waiting: number;
      clears_in_ms: number;
      waits_for: string | null;
    })[];
    unanswered: Unanswered[];
  };
  "/v1/reconciliation/daily": {
    accounts: (Texts<"account" | "since" | "until"> & {
      error: string | null;
      comparison: {
        provider_nano_usd: number;
        ledger_nano_usd: number;
        difference_nano_usd: Record<string, number>;
      } | null;
    })[];
  };
}

export interface ResourceChange extends Texts<"resource" | "action"> {
  fields?: { path: string; before: string | null; after: string | null }[];
}

export interface Revision extends Texts<"by" | "source"> {
  revision: number;
  at_ms: number;
  changes: ResourceChange[];
  total: number;
}

export interface ChangeResult {
  revision: number;
  budgets?: BudgetEffect[];
  resources: ResourceChange[];
  warnings: string[];
  effects?: { summary: string[] };
  manual_steps?: (Texts<"resource" | "owner"> & { manifest: string | null })[];
}

export interface FormResult extends ChangeResult {
  manifest: string;
}

/** One form of a wizard. A step without `submit` only informs. */
export interface Step {
  content: Child;
  /** The text of the button that submits. */
  confirm?: string;
  submit?: (values: FormData) => Promise<Step | "stay" | "done">;
}

export interface Owned {
  source: string;
  is_editable: boolean;
}

export interface Team {
  name: string;
  resource: (Owned & Texts<"namespace" | "name"> & { is_invalid: boolean }) | null;
  models: string[];
  labels: Record<string, string>;
  model_aliases: Record<string, string>;
  member_count: number;
  key_count: number;
  budget: Limit | null;
  member_budget: Limit | null;
}

export interface Limit extends Owned {
  name: string;
  limit: number;
  every: string | null;
  overrides: Override[];
}

export interface Override {
  /** Null for the whole team. */
  user: string | null;
  limit: number;
  until_ms: number | null;
}

export interface ImportedUser extends Texts<"user" | "consumer" | "action"> {
  line: number;
  gets_key: boolean;
  team: string | null;
  key: string | null;
}

export interface ImportResult extends FormResult {
  users: ImportedUser[];
}

export interface Provider extends Owned, Texts<"name" | "namespace" | "url" | "schema" | "health"> {
  preset: string | null;
  has_credential: boolean;
  is_disabled: boolean;
  health_detail: string | null;
  values: Record<string, string>;
  models: string[];
}

export interface Preset extends Texts<"name" | "title"> {
  fields: PresetField[];
}

export interface PresetField extends Texts<"name" | "label" | "placeholder"> {
  is_secret: boolean;
  is_credential: boolean;
  is_required: boolean;
  is_multiline: boolean;
}

export interface ConnectionTest {
  is_ok: boolean;
  cause: string | null;
  message: string;
  models: string[];
}

export interface RoutedModel extends Owned, Texts<"name" | "route"> {
  targets: Target[];
}

export interface Target extends Texts<"backend" | "namespace" | "health"> {
  model: string | null;
  is_disabled: boolean;
  priority: number;
  weight: number;
}

/** A resource in a list, with its state. */
export interface Listed extends Texts<"name" | "namespace" | "source" | "status"> {
  problems: string[];
}

export interface GuardrailReport {
  name: string;
  findings: (Texts<"rule" | "action" | "text"> & { line: number })[];
  notes: string[];
  refused: string | null;
  masked: string | null;
}

export type Connection = Texts<"id" | "name" | "url"> & {
  connect_url: string | null;
  connected_ms: number | null;
  expired: boolean;
  scopes: string[];
};
