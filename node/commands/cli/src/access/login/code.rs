//! The authorization code flow, with a redirect to a loopback port (RFC 8252).

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc;

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::query;
use shoal_v1::sso::{CODE_FINISH_PATH, CODE_START_PATH, CodeFinish, CodeFlow, CodeStart};
use shoal_v1::tokens::CreatedToken;

use super::{LoginFlags, timed_out};
use crate::limits::{LOGIN_CALLBACK_BYTES, LOGIN_CALLBACK_READ, LOGIN_WAIT};
use crate::output::say;
use crate::response::{parse, to_json};

pub(super) fn sign_in(client: &Client, flags: &LoginFlags) -> Result<CreatedToken, Failure> {
    let port = flags.callback_port;
    let unusable = |error: io::Error| {
        let why = format!("cannot listen on 127.0.0.1:{port}: {error}");
        Failure::new(Exit::Failed, why, "choose another --callback-port")
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(unusable)?;
    let address = listener.local_addr().map_err(unusable)?;
    let start = CodeStart {
        provider: flags.provider.clone(),
        rule: flags.rule.clone(),
        redirect_uri: format!("http://{address}/callback"),
    };
    let CodeFlow { url, state, flow } = parse(client.post(CODE_START_PATH, &to_json(&start))?)?;
    say(format_args!("open {url} in a browser on this machine"));

    // `accept` has no timeout. If no redirect arrives, the thread ends with the process.
    let (sender, receiver) = mpsc::sync_channel(1);
    let expected = state.clone();
    std::thread::spawn(move || {
        let mut streams = listener.incoming().map_while(Result::ok);
        sender.send(streams.find_map(|stream| serve(&stream, &expected)))
    });
    let redirect = receiver.recv_timeout(LOGIN_WAIT).ok().flatten();
    let redirect: String = redirect.ok_or_else(timed_out)?;
    let parameter = |key: &str| query(Some(redirect.as_str()), key);
    let Some(code) = parameter("code") else {
        let why = parameter("error_description").or_else(|| parameter("error"));
        let why = format!(
            "the provider refused the sign-in: {}",
            why.unwrap_or_default()
        );
        return Err(Failure::new(Exit::Failed, why, ""));
    };
    let finish = CodeFinish {
        flow,
        code,
        state,
        iss: parameter("iss"),
    };
    parse(client.post(CODE_FINISH_PATH, &to_json(&finish))?)
}

/// Answers one request. Returns its query if it is the redirect of this flow.
fn serve(mut stream: &TcpStream, state: &str) -> Option<String> {
    stream.set_read_timeout(Some(LOGIN_CALLBACK_READ)).ok()?;
    // Closing a socket with unread headers would reset the connection.
    let lines = BufReader::new(stream.take(LOGIN_CALLBACK_BYTES)).lines();
    let head: Vec<String> = lines
        .map_while(Result::ok)
        .take_while(|it| !it.is_empty())
        .collect();
    let redirect = redirect_query(head.first()?, state);
    let (status, text) = match redirect {
        Some(_) => ("200 OK", "Close this tab, and return to the terminal."),
        None => ("404 Not Found", "This is not the current sign-in."),
    };
    let response = format!("HTTP/1.0 {status}\r\ncontent-type: text/plain\r\n\r\n{text}\n");
    let _closed = stream.write_all(response.as_bytes());
    redirect.map(str::to_owned)
}

fn redirect_query<'a>(request_line: &'a str, state: &str) -> Option<&'a str> {
    let (text, _) = request_line
        .strip_prefix("GET /callback?")?
        .split_once(' ')?;
    (query(Some(text), "state")? == state).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_redirect_with_the_state_ends_the_wait() {
        for (target, expected) in [
            ("/callback?code=c&state=s", Some("code=c&state=s")),
            ("/callback?code=c&state=other", None),
            ("/callback?error=access_denied", None),
            ("/favicon.ico", None),
        ] {
            let line = format!("GET {target} HTTP/1.1");
            assert_eq!(redirect_query(&line, "s"), expected);
        }
    }
}
