//! Tests timeouts and connection slots, with in-memory connections and a paused clock.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::DuplexStream;
use tokio::time::Instant;

use super::*;

const HEAD: Duration = limits::HTTP_HEAD;
const IDLE: Duration = limits::HTTP_IDLE;
const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n";

/// A client of a served connection.
struct Client {
    stream: DuplexStream,
    /// Finishes when the server's side closes.
    served: tokio::task::JoinHandle<()>,
}

impl Client {
    /// Connects to a server that handles every request with `answer`.
    fn dial<F>(seats: &Arc<Seats>, answer: fn(Request<Incoming>) -> F) -> Client
    where
        F: Future<Output = Reply> + Send + 'static,
    {
        let Entry::Seated(seat, _) = seats.enter() else {
            panic!("every place is taken by somebody busy");
        };
        let (stream, server) = tokio::io::duplex(4096);
        let served = tokio::spawn(async move { converse(server, &seat, answer).await });
        Client { stream, served }
    }

    fn idle() -> Client {
        Client::dial(&Seats::new(1), well)
    }

    /// Sends one request and reads its response.
    async fn ask(&mut self) {
        self.stream.write_all(REQUEST).await.expect("it is open");
        let mut answer = vec![0; 4096];
        let length = self.stream.read(&mut answer).await.expect("it is open");
        assert!(answer[..length].starts_with(b"HTTP/1.1 200"), "{length}");
    }

    /// Reads everything that the server sends until it closes.
    async fn last_words(mut self) -> String {
        let mut said = Vec::new();
        self.stream.read_to_end(&mut said).await.expect("it closes");
        drop(self.stream);
        self.served.await.expect("the server does not panic");
        String::from_utf8(said).expect("it is text")
    }
}

async fn well(_request: Request<Incoming>) -> Reply {
    reply::text(StatusCode::OK, "well")
}

/// Advances the paused clock, once all tasks are idle.
async fn pass(time: Duration) {
    tokio::time::sleep_until(Instant::now() + time).await;
}

