//! Reads and writes a TUN device with offloads. tun-rs cannot do that on an inherited descriptor.
//!
//! *Source*: `virtio_net_hdr` in linux/virtio_net.h.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;

use tun_rs::{
    DeviceBuilder, GROTable, VIRTIO_NET_HDR_GSO_UDP_L4, VIRTIO_NET_HDR_LEN as HEADROOM,
    VirtioNetHdr, checksum, gso_split,
};

use crate::limits::MTU_MAX;

const NEEDS_CHECKSUM: u8 = 1;
const GSO_NONE: u8 = 0;
const UDP_HEADER_BYTES: u16 = 8;
/// The position of the data offset in a TCP header.
const TCP_DATA_OFFSET: usize = 12;
/// Flags that no valid header has.
const NO_HEADER: u8 = u8::MAX;

/// Opens or creates a persistent device.
pub fn open(name: &str) -> io::Result<File> {
    let tun = DeviceBuilder::new().name(name).offload(true).build_sync();
    let tun = tun.map_err(|it| io::Error::new(it.kind(), format!("/dev/net/tun: {it}")))?;
    tun.persist()?;
    tun.set_nonblocking(true)?;
    Ok(tun.as_fd().try_clone_to_owned()?.into())
}

/// Reads one packet, splits it into segments, and returns their number. It adds buffers to `segments` as needed.
pub fn read(
    mut tun: &File,
    buffer: &mut [u8],
    segments: &mut Vec<Vec<u8>>,
    sizes: &mut [usize],
) -> io::Result<usize> {
    let length = tun.read(buffer)?;
    let header = VirtioNetHdr::decode(&buffer[..length])?;
    split(header, &mut buffer[HEADROOM..length], segments, sizes)
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn split(
    mut header: VirtioNetHdr,
    packet: &mut [u8],
    segments: &mut Vec<Vec<u8>>,
    sizes: &mut [usize],
) -> Option<usize> {
    let needed = match header.gso_size {
        0 => 1,
        size => (packet.len() / usize::from(size) + 1).min(sizes.len()),
    };
    if segments.len() < needed {
        segments.resize(needed, vec![0; MTU_MAX as usize]);
    }
    let start = usize::from(header.csum_start);
    if header.gso_type != GSO_NONE {
        let transport = match header.gso_type {
            VIRTIO_NET_HDR_GSO_UDP_L4 => UDP_HEADER_BYTES,
            _ => u16::from(*packet.get(start + TCP_DATA_OFFSET)? >> 4) * 4,
        };
        if u32::from(transport) < u32::from(header.csum_offset) + 2 {
            return None;
        }
        // Recomputes `hdr_len`, because in a forwarded packet the kernel's can include payload.
        header.hdr_len = header.csum_start.checked_add(transport)?;
        return gso_split(packet, header, segments, sizes, 0, false).ok();
    }
    if header.flags & NEEDS_CHECKSUM != 0 {
        // The checksum field already holds the sum of the pseudo-header.
        let sum = !checksum(packet.get(start..)?, 0);
        let field = start + usize::from(header.csum_offset);
        packet
            .get_mut(field..field + 2)?
            .copy_from_slice(&sum.to_be_bytes());
    }
    segments[0].get_mut(..packet.len())?.copy_from_slice(packet);
    sizes[0] = packet.len();
    Some(1)
}

/// Writes packets that begin with room for a header, and coalesces the segments of each TCP flow.
pub fn write(mut tun: &File, flows: &mut GROTable, packets: &mut [Vec<u8>]) -> io::Result<()> {
    for packet in packets.iter_mut() {
        packet[0] = NO_HEADER;
    }
    // This writes a header to each packet that it has not merged into another one.
    flows.apply_gro(packets, HEADROOM, false)?;
    let mut outcome = Ok(());
    for packet in packets.iter().filter(|it| it[0] != NO_HEADER) {
        outcome = outcome.and(tun.write_all(packet));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_grow_with_the_packets() {
        let (mut segments, mut sizes, mut packet) = (Vec::new(), [0; 8], [0; 2528]);
        packet[0] = 0x45;
        let plain = VirtioNetHdr::default();
        let offloaded = VirtioNetHdr {
            gso_type: VIRTIO_NET_HDR_GSO_UDP_L4,
            gso_size: 1000,
            csum_start: 20,
            csum_offset: 6,
            ..plain
        };
        for (header, count) in [(plain, 1), (offloaded, 3)] {
            assert_eq!(
                split(header, &mut packet, &mut segments, &mut sizes),
                Some(count)
            );
            assert_eq!(segments.len(), count);
        }
    }
}
