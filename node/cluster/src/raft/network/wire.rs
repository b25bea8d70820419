//! The Raft messages whose encoding differs from openraft's own types. Nodes of different releases exchange them, and
//! postcard is positional, so no field or variant may be added, removed or moved.

use openraft::alias::VoteOf;
use openraft::raft::{AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use crate::raft::types::{LogPosition, Types};

/// A vote or pre-vote request.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WireVoteRequest {
    pub(super) vote: VoteOf<Types>,
    last_log_id: Option<LogPosition>,
    /// Whether the leader of the previous term asked the candidate to take over. The receiver may then vote although
    /// that leader's lease, during which followers normally grant no vote, has not expired.
    is_transfer: bool,
}

/// The response to a single `AppendEntries` request. It does not repeat the log ids of the request.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum WireAppendResponse {
    Success,
    /// No release sends this.
    PartialSuccess(Option<LogPosition>),
    Conflict,
    HigherVote(VoteOf<Types>),
}

/// A peer reported a conflict for a request that starts at the beginning of the log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the response reports a conflict, but the request has no previous log id")]
pub(super) struct ImpossibleConflict;

impl From<VoteRequest<Types>> for WireVoteRequest {
    fn from(VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteRequest<Types>) -> Self {
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl WireVoteRequest {
    /// Converts to openraft's request. `own` is the receiver's vote, which names its current term and leader.
    ///
    /// For a leadership transfer, openraft needs the vote of the leader that hands over, but the wire has only a flag.
    /// A term has one leader and a transfer starts the next term. So if the candidate's term directly follows the
    /// receiver's, that vote is `own`.
    pub(super) fn into_request(self, own: VoteOf<Types>) -> VoteRequest<Types> {
        let Self { vote, last_log_id, is_transfer } = self;
        let is_next_term = own.leader_id().term.checked_add(1) == Some(vote.leader_id().term);
        VoteRequest {
            vote,
            last_log_id,
            leadership_transfer_from: (is_transfer && is_next_term).then_some(own),
        }
    }
}

impl From<AppendResult<Types>> for WireAppendResponse {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl WireAppendResponse {
    /// Converts to openraft's result. `previous` and `last` are the log ids before and at the end of the request's
    /// entries.
    pub(super) fn into_result(
        self,
        previous: Option<LogPosition>,
        last: Option<LogPosition>,
    ) -> Result<AppendResult<Types>, ImpossibleConflict> {
        Ok(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(accepted) => Ok(accepted),
            Self::Conflict => {
                Err(AppendError::Conflict { log_id: previous.ok_or(ImpossibleConflict)?, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[cfg(test)]
mod tests {
    use openraft::Vote;
    use openraft::raft::{StreamAppendError, StreamAppendResult, TransferLeaderRequest, VoteResponse};
    use openraft::testing::log_id;

    use super::*;
    use crate::transport::envelope::pack;

    /// The bytes are those of openraft 0.10.0-alpha.37, which earlier releases use.
    #[test]
    fn messages_keep_their_encoding() {
        let leader = Vote::new_committed(7, 2);
        let candidate = Vote::new(8, 3);
        let at = log_id::<Types>(7, 2, 9);
        let vote = |from| {
            let request =
                VoteRequest { vote: candidate, last_log_id: Some(at), leadership_transfer_from: from };
            pack(&WireVoteRequest::from(request))
        };
        let once = |result: AppendResult<Types>| pack(&WireAppendResponse::from(result));
        let streamed = |result: StreamAppendResult<Types>| pack(&result);
        #[rustfmt::skip]
        let rows = [
            (vote(None),                                                       "010801030001070900", "vote"),
            (vote(Some(leader)),                                               "010801030001070901", "vote after a transfer"),
            (pack(&VoteResponse::<Types>::new(candidate, Some(at), true)),     "010801030001010709", "vote granted"),
            (pack(&TransferLeaderRequest::<Types>::new(leader, 3, Some(at))),  "010701020103010709", "transfer"),
            (once(Ok(Some(at))),                                               "0100",               "success"),
            (once(Err(AppendError::Conflict { log_id: at, hint: None })),      "0102",               "conflict"),
            (once(Err(AppendError::HigherVote(leader))),                       "010307010201",       "higher vote"),
            (streamed(Ok(Some(at))),                                           "0100010709",         "streamed success"),
            (streamed(Err(StreamAppendError::Conflict(at))),                   "0101000709",         "streamed conflict"),
            (streamed(Err(StreamAppendError::HigherVote(leader))),             "01010107010201",     "streamed higher vote"),
        ];
        for (bytes, expected, what) in rows {
            assert_eq!(hex::encode(bytes), expected, "{what}");
        }
    }

    #[test]
    fn a_transfer_lifts_only_the_lease_of_the_previous_terms_leader() {
        #[rustfmt::skip]
        let rows = [
            // own term  transfer  lifted
            (7,          true,     true,  "the leader that asked for it"),
            (7,          false,    false, "an ordinary election"),
            (8,          true,     false, "a delayed request, after another node won"),
            (6,          true,     false, "an older leader did not ask for it"),
        ];
        for (term, is_transfer, is_lifted, why) in rows {
            let own = Vote::new_committed(term, 2);
            let request = WireVoteRequest { vote: Vote::new(8, 3), last_log_id: None, is_transfer };
            assert_eq!(request.into_request(own).leadership_transfer_from, is_lifted.then_some(own), "{why}");
        }
    }

    #[test]
    fn a_response_gets_its_log_ids_from_the_request() {
        let previous = log_id::<Types>(7, 2, 9);
        let last = Some(log_id::<Types>(7, 2, 12));
        assert_eq!(WireAppendResponse::Success.into_result(Some(previous), last), Ok(Ok(last)));
        let conflict = AppendError::Conflict { log_id: previous, hint: None };
        assert_eq!(WireAppendResponse::Conflict.into_result(Some(previous), last), Ok(Err(conflict)));
        assert_eq!(WireAppendResponse::Conflict.into_result(None, last), Err(ImpossibleConflict));
    }
}