/// Asserts the elapsed time, allowing for the timer's rounding.
fn about(since: Instant, expected: Duration) {
    let passed = since.elapsed();
    let slack = Duration::from_millis(5);
    assert!(
        passed + slack >= expected && passed <= expected + slack,
        "{passed:?} for {expected:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_client_that_says_nothing_is_closed() {
    let start = Instant::now();
    assert_eq!(Client::idle().last_words().await, "");
    about(start, HEAD);
}

#[tokio::test(start_paused = true)]
async fn a_first_head_has_its_time_from_the_connect_on() {
    let mut client = Client::idle();
    let start = Instant::now();
    while start.elapsed() + Duration::from_secs(10) < HEAD {
        client.stream.write_all(b"x").await.expect("it is open");
        pass(Duration::from_secs(10)).await;
    }
    assert!(client.last_words().await.starts_with("HTTP/1.1 408 "));
    about(start, HEAD);
}

#[tokio::test(start_paused = true)]
async fn between_requests_a_connection_may_idle() {
    let mut client = Client::idle();
    for _ in 0..3 {
        client.ask().await;
        pass(IDLE - Duration::from_secs(1)).await;
    }
    client.ask().await;
    let start = Instant::now();
    assert_eq!(client.last_words().await, "");
    about(start, IDLE);
}

#[tokio::test(start_paused = true)]
async fn a_later_head_has_its_time_from_its_first_byte_on() {
    let mut client = Client::idle();
    client.ask().await;
    pass(IDLE / 2).await;
    let start = Instant::now();
    for byte in &REQUEST[..6] {
        client.stream.write_all(&[*byte]).await.expect("it is open");
        pass(Duration::from_secs(10)).await;
    }
    assert!(client.last_words().await.starts_with("HTTP/1.1 408 "));
    about(start, HEAD);
}

#[tokio::test(start_paused = true)]
async fn an_answer_has_the_time_it_needs() {
    let long = |_request| async {
        pass(2 * IDLE).await;
        reply::text(StatusCode::OK, "at last")
    };
    let mut client = Client::dial(&Seats::new(1), long);
    let start = Instant::now();
    client.ask().await;
    about(start, 2 * IDLE);
    client.ask().await;
    about(start, 4 * IDLE);
}

#[tokio::test(start_paused = true)]
async fn who_has_waited_longest_makes_room() {
    let seats = Seats::new(3);
    let second = Duration::from_secs(1);
    let mut oldest = Client::dial(&seats, well);
    pass(second).await;
    let middle = Client::dial(&seats, well);
    pass(second).await;
    let mut youngest = Client::dial(&seats, well);
    pass(second).await;
    // The oldest connection has just been used: it is not the one that waits longest.
    oldest.ask().await;
    let mut new = Client::dial(&seats, well);
    assert_eq!(middle.last_words().await, "");
    for client in [&mut oldest, &mut youngest, &mut new] {
        client.ask().await;
    }
}

#[tokio::test(start_paused = true)]
async fn who_is_being_answered_keeps_its_place() {
    static ASKED: AtomicUsize = AtomicUsize::new(0);
    let never = |_request| async {
        ASKED.fetch_add(1, Ordering::SeqCst);
        std::future::pending().await
    };
    let seats = Seats::new(2);
    let mut busy: Vec<Client> = (0..2).map(|_| Client::dial(&seats, never)).collect();
    for client in &mut busy {
        client.stream.write_all(REQUEST).await.expect("it is open");
    }
    while ASKED.load(Ordering::SeqCst) < busy.len() {
        tokio::task::yield_now().await;
    }
    assert!(matches!(seats.enter(), Entry::Full));
    drop(busy.pop());
    let freed = loop {
        match seats.enter() {
            Entry::Seated(seat, evicted) => break (seat, evicted),
            Entry::Full => tokio::task::yield_now().await,
        }
    };
    assert_eq!(freed.1, 0);
}

#[tokio::test(start_paused = true)]
async fn who_reads_slowly_gets_all_of_an_answer() {
    const LENGTH: usize = 60_000;
    let long = |_request| async { reply::text(StatusCode::OK, "x".repeat(LENGTH)) };
    let seats = Seats::new(1);
    let mut slow = Client::dial(&seats, long);
    slow.stream.write_all(REQUEST).await.expect("it is open");
    pass(Duration::from_secs(1)).await;
    assert!(matches!(seats.enter(), Entry::Full));
    let mut answer = Vec::new();
    while answer.len() < LENGTH {
        let length = slow.stream.read_buf(&mut answer).await;
        assert!(length.expect("it is open") > 0, "cut at {}", answer.len());
    }
    pass(Duration::from_secs(1)).await;
    assert!(matches!(seats.enter(), Entry::Seated(_, 1)));
}

#[tokio::test(start_paused = true)]
async fn who_waits_for_a_body_makes_room() {
    let reads = |request: Request<Incoming>| async {
        let (parts, body) = request.into_parts();
        match crate::body::read(&parts.headers, body).await {
            Ok(_) => reply::text(StatusCode::OK, "all"),
            Err(error) => reply::text(error.status(), error.to_string()),
        }
    };
    let seats = Seats::new(1);
    let head = b"POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 5\r\n\r\nab";
    let mut slow = Client::dial(&seats, reads);
    slow.stream.write_all(head).await.expect("it is open");
    let start = Instant::now();
    assert!(slow.last_words().await.starts_with("HTTP/1.1 408 "));
    about(start, limits::HTTP_BODY);

    let mut slow = Client::dial(&seats, reads);
    slow.stream.write_all(head).await.expect("it is open");
    let second = Duration::from_secs(1);
    pass(second).await;
    let mut new = Client::dial(&seats, reads);
    assert_eq!(slow.last_words().await, "");
    new.ask().await;
}

#[tokio::test]
async fn a_client_that_sends_its_whole_body_first_reads_the_refusal() {
    let reads = |request: Request<Incoming>| async {
        let (parts, body) = request.into_parts();
        let error = crate::body::read(&parts.headers, body).await.unwrap_err();
        reply::text(error.status(), error.to_string())
    };
    for (body, expected) in [
        (
            " ".repeat(limits::HTTP_BODY_BYTES + 1),
            "than 16777216 bytes",
        ),
        ("[{},".repeat(30_000), "the limit of 20000 JSON objects"),
    ] {
        let mut client = Client::dial(&Seats::new(1), reads);
        let length = body.len();
        let request = format!(
            "POST / HTTP/1.1\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        client.stream.write_all(request.as_bytes()).await.unwrap();
        let said = client.last_words().await;
        assert!(
            said.starts_with("HTTP/1.1 413 ") && said.ends_with(expected),
            "{said}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_cannot_be_read_is_told_why() {
    let mut client = Client::idle();
    let request = b"GET /state?jsonp=a<b> HTTP/1.1\r\nhost: x\r\n\r\n";
    client.stream.write_all(request).await.expect("it is open");
    let said = client.last_words().await;
    let (head, body) = said.split_once("\r\n\r\n").expect("a head and a body");
    assert!(head.starts_with("HTTP/1.1 400 "), "{head}");
    let length = format!("content-length: {}", body.len());
    assert!(head.ends_with(&length), "{said}");
    assert!(body.contains("percent escapes"), "{body}");
}

#[tokio::test]
async fn listeners_take_turns() {
    let listeners = [(); 2].map(|()| bind(([127, 0, 0, 1], 0).into()).unwrap());
    let [busy, quiet] = listeners.each_ref().map(|one| one.local_addr().unwrap());
    let _clients = [busy, busy, busy, quiet].map(|to| std::net::TcpStream::connect(to).unwrap());
    let mut accepted = Vec::new();
    let mut listeners = listeners.map(|socket| Listener {
        socket,
        https: None,
    });
    for _ in 0..2 {
        let (stream, _) = accept(&mut listeners).await.unwrap();
        accepted.push(stream.local_addr().unwrap());
    }
    assert!(accepted.contains(&busy) && accepted.contains(&quiet));
}

#[tokio::test(start_paused = true)]
async fn a_held_connection_stays_open_and_its_last_requests_are_handled() {
    let seats = Seats::new(1);
    let Entry::Seated(seat, _) = seats.enter() else {
        panic!("the listener is empty");
    };
    let (guards, mut handled) = tokio::sync::mpsc::channel(4);
    let answer = move |request| {
        let guards = guards.clone();
        async move {
            pass(Duration::from_secs(1)).await;
            guards.send(Held::current().unwrap()).await.unwrap();
            well(request).await
        }
    };
    let (stream, server) = tokio::io::duplex(4096);
    let served = tokio::spawn(async move { converse(server, &seat, answer).await });
    let mut client = Client { stream, served };
    client.ask().await;
    let held = handled.recv().await.unwrap();
    pass(IDLE * 2).await;
    assert!(held.is_open() && matches!(seats.enter(), Entry::Full));

    client.stream.write_all(&REQUEST.repeat(2)).await.unwrap();
    drop(client.stream);
    client.served.await.unwrap();
    assert_eq!((handled.len(), held.is_open()), (2, false));
}

const UPLOAD: &[u8] = b"POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 100000\r\n\r\n";

#[tokio::test(start_paused = true)]
async fn a_response_before_the_body_announces_the_close() {
    let mut client = Client::idle();
    client.stream.write_all(UPLOAD).await.unwrap();
    let start = Instant::now();
    let mut response = String::new();
    client.stream.read_to_string(&mut response).await.unwrap();
    assert!(response.contains("connection: close\r\n"), "{response}");
    about(start, Duration::ZERO);
    client.served.await.unwrap();
    about(start, limits::HTTP_LINGER);
}

#[tokio::test(start_paused = true)]
async fn an_ignored_body_that_has_arrived_keeps_the_connection() {
    let mut client = Client::idle();
    let request = b"POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\n\r\n{}";
    client.stream.write_all(request).await.unwrap();
    let length = client.stream.read(&mut [0; 4096]).await.unwrap();
    assert!(length > 0);
    client.ask().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_can_finish_sending_an_ignored_body() {
    let mut client = Client::idle();
    client.stream.write_all(UPLOAD).await.unwrap();
    client.stream.write_all(&vec![0; 100_000]).await.unwrap();
    client.stream.shutdown().await.unwrap();
    let start = Instant::now();
    assert!(client.last_words().await.starts_with("HTTP/1.1 200 "));
    about(start, Duration::ZERO);
}
