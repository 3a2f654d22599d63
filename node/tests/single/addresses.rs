//! The addresses on which a node listens, and those that it reports for its services.

use std::net::{Ipv6Addr, UdpSocket};
use std::process::Stdio;

use crate::members::until;
use crate::process::{Node, PATIENCE, Place, ask, get};

#[test]
fn a_service_on_an_ipv6_agent_is_found_through_every_listener() {
    let place = Place::new("one", "");
    let [first, marathon, chronos, dns] =
        [5050, 8080, 4400, 8600].map(|port| format!("{}:{port}", place.ip));
    let mut command = place.shoal(&["node", "--lifeline", "--roles=master,agent"]);
    command.args(["--bootstrap-expect=1", "--advertise-agent-http=[::1]:5051"]);
    command.args([
        "--resources=cpus:1;mem:64;ports:[31007-31007]",
        "--dns",
        &dns,
    ]);
    command.env("SHOAL_HTTP", format!("{first},{marathon},{chronos}"));
    let mut node = Node::start(command.stdin(Stdio::piped())).started();

    let app = r#"{"cmd": "exec sleep 1000", "cpus": 0.1, "mem": 16}"#;
    let put = format!(
        "PUT /v2/apps/shop/api.v2 HTTP/1.1\r\nHost: {marathon}\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{app}",
        app.len()
    );
    until("the app is accepted", || {
        ask(&marathon, &put)
            .starts_with("HTTP/1.1 20")
            .then_some(())
    });
    until("the target has brackets", || {
        let targets = get(&first, "/shoal/v1/targets");
        targets.contains(r#"["[::1]:31007"]"#).then_some(())
    });
    assert!(get(&marathon, "/v2/tasks").contains("\t[::1]:31007\t"));
    assert!(get(&chronos, "/v1/scheduler/leader").contains(&first));

    let client = UdpSocket::bind((place.ip, 0)).unwrap();
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    let query =
        b"\0\x07\0\0\0\x01\0\0\0\0\0\0\x03api\x02v2\x04shop\x07service\x05shoal\0\0\x1c\0\x01";
    until("the id with a dot resolves", || {
        client.send_to(query, &dns).unwrap();
        let mut response = [0; 512];
        let length = client.recv(&mut response).unwrap();
        let address = Ipv6Addr::LOCALHOST.octets();
        response[..length].ends_with(&address).then_some(())
    });
    node.end();
}
