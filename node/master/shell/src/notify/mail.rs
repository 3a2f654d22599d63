//! Mail over SMTP.

use std::slice;

use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailbox, SinglePart};
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use serde_json::Value;
use shoal_http::client::Url;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::channels::MailWay;
use crate::limits::NOTIFY_MAILS;

type Transport = AsyncSmtpTransport<Tokio1Executor>;

fn transport(way: &MailWay) -> Result<Transport, String> {
    // The library's error is dropped, because it may quote the password in the URL.
    let (Ok(mut builder), Ok(url)) = (Transport::from_url(&way.server), Url::parse(&way.server))
    else {
        return Err(
            "server must be a URL such as smtp://HOST:25 or smtps://USER:PASSWORD@HOST:465"
                .to_owned(),
        );
    };
    // Opportunistic TLS protects no password, because the offer of STARTTLS can be removed on the way.
    if url.scheme() == "smtp" && url.password().is_some() {
        let tls = TlsParameters::new(url.host_str().unwrap_or_default().to_owned());
        let tls = tls.map_err(|error| format!("cannot set up TLS: {error}"))?;
        builder = builder.tls(Tls::Required(tls));
    }
    Ok(builder.build())
}

fn mailbox(text: &str) -> Result<Mailbox, String> {
    text.trim()
        .parse()
        .map_err(|error| format!("'{text}' is not a valid email address: {error}"))
}

/// Validates the settings of a mail channel.
///
/// # Errors
/// The server's URL or an address is invalid.
pub fn check(way: &MailWay) -> Result<(), String> {
    if !way.server.starts_with("smtp://") && !way.server.starts_with("smtps://") {
        return Err("server must start with smtp:// or smtps://".to_owned());
    }
    mailbox(&way.from)?;
    way.to.iter().try_for_each(|to| mailbox(to).map(drop))
}

/// Sends a notification to the owners in its document, or else to the channel's addresses.
///
/// # Errors
/// An address is invalid, or the server accepted the mail for no recipient.
pub async fn send(
    way: &MailWay,
    document: &Value,
    subject: &str,
    text: &str,
) -> Result<(), String> {
    let field = |key: &str| document[key].as_str().unwrap_or_default();
    let (id, name) = (field("id"), field("name"));
    // Source: Chronos, where the owners are one comma-separated string.
    let owners = field("owner")
        .split(',')
        .filter_map(|owner| mailbox(owner).ok());
    let mut to: Vec<Mailbox> = owners.collect();
    if to.is_empty() {
        to = way
            .to
            .iter()
            .map(|to| mailbox(to))
            .collect::<Result<_, _>>()?;
    }
    if to.is_empty() {
        return Ok(());
    }
    let (transport, until) = (transport(way)?, Instant::now() + NOTIFY_MAILS);
    let write = |to: &[Mailbox]| write(way, id, (subject, text), to);
    let Err(error) = transport.send(write(&to)?).await else {
        return Ok(());
    };
    let mut is_told = false;
    // One rejected address fails the whole mail, so retry with each recipient separately.
    if error.is_permanent() && to.len() > 1 {
        let mut mails = JoinSet::new();
        for one in to {
            let mail = write(slice::from_ref(&one))?;
            let transport = transport.clone();
            // Many servers delay a rejection, so the mails are sent concurrently.
            mails.spawn(async move {
                let sent = timeout_at(until, transport.send(mail)).await;
                let sent = sent.map_err(|_| "timed out".to_owned());
                let sent = sent.and_then(|sent| sent.map_err(|error| error.to_string()));
                (one, sent)
            });
        }
        while let Some(Ok((to, sent))) = mails.join_next().await {
            match sent {
                Ok(_) => is_told = true,
                Err(error) => {
                    tracing::warn!(%to, name, error, "cannot send mail to an owner");
                }
            }
        }
    }
    match is_told {
        true => Ok(()),
        false => Err(format!("the server did not accept the mail: {error}")),
    }
}

