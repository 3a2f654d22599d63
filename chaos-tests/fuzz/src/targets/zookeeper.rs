//! The frames of ZooKeeper clients, decoded and applied to a store.

use bytes::{Bytes, BytesMut};
use shoal_api::{Incarnation, Timestamp};
use shoal_kv::{Acl, Action, Caller, Kv, Write};
use shoal_ledger::Module;
use shoal_zookeeper::request::{Call, Connect, Request, opcode};
use shoal_zookeeper::sasl;
use shoal_zookeeper::wire::{Reader, Writer};

use super::PLAIN;
use crate::target::{Target, Verdict};

pub(super) const FRAME: Target = Target {
    name: "zookeeper-frame",
    covers: "the handshake and the requests of ZooKeeper clients, and their writes in the store",
    run,
    seeds: || {
        let frame = |opcode, body: &dyn Fn(&mut Writer<'_>)| {
            let mut bytes = BytesMut::new();
            body(Writer::new(&mut bytes).int(1).int(opcode));
            bytes[4..].to_vec()
        };
        let create = |it: &mut Writer<'_>| {
            _ = it
                .string("/a")
                .buffer(Some(b"x"))
                .acl(&Acl::world(Acl::ALL))
                .int(0)
        };
        vec![
            frame(opcode::CREATE, &create),
            frame(opcode::GET_DATA, &|it| _ = it.string("/a").bool(true)),
            frame(opcode::SET_WATCHES, &|it| {
                _ = it.long(1).strings(["/a"].into_iter()).int(0).int(-1)
            }),
            frame(opcode::MULTI, &|it| {
                create(it.int(opcode::CREATE).bool(false).int(-1));
                it.int(opcode::DELETE)
                    .bool(false)
                    .int(-1)
                    .string("/a")
                    .int(0);
                it.int(-1).bool(true).int(-1);
            }),
        ]
    },
    memory: PLAIN,
};

pub(super) const SASL: Target = Target {
    name: "zookeeper-sasl",
    covers: "the DIGEST-MD5 responses of ZooKeeper clients",
    run: |input| {
        let Ok(response) = sasl::Response::parse(input) else {
            return Verdict::Refused;
        };
        let verifier = sasl::verifier(&response.user, "unknown");
        assert_eq!(response.verify(&verifier, "n"), None);
        Verdict::Accepted
    },
    seeds: || {
        let required = r#"username="a",nc=00000001,cnonce="c\"d",digest-uri="z/z",response="#;
        let ends = [
            "",
            r#"0123456789abcdef0123456789abcdef, qop=auth,authzid="a""#,
        ];
        Vec::from(ends.map(|end| format!("{required}{end}").into_bytes()))
    },
    memory: PLAIN,
};

fn run(input: &[u8]) -> Verdict {
    let frame = Reader(Bytes::copy_from_slice(input));
    let _either = Connect::decode(frame.clone());
    let Ok(request) = Request::decode(frame) else {
        return Verdict::Refused;
    };
    if let Call::Write(_, operations) = request.call {
        let write = Write {
            quota: u64::MAX,
            level: 3,
            ..Write::of(Caller::admin(), operations)
        };
        let mut kv = Kv::default();
        kv.apply(
            Action::Write(write),
            (Incarnation(1), Timestamp::default()),
            &mut Vec::new(),
        );
        kv.check().expect("a write keeps the store's invariants");
    }
    Verdict::Accepted
}
