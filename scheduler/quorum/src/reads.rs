//! Linearizable reads, by Raft's ReadIndex.
//!
//! Raft silently drops a request if there is no leader, or the leader has not committed an entry in
//! its term. It answers a repeated context with the older index. Reads therefore share a round with
//! a unique context, and an unanswered round is retried with a new one. A read fails at its
//! deadline.
//!
//! The answer to a round is valid for every read that arrived before the round began, however late
//! it comes. A round trip that is longer than the retry interval therefore delays reads, but does
//! not fail them.

use std::collections::VecDeque;

use shoal_api::{Generation, Index, Instant, RaftId};

use crate::input::ReadId;
use crate::limits;

#[derive(Clone, Copy, Debug)]
struct Asked {
    context: ReadId,
    deadline: Instant,
    /// The first round that began after this read arrived.
    round: u64,
}

#[derive(Debug)]
struct Round {
    asked_at: Instant,
    reads: Vec<Asked>,
}

/// The reads of one replica.
#[derive(Debug)]
pub(crate) struct Reads {
    id: RaftId,
    generation: Generation,
    rounds_begun: u64,
    waiting: VecDeque<Asked>,
    rounds: Vec<Round>,
    /// Reads that know their index and wait for it to be applied.
    certain: VecDeque<(u64, Vec<Asked>)>,
    count: usize,
}

impl Reads {
    pub(crate) fn new(id: RaftId, generation: Generation) -> Reads {
        Reads {
            id,
            generation,
            rounds_begun: 0,
            waiting: VecDeque::new(),
            rounds: Vec::new(),
            certain: VecDeque::new(),
            count: 0,
        }
    }

    /// Queues a read. Returns false if too many are pending.
    pub(crate) fn ask(&mut self, now: Instant, context: ReadId) -> bool {
        if self.count >= limits::READS_WAITING {
            return false;
        }
        self.count += 1;
        self.waiting.push_back(Asked {
            context,
            deadline: now + limits::READ_TIMEOUT,
            round: self.rounds_begun + 1,
        });
        true
    }

    /// Puts all waiting reads in a round and returns the context to ask with, if there are any and
    /// not too many rounds.
    pub(crate) fn begin(&mut self, now: Instant) -> Option<Vec<u8>> {
        if self.waiting.is_empty() || self.rounds.len() >= limits::READ_ROUNDS {
            return None;
        }
        self.rounds_begun += 1;
        self.rounds.push(Round {
            asked_at: now,
            reads: self.waiting.drain(..).collect(),
        });
        Some(self.context(self.rounds_begun))
    }

    fn context(&self, round: u64) -> Vec<u8> {
        [self.id.0, self.generation.0, round]
            .map(u64::to_be_bytes)
            .concat()
    }

    /// The quorum has confirmed the read index of a round.
    pub(crate) fn certain(&mut self, context: &[u8], index: u64) {
        let number = context
            .last_chunk()
            .map_or(0, |end| u64::from_be_bytes(*end));
        if number > self.rounds_begun || context != self.context(number) {
            return;
        }
        let mut reads = Vec::new();
        for round in &mut self.rounds {
            reads.extend(round.reads.extract_if(.., |read| read.round <= number));
        }
        self.rounds.retain(|round| !round.reads.is_empty());
        let retried = self.waiting.partition_point(|read| read.round <= number);
        reads.extend(self.waiting.drain(..retried));
        if !reads.is_empty() {
            self.certain.push_back((index, reads));
        }
    }

    /// Queues the reads of all open rounds again, for example after a leader change.
    pub(crate) fn restart(&mut self) {
        for round in std::mem::take(&mut self.rounds).into_iter().rev() {
            for read in round.reads.into_iter().rev() {
                self.waiting.push_front(read);
            }
        }
    }

    /// Retries stale rounds, and returns the reads that have timed out.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<ReadId> {
        let stale = |round: &Round| now.since(round.asked_at) >= limits::READ_RETRY;
        if self.rounds.iter().any(stale) {
            self.restart();
        }
        let mut failed = Vec::new();
        let mut keep = |asked: &Asked| {
            let alive = asked.deadline > now;
            if !alive {
                failed.push(asked.context);
            }
            alive
        };
        self.waiting.retain(&mut keep);
        for (_, reads) in &mut self.certain {
            reads.retain(&mut keep);
        }
        for round in &mut self.rounds {
            round.reads.retain(&mut keep);
        }
        self.count -= failed.len();
        failed
    }

    /// The reads whose index has been applied.
    pub(crate) fn answered(&mut self, applied: u64) -> Vec<(ReadId, Index)> {
        let mut answered = Vec::new();
        self.certain.retain(|(index, reads)| {
            if *index > applied {
                return true;
            }
            answered.extend(reads.iter().map(|read| (read.context, Index(*index))));
            false
        });
        self.count -= answered.len();
        answered
    }

    pub(crate) fn rounds_begun(&self) -> u64 {
        self.rounds_begun
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    #[test]
    fn many_reads_share_a_round_and_wait_for_its_index() {
        let mut reads = Reads::new(RaftId(1), Generation(2));
        assert!(reads.ask(at(0), ReadId(1)) && reads.ask(at(0), ReadId(2)));
        let context = reads.begin(at(0)).unwrap();
        assert_eq!(reads.begin(at(0)), None);
        reads.certain(&context, 7);
        assert_eq!(reads.answered(6), []);
        let answers = [(ReadId(1), Index(7)), (ReadId(2), Index(7))];
        assert_eq!(reads.answered(7), answers);
    }

    #[test]
    fn a_late_answer_serves_only_the_reads_from_before_its_round() {
        for is_asked_again in [false, true] {
            let mut reads = Reads::new(RaftId(1), Generation(2));
            reads.ask(at(0), ReadId(1));
            let first = reads.begin(at(0)).unwrap();
            reads.ask(at(1), ReadId(2));
            reads.expire(at(300));
            if is_asked_again {
                reads.begin(at(300)).unwrap();
            }
            reads.certain(&Reads::new(RaftId(1), Generation(1)).context(1), 2);
            reads.certain(&first, 3);
            reads.certain(&first, 3);
            assert_eq!(reads.answered(100), [(ReadId(1), Index(3))]);
            assert_eq!(reads.expire(at(9_000)), [ReadId(2)]);
        }
    }

    #[test]
    fn an_unanswered_round_is_asked_again_with_a_fresh_context() {
        let mut reads = Reads::new(RaftId(1), Generation(2));
        reads.ask(at(0), ReadId(1));
        let first = reads.begin(at(0)).unwrap();
        assert!(reads.expire(at(300)).is_empty());
        let second = reads.begin(at(300)).unwrap();
        assert_ne!(first, second);
        assert_eq!(reads.expire(at(5_000)), [ReadId(1)]);
        assert!(reads.expire(at(9_000)).is_empty());
    }
}