/// Builds one mail to all recipients.
fn write(
    way: &MailWay,
    id: &str,
    (subject, text): (&str, &str),
    to: &[Mailbox],
) -> Result<Message, String> {
    // A line break would end the header.
    let subject: String = subject.split_whitespace().collect::<Vec<_>>().join(" ");
    let from = mailbox(&way.from)?;
    // The id is the same on every attempt, so a mail client can drop a duplicate.
    let message_id = format!("<{id}@{}>", from.email.domain());
    // Source: RFC 3834. It suppresses automatic replies.
    let automatic = HeaderName::new_from_ascii_str("Auto-Submitted");
    let mut message = Message::builder()
        .from(from)
        .message_id(Some(message_id))
        .raw_header(HeaderValue::new(automatic, "auto-generated".to_owned()))
        .subject(subject);
    for to in to {
        message = message.to(to.clone());
    }
    let message = message.singlepart(SinglePart::plain(text.to_owned()));
    message.map_err(|error| format!("cannot build the mail: {error}"))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::super::form;
    use super::*;

    /// An SMTP server that rejects addresses starting with `bad`, and records logins and the other recipients. It has no TLS.
    async fn serve(listener: TcpListener, known: Arc<Mutex<Vec<String>>>) {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let (mut stream, mut is_text, mut to) = (BufReader::new(stream), false, Vec::new());
            let mut answer = "220 here\r\n";
            loop {
                let mut line = String::new();
                let answered = stream.write_all(answer.as_bytes()).await;
                if answered.is_err() || stream.read_line(&mut line).await.unwrap_or(0) == 0 {
                    break;
                }
                answer = match line.trim_end() {
                    "." => {
                        is_text = false;
                        known.lock().unwrap().append(&mut to);
                        "250 taken\r\n"
                    }
                    _ if is_text => "",
                    "DATA" => {
                        is_text = true;
                        "354 go on\r\n"
                    }
                    line if line.starts_with("EHLO") => "250-here\r\n250 AUTH PLAIN\r\n",
                    line if line.starts_with("AUTH") => {
                        known.lock().unwrap().push(line.to_owned());
                        "235 welcome\r\n"
                    }
                    line if line.starts_with("RCPT TO:<bad") => "550 who is that\r\n",
                    line => {
                        let address = line.strip_prefix("RCPT TO:").map(str::to_owned);
                        to.extend(address);
                        "250 well\r\n"
                    }
                };
            }
        }
    }

    #[test]
    fn a_mail_has_an_id_and_a_charset() {
        let way = MailWay {
            server: String::new(),
            from: "Shoal <shoal@example.org>".to_owned(),
            to: Vec::new(),
        };
        let to = [mailbox("ops@example.org").unwrap()];
        let mail = write(
            &way,
            "c-7",
            ("failed", "cannot open the file caf\u{e9}"),
            &to,
        );
        let mail = String::from_utf8(mail.unwrap().formatted()).unwrap();
        for line in [
            "Message-ID: <c-7@example.org>",
            "Auto-Submitted: auto-generated",
            "MIME-Version: 1.0",
            "Content-Type: text/plain; charset=utf-8",
            "cannot open the file caf=C3=A9",
        ] {
            assert!(mail.lines().any(|own| own == line), "{line}: {mail}");
        }
    }

    #[tokio::test]
    async fn a_server_without_tls_gets_no_password() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let known = Arc::new(Mutex::new(Vec::new()));
        tokio::spawn(serve(listener, Arc::clone(&known)));
        let document = form::document("c-1", &form::sample("one@example.org"), None);
        for query in ["", "?tls=opportunistic"] {
            let way = MailWay {
                server: format!("smtp://ops:example@{address}{query}"),
                from: "shoal@example.org".to_owned(),
                to: Vec::new(),
            };
            let sent = send(&way, &document, "it failed", "no disk").await;
            assert!(sent.unwrap_err().contains("STARTTLS"), "{query}");
        }
        assert_eq!(known.lock().unwrap().concat(), "");
    }

    #[tokio::test]
    async fn an_address_that_is_refused_takes_no_mail_from_others() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let way = MailWay {
            server: format!("smtp://{}", listener.local_addr().unwrap()),
            from: "shoal@example.org".to_owned(),
            to: Vec::new(),
        };
        let known = Arc::new(Mutex::new(Vec::new()));
        tokio::spawn(serve(listener, Arc::clone(&known)));
        let owners = "bad@example.org, one@example.org,two@example.org";
        let to_owners = form::document("c-1", &form::sample(owners), None);
        send(&way, &to_owners, "it failed", "no disk")
            .await
            .unwrap();
        let mut told = known.lock().unwrap().clone();
        told.sort_unstable();
        assert_eq!(told, ["<one@example.org>", "<two@example.org>"]);
        let nobody = form::document(
            "c-2",
            &form::sample("bad@example.org,bad2@example.org"),
            None,
        );
        assert!(send(&way, &nobody, "it failed", "no disk").await.is_err());
    }
}
