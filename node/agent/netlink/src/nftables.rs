//! The generation of the nftables ruleset, the few changes to IPv4 tables that each task needs, and sets that rules fill.
//!
//! Whole tables are left to `nft`. *Source*: `linux/netfilter/nf_tables.h`.

use std::ffi::CStr;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use netlink_bindings::nftables::{
    Chained, CmpOps, Nfgenmsg, PayloadBase, PushExprListAttrs, PushSetelemListAttrs, Request,
};
use netlink_bindings::traits::{NetlinkChained, Pusher};
use netlink_bindings::utils::push_header;
use netlink_socket2::NetlinkSocket;

use crate::limits;
use crate::socket::Socket;
use crate::timeout;

const REGISTER: u32 = libc::NFT_REG_1 as u32;
/// Offsets in the IPv4 header.
const CHECKSUM: u32 = 10;
const SOURCE: u32 = 12;
const DESTINATION: u32 = 16;
/// The offset in a TCP or UDP header.
const DESTINATION_PORT: u32 = 2;
const NFT_PAYLOAD_L4CSUM_PSEUDOHDR: u32 = 1;
/// The kernel numbers anonymous maps by this pattern.
const ANONYMOUS: &CStr = c"__map%d";
/// The types by which `nft` prints the elements of a map.
const TYPE_INTEGER: u32 = 4;
const TYPE_IPV4: u32 = 7;
/// Attributes that have the wrong number or byte order in `netlink-bindings` 0.3.5.
const NFTA_NG_DREG: u16 = 1;
const NFTA_LOOKUP_SREG: u16 = 2;
const NFTA_LOOKUP_DREG: u16 = 3;
const NFTA_LOOKUP_SET_ID: u16 = 4;
const NFTA_SET_ID: u16 = 10;
const NFTA_SET_ELEM_LIST_SET_ID: u16 = 4;

/// Counts the transactions that have changed any table of a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation(u32);

impl Generation {
    /// Reads the generation.
    pub fn current() -> io::Result<Self> {
        let request = Request::new().op_getgen_do(&Nfgenmsg::new());
        Socket::open(libc::NETLINK_NETFILTER)?.get(&request, |(_, it)| it.get_id().ok().map(Self))
    }

    /// The generation after one more transaction. The kernel skips 0.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).unwrap_or(1))
    }
}

/// The keys of a set of the type `ipv4_addr . inet_service`, each with the time until it expires.
///
/// # Errors
/// The set does not exist.
pub fn expiring(table: &CStr, set: &str) -> io::Result<Vec<(SocketAddrV4, Duration)>> {
    let mut request = Request::new().op_getsetelem_dump(&ipv4());
    request
        .encode()
        .push_table(table)
        .push_set_bytes(set.as_bytes());
    let messages = Socket::open(libc::NETLINK_NETFILTER)?.query(&request, |(_, list)| {
        let elements = list.get_elements().ok()?.get_elem().filter_map(|element| {
            let key = element.get_key().ok()?.get_value().ok()?;
            let (ip, rest) = key.split_first_chunk::<4>()?;
            let port = u16::from_be_bytes(*rest.first_chunk()?);
            // `netlink-bindings` 0.3.5 reads this attribute in the host's byte order.
            let millis = u64::from_be(element.get_expiration().ok()?);
            let address = SocketAddrV4::new((*ip).into(), port);
            Some((address, Duration::from_millis(millis)))
        });
        Some(Vec::from_iter(elements))
    })?;
    Ok(messages.concat())
}

/// A change to the set or chain that it names. A key of several addresses is their concatenation.
#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds keys to a set.
    Add(String, Vec<Vec<Ipv4Addr>>),
    /// Deletes keys from a set.
    Delete(String, Vec<Vec<Ipv4Addr>>),
    /// Replaces a chain's rules with `dnat to numgen inc mod N map { … }`, or with none if there is no address.
    Balance(String, Vec<Ipv4Addr>),
}

/// Whether [`apply`] accepts this many changes.
pub fn fits(changes: &[Change]) -> bool {
    let elements = changes.iter().map(|change| match change {
        Change::Add(_, keys) | Change::Delete(_, keys) => keys.len(),
        Change::Balance(_, backends) => backends.len(),
    });
    changes.len() <= limits::CHANGES && elements.sum::<usize>() <= limits::ELEMENTS
}

/// Applies the changes atomically, and returns the resulting generation.
///
/// # Errors
/// The ruleset is not at the generation `base`, or the changes exceed the limits. Nothing has changed.
pub fn apply(table: &CStr, base: Generation, changes: &[Change]) -> io::Result<Generation> {
    if changes.is_empty() {
        return Ok(base);
    }
    if !fits(changes) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let mut batch = Batch::begin(table, Some(base));
    for (id, change) in (1..).zip(changes) {
        match change {
            Change::Add(set, keys) => {
                let request = batch.messages.request().op_newsetelem_do(&ipv4());
                push_keys(request.into_encoder().push_table(table), set, keys);
            }
            Change::Delete(set, keys) => {
                let request = batch.messages.request().op_delsetelem_do(&ipv4());
                push_keys(request.into_encoder().push_table(table), set, keys);
            }
            Change::Balance(chain, backends) => batch.balance(chain, id, backends),
        }
    }
    batch.commit().map(|()| base.next())
}

