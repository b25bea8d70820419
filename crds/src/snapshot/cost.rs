//! The cost of a completed request: a token count, or a CEL expression over the token counts.
//!
//! Expressions are compiled once. Their length is limited and comprehensions are rejected, so an evaluation visits each
//! node of the syntax tree at most once.

use std::sync::{Arc, LazyLock};

use cel::common::ast::{EntryExpr, Expr};
use cel::{Context, Env, ExecutionError, IdedExpr, Program, Value};
use tollgate_api_types::canonical::usage::Usage;

/// A named cost that is calculated for each completed request.
#[derive(Clone, Debug)]
pub struct Cost {
    /// The key that budgets and policies refer to.
    pub metadata_key: String,
    /// How the cost is calculated.
    pub(crate) measure: Measure,
}

/// How a cost is calculated.
#[derive(Clone, Debug)]
pub(crate) enum Measure {
    Input,
    Output,
    Total,
    CachedInput,
    CacheCreationInput,
    Reasoning,
    Cel(Arc<Expression>),
}

/// The inputs of a cost calculation.
#[derive(Clone, Copy, Debug)]
pub struct CostInputs<'a> {
    /// The model that the client requested.
    pub model: &'a str,
    /// The backend that responded, as `name.namespace`.
    pub backend: &'a str,
    /// The rule's name, or the route's name if the rule has none.
    pub route_name: &'a str,
    /// The token counts.
    pub usage: Usage,
}

impl Cost {
    /// Calculates the cost, once, after a successful response. Evaluation is
    /// recursive: call this on a thread with 8 MiB of stack.
    pub fn evaluate(&self, inputs: &CostInputs<'_>) -> Result<u64, EvalError> {
        match &self.measure {
            Measure::Input => Ok(inputs.usage.input),
            Measure::Output => Ok(inputs.usage.output),
            Measure::Total => Ok(inputs.usage.total),
            Measure::CachedInput => Ok(inputs.usage.cached_input),
            Measure::CacheCreationInput => Ok(inputs.usage.cache_creation_input),
            Measure::Reasoning => Ok(inputs.usage.reasoning),
            Measure::Cel(expression) => expression.evaluate(inputs),
        }
    }
}

/// A CEL expression that has been compiled and tested on sample inputs.
#[derive(Debug)]
pub(crate) struct Expression {
    pub(crate) text: String,
    program: Program,
}

/// The reason why an expression did not produce a cost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub enum EvalError {
    /// The expression fails for all inputs.
    Type(String),
    /// The expression fails for these inputs.
    Value(String),
}

/// The max length of an expression. All CEL fields of these resources have this limit.
pub(crate) const MAX_EXPRESSION_BYTES: usize = 4096;
/// The max complexity of an expression. The parser's recursion is unbounded: in a debug build, each bracket level uses
/// about 140 KiB of stack and each operator about 40 KiB. Expressions are therefore limited, and parsed on a stack
/// twenty times larger than they need.
const MAX_COMPLEXITY: usize = 64;
const PARSER_STACK_BYTES: usize = 64 * 1024 * 1024;
/// The parser's name for the conditional operator, `… ? … : …`.
const CONDITIONAL_OPERATOR: &str = "_?_:_";
/// The complexity of one bracket level. An operator counts as 1.
const BRACKET_COMPLEXITY: usize = 4;
/// The standard functions, built once.
static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| Arc::new(Env::stdlib()));

impl Expression {
    /// Compiles an expression and tests it on sample inputs, so that errors appear at load time instead of after the
    /// first request.
    pub(crate) fn compile(text: &str) -> Result<Self, String> {
        parse_program(text, |program| {
            // Nested comprehensions multiply the work, and costs do not need them.
            if nodes(program.expression()).any(|node| matches!(node.expr, Expr::Comprehension(_))) {
                return Err("comprehensions such as map, filter, all and exists are not allowed".to_owned());
            }
            let expression = Self { text: text.to_owned(), program };
            expression.try_samples()?;
            Ok(expression)
        })
    }

    fn evaluate(&self, inputs: &CostInputs<'_>) -> Result<u64, EvalError> {
        let context = context(inputs);
        match self.program.execute(&context) {
            Ok(Value::UInt(cost)) => Ok(cost),
            Ok(Value::Int(cost)) => {
                u64::try_from(cost).map_err(|_| EvalError::Value(format!("the result is negative: {cost}")))
            }
            Ok(other) => Err(EvalError::Type(format!(
                "the result has type {}, expected an integer; wrap it in uint(…)",
                other.type_of()
            ))),
            Err(error) => Err(EvalError::from(&error)),
        }
    }

