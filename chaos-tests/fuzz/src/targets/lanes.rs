//! The messages between placers and workers of lanes.

use shoal_lanes::message::{
    Ask, Attempt, Bind, Fate, Finished, Outcome, Query, Reply, Request, Reserve, Work,
};

use super::PLAIN;
use crate::target::{Target, Verdict};

pub(super) const MESSAGE: Target = Target {
    name: "lane-message",
    covers: "a message on a lane stream, from a placer or from a worker",
    run,
    seeds,
    memory: PLAIN,
};

fn run(input: &[u8]) -> Verdict {
    let request = Request::from_bytes(input).ok().flatten();
    if let Some(request) = &request {
        let again = Request::from_bytes(&request.clone().into_bytes());
        assert_eq!(again, Ok(Some(request.clone())));
    }
    if let Some(Request::Bind(bind)) = &request
        && bind.work.validate().is_ok()
    {
        assert!(!bind.work.arguments.concat().contains('\0'));
    }
    let reply = Reply::from_bytes(input).ok().flatten();
    if let Some(reply) = &reply {
        let again = Reply::from_bytes(&reply.clone().into_bytes());
        assert_eq!(again, Ok(Some(reply.clone())));
    }
    Verdict::of(request).or(Verdict::of(reply))
}

fn seeds() -> Vec<Vec<u8>> {
    let (batch, ticket) = (u128::MAX.into(), 7);
    let attempt = Attempt {
        batch,
        index: 1,
        number: 2,
    };
    let work = Work {
        arguments: vec!["echo".to_owned(), "hello".to_owned()],
        is_shell: true,
        environment: [("MODE".to_owned(), "fast".to_owned())].into(),
        timeout_ms: Some(1_000),
    };
    let outcome = Outcome {
        exit_code: Some(3),
        stdout: b"hello\n".to_vec(),
        ..Outcome::new(Fate::Ended, "the task was killed")
    };
    let requests = [
        Request::Reserve(Reserve { batch, slots: 4 }),
        Request::Bind(Bind {
            ticket,
            attempt,
            work,
        }),
        Request::Query(Query { ticket, attempt }),
        Request::Nothing(ticket),
        Request::Ping(()),
    ];
    let replies = [
        Reply::Welcome("agent".to_owned()),
        Reply::Ask(Ask { batch, ticket }),
        Reply::Finished(Finished { attempt, outcome }),
    ];
    let requests = requests.into_iter().map(Request::into_bytes);
    requests.chain(replies.map(Reply::into_bytes)).collect()
}