/// Makes a remote TCP and UDP server answer at a loopback address, without connection tracking.
#[derive(Debug)]
pub struct Redirect {
    /// The address that clients use.
    pub loopback: SocketAddrV4,
    /// The source of the redirected packets.
    pub client: Ipv4Addr,
    /// Their destination. All packets from it count as responses.
    pub server: Ipv4Addr,
}

impl Redirect {
    /// Creates a table with the rules.
    pub fn install(&self, table: &CStr) -> io::Result<()> {
        let mut batch = Batch::begin(table, None);
        batch
            .messages
            .request()
            .op_newtable_do(&ipv4())
            .encode()
            .push_name(table);
        batch.raw_chain("queries", c"route", libc::NF_INET_LOCAL_OUT);
        batch.raw_chain("responses", c"filter", libc::NF_INET_LOCAL_IN);
        let (loopback, port) = (*self.loopback.ip(), self.loopback.port().to_be_bytes());
        for protocol in [libc::IPPROTO_TCP, libc::IPPROTO_UDP] {
            let mut rule = batch.rule("queries");
            rule.match_field(PayloadBase::NetworkHeader, DESTINATION, &loopback.octets());
            rule.list()
                .nested_elem()
                .nested_data_meta()
                .push_key(libc::NFT_META_L4PROTO as u32)
                .push_dreg(REGISTER);
            rule.compare(&[protocol as u8]);
            rule.match_field(PayloadBase::TransportHeader, DESTINATION_PORT, &port);
            rule.set_address(SOURCE, self.client);
            rule.set_address(DESTINATION, self.server);
        }
        let mut rule = batch.rule("responses");
        rule.match_field(PayloadBase::NetworkHeader, SOURCE, &self.server.octets());
        rule.set_address(SOURCE, loopback);
        rule.set_address(DESTINATION, Ipv4Addr::LOCALHOST);
        drop(rule);
        batch.commit()
    }
}

/// One transaction on one table.
struct Batch<'a> {
    table: &'a CStr,
    messages: Chained<'static>,
}

impl<'a> Batch<'a> {
    fn begin(table: &'a CStr, base: Option<Generation>) -> Self {
        let mut messages = Chained::new(1);
        messages
            .request()
            .op_batch_begin_do(&subsystem())
            .encode()
            .push_genid(base.map_or(0, |it| it.0));
        Self { table, messages }
    }

    /// Adds a base chain with the priority `raw`.
    fn raw_chain(&mut self, name: &str, kind: &CStr, hook: libc::c_int) {
        let mut request = self.messages.request().set_create().op_newchain_do(&ipv4());
        request
            .encode()
            .push_table(self.table)
            .push_name_bytes(name.as_bytes())
            .push_type(kind)
            .nested_hook()
            .push_num(hook as u32)
            .push_priority(libc::NF_IP_PRI_RAW);
    }

    fn rule(&mut self, chain: &str) -> Rule<impl Pusher> {
        let request = self.messages.request().set_create().set_append();
        let rule = request.op_newrule_do(&ipv4()).into_encoder();
        Rule(
            rule.push_table(self.table)
                .push_chain_bytes(chain.as_bytes())
                .nested_expressions(),
        )
    }

    /// `id` identifies the rule's map within the transaction.
    fn balance(&mut self, chain: &str, id: u32, backends: &[Ipv4Addr]) {
        let mut flush = self.messages.request().op_delrule_do(&ipv4());
        flush
            .encode()
            .push_table(self.table)
            .push_chain_bytes(chain.as_bytes());
        if backends.is_empty() {
            return;
        }
        self.anonymous_map(id, backends);
        let mut rule = self.rule(chain);
        push_number(
            rule.list().nested_elem().nested_data_numgen(),
            NFTA_NG_DREG,
            REGISTER,
        )
        .push_modulus(backends.len() as u32)
        .push_type(libc::NFT_NG_INCREMENTAL as u32);
        let lookup = rule.list().nested_elem().nested_data_lookup();
        let lookup = push_number(lookup, NFTA_LOOKUP_SREG, REGISTER);
        let lookup = push_number(lookup, NFTA_LOOKUP_DREG, REGISTER);
        push_number(lookup, NFTA_LOOKUP_SET_ID, id).push_set(ANONYMOUS);
        rule.list()
            .nested_elem()
            .nested_data_nat()
            .push_type(libc::NFT_NAT_DNAT as u32)
            .push_family(libc::AF_INET as u32)
            .push_reg_addr_min(REGISTER);
    }

