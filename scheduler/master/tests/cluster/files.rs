//! Reads of sandbox files follow the agent's session.

use shoal_api::session::{FilePiece, FileRead};

use super::*;

/// The last read that was sent on a connection.
fn asked(cluster: &Cluster, at: Conn) -> Option<FileRead> {
    let sent = cluster.to_agents.iter().filter(|(_, conn, _)| *conn == at);
    let mut reads = sent.filter_map(|(_, _, message)| match message {
        MasterMessage::ReadFile(read) => Some(read.clone()),
        _ => None,
    });
    reads.next_back()
}

#[test]
fn a_file_read_survives_the_failure_of_the_relaying_master() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let mut others = cluster.masters.keys().copied().filter(|id| *id != leader);
    let (holder, asked_at) = (others.next().unwrap(), others.next().unwrap());
    let fixture = Fixture::new(&mut cluster, holder);
    let accept = fixture.accept(fixture.offer.id);
    assert!(matches!(cluster.ask(holder, accept), Answer::Done));

    cluster.next += 1;
    let ask = Ask(cluster.next);
    let request = Request::ReadFile {
        framework: fixture.framework.clone(),
        task: TaskId::new("t1").unwrap(),
        file: Arc::from("stdout"),
        offset: 0,
        length: 100,
    };
    cluster.step(asked_at, Input::Request { ask, request });
    assert!(asked(&cluster, fixture.agent_conn).is_some());
    // The relaying master dies, and the agent reconnects to the leader.
    cluster.masters.remove(&holder);
    let again = cluster.agent(leader, 100);
    cluster.run(Duration::from_secs(1));
    let read = asked(&cluster, again).expect("the read is resent");
    let piece = FilePiece {
        bytes: Bytes::from_static(b"hello"),
        offset: 0,
        size: 5,
        complete: false,
    };
    let message = AgentMessage::FilePiece {
        request: read.request,
        piece: Ok(piece.clone()),
    };
    // Another agent cannot answer in its place.
    let conn = cluster.agent(leader, 101);
    cluster.run(Duration::from_secs(1));
    let forged = Input::Session {
        conn,
        message: message.clone(),
    };
    cluster.step(leader, forged);
    assert!(!cluster.answers.contains_key(&ask));
    cluster.step(
        leader,
        Input::Session {
            conn: again,
            message,
        },
    );
    let Some(Answer::File(got)) = cluster.answers.remove(&ask) else {
        panic!("no answer")
    };
    assert_eq!(got, Ok(piece));
}
