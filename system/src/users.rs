//! The users of this machine, and which of them is at the other end of a TCP connection. Only Linux tells the latter.

use std::io;
use std::net::SocketAddr;

/// The id of root.
pub const ROOT: u32 = 0;

/// The id of this process's user; `None` on Windows.
#[must_use]
pub fn own() -> Option<u32> {
    #[cfg(unix)]
    return Some(rustix::process::geteuid().as_raw());
    #[cfg(windows)]
    None
}

/// The id of the user with this name.
#[must_use]
#[cfg(unix)]
#[expect(unsafe_code)]
pub fn named(name: &str) -> Option<u32> {
    let name = std::ffi::CString::new(name).ok()?;
    let (mut texts, mut found) = (vec![0; 64 << 10], std::ptr::null_mut());
    // SAFETY: All zeros are a valid `passwd`. The call writes only to it, to `found`, and to `texts` within its length.
    let entry = unsafe {
        let mut entry: libc::passwd = std::mem::zeroed();
        let (start, length) = (texts.as_mut_ptr(), texts.len());
        libc::getpwnam_r(name.as_ptr(), &raw mut entry, start, length, &raw mut found);
        entry
    };
    (!found.is_null()).then_some(entry.pw_uid)
}

/// The id of the user with this name, which Windows does not have.
#[must_use]
#[cfg(windows)]
pub fn named(_: &str) -> Option<u32> {
    None
}

/// The user whose process has connected `from` one address of this machine `to` another. It does not block.
///
/// # Errors
/// When no process has that socket open any more, or the system does not tell.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn of_connection(from: SocketAddr, to: SocketAddr) -> io::Result<u32> {
    #[cfg(target_os = "linux")]
    return linux::user_of(from, to);
    #[cfg(not(target_os = "linux"))]
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux tells"))
}

/// Checks that [`of_connection`] works here, with a connection of this process to itself.
///
/// # Errors
/// The reason why it does not.
pub fn check_connections_are_named(host: std::net::IpAddr) -> io::Result<()> {
    let listener = std::net::TcpListener::bind((host, 0))?;
    let stream = std::net::TcpStream::connect(listener.local_addr()?)?;
    let user = of_connection(stream.local_addr()?, stream.peer_addr()?)?;
    if Some(user) == own() { Ok(()) } else { Err(io::Error::other("it names a wrong user")) }
}

/// Asks the kernel for one socket, as sock_diag(7) describes. A search in `/proc/net/tcp` would walk all sockets of the machine.
#[cfg(target_os = "linux")]
mod linux {
    use std::fs::{self, File};
    use std::io::{self, Read as _, Write as _};
    use std::net::{IpAddr, SocketAddr};
    use std::os::fd::FromRawFd as _;

    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const REQUEST_BYTES: u32 = 72;

    /// The places in a reply, which is a `nlmsghdr` followed by an `inet_diag_msg` or an error number.
    const TYPE: usize = 4;
    const ERROR: usize = 16;
    const REMOTE_PORT: usize = 22;
    const UID: usize = 80;
    const INODE: usize = 84;

    /// The kernel's default id for all users that a user namespace does not map.
    const UNMAPPED: u32 = 65_534;

    pub(super) fn user_of(from: SocketAddr, to: SocketAddr) -> io::Result<u32> {
        let (mut kernel, mut reply) = (open()?, [0; 512]);
        kernel.write_all(&request(from, to))?;
        let length = kernel.read(&mut reply)?;
        let word = |at: usize| u32::from_ne_bytes(std::array::from_fn(|index| reply[at + index]));
        if reply[TYPE..][..2] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() || length < INODE + 4 {
            return Err(io::Error::from_raw_os_error(word(ERROR).wrapping_neg().cast_signed()));
        }
        // A closed socket has no inode, and may be reported as root's. Once it is gone, a listener on its port is found instead.
        if word(INODE) == 0 || reply[REMOTE_PORT..][..2] != to.port().to_be_bytes() {
            return Err(io::Error::other("the caller has closed the connection"));
        }
        if word(UID) == UNMAPPED && !maps_all_users() {
            return Err(io::Error::other("the user may be outside of this user namespace"));
        }
        Ok(word(UID))
    }

    #[expect(unsafe_code)]
    fn open() -> io::Result<File> {
        // The kernel replies before the request's write returns.
        let kind = libc::SOCK_DGRAM | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
        // SAFETY: The call takes no pointer, and nothing else owns the descriptor that it returns.
        unsafe {
            match libc::socket(libc::AF_NETLINK, kind, libc::NETLINK_SOCK_DIAG) {
                ..0 => Err(io::Error::last_os_error()),
                descriptor => Ok(File::from_raw_fd(descriptor)),
            }
        }
    }

    /// A `nlmsghdr` followed by an `inet_diag_req_v2`.
    fn request(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
        let family = if from.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
        let address = |it: SocketAddr| match it.ip() {
            IpAddr::V4(address) => [&address.octets()[..], &[0; 12]].concat(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        let (sequence_and_sender, all_states) = ([0; 8], [0xff; 4]);
        let (any_interface, no_cookie) = ([0; 4], [0xff; 8]);
        [
            &REQUEST_BYTES.to_ne_bytes()[..],
            &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
            &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
            &sequence_and_sender,
            &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
            &all_states,
            &from.port().to_be_bytes(),
            &to.port().to_be_bytes(),
            &address(from),
            &address(to),
            &any_interface,
            &no_cookie,
        ]
        .concat()
    }

    /// A kernel without user namespaces lacks the file.
    fn maps_all_users() -> bool {
        match fs::read_to_string("/proc/self/uid_map") {
            Ok(map) => map.split_whitespace().eq(["0", "0", "4294967295"]),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    #[test]
    fn a_connection_has_a_user_only_while_its_socket_is_open() {
        check_connections_are_named(Ipv4Addr::LOCALHOST.into()).unwrap();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let to = listener.local_addr().unwrap();
        let caller = TcpStream::connect(to).unwrap();
        let (_accepted, from) = listener.accept().unwrap();
        assert_eq!(of_connection(from, to).ok(), own());
        drop(caller);
        of_connection(from, to).unwrap_err();
        // The kernel finds the listener for a connection that does not exist.
        of_connection(to, (Ipv4Addr::LOCALHOST, 1).into()).unwrap_err();
    }

    #[test]
    fn a_name_stands_for_its_id() {
        assert_eq!([named("root"), named("no such user")], [Some(ROOT), None]);
    }
}