    /// Evaluates the expression with zero, few and many tokens, so that different branches are taken. Fails on any type
    /// error, or if no sample produces a value.
    fn try_samples(&self) -> Result<(), String> {
        let mut last_error = None;
        let mut any_succeeded = false;
        for unit in [0, 1, 1_000, 10_000_000] {
            // The factors are arbitrary, but consistent: cached and reasoning tokens fit within the input and the
            // output.
            let usage = Usage {
                input: 7 * unit,
                cached_input: 2 * unit,
                cache_creation_input: unit,
                hour_cache_input: 0,
                output: 5 * unit,
                reasoning: 3 * unit,
                total: 12 * unit,
            };
            let inputs =
                CostInputs { model: "model", backend: "backend.default", route_name: "route", usage };
            self.try_branches(&context(&inputs))?;
            match self.evaluate(&inputs) {
                Ok(_) => any_succeeded = true,
                Err(EvalError::Type(text)) => return Err(text),
                // For example, division by a zero count. The expression may work for other requests.
                Err(EvalError::Value(text)) => last_error = Some(text),
            }
        }
        match last_error {
            Some(text) if !any_succeeded => Err(text),
            Some(_) | None => Ok(()),
        }
    }

    /// Type-checks both arms of each conditional, because the samples may reach only one.
    fn try_branches(&self, context: &Context<'_, '_>) -> Result<(), String> {
        for node in nodes(self.program.expression()) {
            if let Expr::Call(call) = &node.expr
                && call.func_name == CONDITIONAL_OPERATOR
            {
                // The first argument is the condition.
                for arm in call.args.iter().skip(1) {
                    if let Err(error) = context.resolve(arm)
                        && let EvalError::Type(text) = EvalError::from(&error)
                    {
                        return Err(text);
                    }
                }
            }
        }
        Ok(())
    }
}

/// Returns the CEL environment with the standard functions.
pub(crate) fn environment() -> Arc<Env> {
    Arc::clone(&ENVIRONMENT)
}

/// Parses a CEL expression on a large stack, and calls `make` with the program on the same stack.
pub(crate) fn parse_program<T: Send>(
    text: &str,
    make: impl FnOnce(Program) -> Result<T, String> + Send,
) -> Result<T, String> {
    check_complexity(text)?;
    let parse = || {
        let program = ENVIRONMENT.compile(text).map_err(|errors| {
            let first = errors.errors.first();
            first.map_or_else(|| "invalid expression".to_owned(), |error| error.msg.clone())
        });
        make(program?)
    };
    // The thread only provides a large stack. The caller waits for it.
    let builder = std::thread::Builder::new().stack_size(PARSER_STACK_BYTES);
    std::thread::scope(|scope| match builder.spawn_scoped(scope, parse) {
        Ok(handle) => handle.join().unwrap_or_else(|_| Err("the CEL parser panicked".to_owned())),
        Err(error) => Err(format!("cannot start the CEL parser thread: {error}")),
    })
}

/// Builds the CEL variables for one request.
fn context(inputs: &CostInputs<'_>) -> Context<'static, 'static> {
    let mut context = Context::with_env(Arc::clone(&ENVIRONMENT));
    let texts = [("model", inputs.model), ("backend", inputs.backend), ("route_name", inputs.route_name)];
    for (name, text) in texts {
        context.add_variable_from_value(name, text.to_owned());
    }
    let usage = &inputs.usage;
    let counts = [
        ("input_tokens", usage.input),
        ("cached_input_tokens", usage.cached_input),
        ("cache_creation_input_tokens", usage.cache_creation_input),
        ("output_tokens", usage.output),
        ("total_tokens", usage.total),
        ("reasoning_tokens", usage.reasoning),
    ];
    for (name, count) in counts {
        context.add_variable_from_value(name, count);
    }
    context
}