    /// Adds a map from positions to addresses.
    fn anonymous_map(&mut self, id: u32, addresses: &[Ipv4Addr]) {
        let flags = libc::NFT_SET_ANONYMOUS | libc::NFT_SET_CONSTANT | libc::NFT_SET_MAP;
        // A type, a length and a value, from which `nft list` learns that the keys are in host byte order.
        let note = [&[0, 4][..], &1_u32.to_ne_bytes()].concat();
        let mut map = self.messages.request().set_create().op_newset_do(&ipv4());
        push_number(map.encode(), NFTA_SET_ID, id)
            .push_table(self.table)
            .push_name(ANONYMOUS)
            .push_flags(flags as u32)
            .push_key_type(TYPE_INTEGER)
            .push_key_len(4)
            .push_data_type(TYPE_IPV4)
            .push_data_len(4)
            .push_userdata(&note)
            .nested_desc()
            .push_size(addresses.len() as u32);
        let mut request = self.messages.request().op_newsetelem_do(&ipv4());
        let mut list = push_number(request.encode(), NFTA_SET_ELEM_LIST_SET_ID, id)
            .push_table(self.table)
            .push_set(ANONYMOUS)
            .nested_elements();
        for (at, address) in (0_u32..).zip(addresses) {
            let key = list
                .nested_elem()
                .nested_key()
                .push_value(&at.to_ne_bytes());
            let value = key.end_nested().nested_data().push_value(&address.octets());
            list = value.end_nested().end_nested();
        }
    }

    fn commit(mut self) -> io::Result<()> {
        self.messages.request().op_batch_end_do(&subsystem());
        let batch = Framed(self.messages.finalize());
        let send = move |_: &dyn Fn(&[u8])| {
            Ok(NetlinkSocket::new().request_chained(&batch)?.recv_all()?)
        };
        timeout::run(limits::TIMEOUT, send, &mut |_| ())
    }
}

/// Linux before 6.10 does not acknowledge the first and the last message of a batch. The library recognizes those by
/// the addresses of functions, which an optimized build may merge or duplicate. This type uses their positions.
struct Framed<T>(T);

impl<T: NetlinkChained> NetlinkChained for Framed<T> {
    fn protonum(&self) -> u16 {
        self.0.protonum()
    }

    fn payload(&self) -> &[u8] {
        self.0.payload()
    }

    /// The library overlooks errors if this is a multiple of 64.
    fn chain_len(&self) -> usize {
        self.0.chain_len() | 1
    }

    fn get_index(&self, sequence: u32) -> Option<usize> {
        self.0.get_index(sequence)
    }

    fn name(&self, index: usize) -> &'static str {
        self.0.name(index)
    }

    fn supports_ack(&self, index: usize) -> Option<bool> {
        Some(index != 0 && index + 1 < self.0.chain_len())
    }
}

/// The expressions of a rule, which is complete when this is dropped.
struct Rule<P>(P);

impl<P: Pusher> Rule<P> {
    fn list(&mut self) -> PushExprListAttrs<&mut Vec<u8>> {
        PushExprListAttrs::new(self.0.as_vec_mut())
    }

    fn match_field(&mut self, header: PayloadBase, offset: u32, value: &[u8]) {
        self.list()
            .nested_elem()
            .nested_data_payload()
            .push_dreg(REGISTER)
            .push_base(header as u32)
            .push_offset(offset)
            .push_len(value.len() as u32);
        self.compare(value);
    }

    fn compare(&mut self, value: &[u8]) {
        self.list()
            .nested_elem()
            .nested_data_cmp()
            .push_sreg(REGISTER)
            .push_op(CmpOps::Eq as u32)
            .nested_data()
            .push_value(value);
    }

    fn set_address(&mut self, offset: u32, address: Ipv4Addr) {
        self.list()
            .nested_elem()
            .nested_data_immediate()
            .push_dreg(REGISTER)
            .nested_data()
            .push_value(&address.octets());
        self.list()
            .nested_elem()
            .nested_data_payload()
            .push_sreg(REGISTER)
            .push_base(PayloadBase::NetworkHeader as u32)
            .push_offset(offset)
            .push_len(4)
            .push_csum_type(libc::NFT_PAYLOAD_CSUM_INET as u32)
            .push_csum_offset(CHECKSUM)
            .push_csum_flags(NFT_PAYLOAD_L4CSUM_PSEUDOHDR);
    }
}

fn push_number<P: Pusher>(mut attributes: P, kind: u16, value: u32) -> P {
    push_header(attributes.as_vec_mut(), kind, 4);
    attributes.as_vec_mut().extend(value.to_be_bytes());
    attributes
}

fn push_keys(request: PushSetelemListAttrs<impl Pusher>, set: &str, keys: &[Vec<Ipv4Addr>]) {
    let mut list = request.push_set_bytes(set.as_bytes()).nested_elements();
    for key in keys {
        let bytes = Vec::from_iter(key.iter().flat_map(Ipv4Addr::octets));
        let key = list.nested_elem().nested_key().push_value(&bytes);
        list = key.end_nested().end_nested();
    }
}

fn ipv4() -> Nfgenmsg {
    Nfgenmsg {
        nfgen_family: libc::AF_INET as u8,
        ..Nfgenmsg::new()
    }
}

fn subsystem() -> Nfgenmsg {
    let mut header = Nfgenmsg::new();
    header.set_res_id(libc::NFNL_SUBSYS_NFTABLES as u16);
    header
}