impl From<&ExecutionError> for EvalError {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum is foreign and non-exhaustive")]
    fn from(error: &ExecutionError) -> Self {
        match error {
            ExecutionError::Overflow(..)
            | ExecutionError::DivisionByZero(_)
            | ExecutionError::RemainderByZero(_)
            | ExecutionError::IndexOutOfBounds(_)
            | ExecutionError::FunctionError { .. } => Self::Value(error.to_string()),
            ExecutionError::NoSuchOverload(_)
            | ExecutionError::UnsupportedBinaryOperator(..)
            | ExecutionError::ValuesNotComparable(..) => Self::Type(format!(
                "{error}; token counts are uint: give integer literals the suffix u (2u), or cast: uint(double(input_tokens) * 0.5)"
            )),
            other => Self::Type(other.to_string()),
        }
    }
}

/// Estimates the parser's stack use from the text's brackets and operators, and rejects the text if that is too high.
fn check_complexity(text: &str) -> Result<(), String> {
    if text.len() > MAX_EXPRESSION_BYTES {
        return Err(format!("the expression has {} bytes, the limit is {MAX_EXPRESSION_BYTES}", text.len()));
    }
    let Complexity { max_depth, operators } = measure_complexity(text);
    if max_depth * BRACKET_COMPLEXITY + operators > MAX_COMPLEXITY {
        return Err(format!(
            "the expression is too complex: {operators} operators plus {BRACKET_COMPLEXITY} for each of {max_depth} bracket levels exceed the limit of {MAX_COMPLEXITY}"
        ));
    }
    Ok(())
}

/// The parts of an expression that make the parser recurse.
struct Complexity {
    /// The deepest nesting of brackets.
    max_depth: usize,
    operators: usize,
}

/// Counts brackets and operators in one pass over the text, without parsing it.
fn measure_complexity(text: &str) -> Complexity {
    // Characters inside string literals are not counted, but only if the literals are easy to delimit: the text has no
    // escapes or triple quotes. Otherwise every character counts.
    let skips_literals = !text.contains('\\') && !text.contains("\"\"\"") && !text.contains("'''");
    let mut depth = 0_usize;
    let mut max_depth = 0;
    let mut operators = 0_usize;
    // The quote character of the string literal that is open, if any.
    let mut quote = None;
    let mut previous = b' ';
    for byte in text.bytes() {
        match byte {
            b'"' | b'\'' if skips_literals => match quote {
                None => quote = Some(byte),
                Some(open) if open == byte => quote = None,
                Some(_) => {}
            },
            _ if quote.is_some() => {}
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => depth = depth.saturating_sub(1),
            // The second character of an operator such as ==, <= or &&.
            b'=' | b'&' | b'|' if matches!(previous, b'=' | b'!' | b'<' | b'>' | b'&' | b'|') => {}
            b'?' | b'+' | b'-' | b'*' | b'/' | b'%' | b'!' | b'=' | b'<' | b'>' | b'&' | b'|' => {
                operators += 1;
            }
            // A dot selects a field, unless it is a decimal point.
            b'.' if !previous.is_ascii_digit() => operators += 1,
            _ => {}
        }
        max_depth = max_depth.max(depth);
        previous = byte;
    }
    // `in` is the only operator that is a word.
    operators += text.split_ascii_whitespace().filter(|word| *word == "in").count();
    Complexity { max_depth, operators }
}

/// Visits the nodes of an expression without recursion.
fn nodes(root: &IdedExpr) -> impl Iterator<Item = &IdedExpr> {
    let mut pending = vec![root];
    std::iter::from_fn(move || {
        let node = pending.pop()?;
        push_children(node, &mut pending);
        Some(node)
    })
}

fn push_children<'a>(node: &'a IdedExpr, pending: &mut Vec<&'a IdedExpr>) {
    match &node.expr {
        Expr::Call(call) => {
            pending.extend(call.target.as_deref());
            pending.extend(&call.args);
        }
        Expr::List(list) => pending.extend(&list.elements),
        Expr::Select(select) => pending.push(&select.operand),
        Expr::Map(map) => map.entries.iter().for_each(|entry| push_entry(&entry.expr, pending)),
        Expr::Struct(literal) => literal.entries.iter().for_each(|entry| push_entry(&entry.expr, pending)),
        Expr::Comprehension(_) | Expr::Unspecified | Expr::Ident(_) | Expr::Literal(_) => {}
    }
}

fn push_entry<'a>(entry: &'a EntryExpr, pending: &mut Vec<&'a IdedExpr>) {
    match entry {
        EntryExpr::StructField(field) => pending.push(&field.value),
        EntryExpr::MapEntry(pair) => pending.extend([&pair.key, &pair.value]),
    }
}

#[cfg(test)]
#[path = "cost_test.rs"]
mod tests;
