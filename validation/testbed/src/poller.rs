//! A single-threaded event loop over nonblocking TCP sockets, based on epoll.

use std::io;
use std::net::SocketAddrV4;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::net::sockopt::{set_socket_reuseaddr, set_tcp_nodelay};
use rustix::net::{
    AddressFamily, SocketFlags, SocketType, accept_with, bind, connect, listen, socket_with,
};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use sim_core::util::time::Nanos;
use slotmap::{Key, KeyData, SlotMap};

/// Maximum number of events that one wait returns.
const MAX_EVENTS: usize = 128;
/// The size of one read. Most request and response headers are shorter.
const READ_BYTES: usize = 4096;
/// Maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 4096;
const FLAGS: SocketFlags = SocketFlags::NONBLOCK.union(SocketFlags::CLOEXEC);
/// The epoll data of the timer, which no [`Token`] equals.
const TIMER: u64 = u64::MAX;

slotmap::new_key_type! {
    /// Identifies a socket. It never matches a later socket.
    pub struct Token;
}

/// A set of sockets, each tagged with a role of type `R`.
pub struct Poller<R> {
    epoll: OwnedFd,
    /// Provides precise timeouts. Those of epoll are whole milliseconds.
    timer: OwnedFd,
    sockets: SlotMap<Token, Socket<R>>,
}

/// A socket and its buffers.
pub struct Socket<R> {
    /// What the socket is used for.
    pub role: R,
    fd: OwnedFd,
    unread: Vec<u8>,
    /// Data that waits for the connection to be established.
    unsent: Vec<u8>,
}

impl<R: Copy> Poller<R> {
    /// Creates a poller without sockets.
    pub fn new() -> io::Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        epoll::add(&epoll, &timer, EventData::new_u64(TIMER), EventFlags::IN)?;
        Ok(Self {
            epoll,
            timer,
            sockets: SlotMap::with_key(),
        })
    }

    /// Registers a socket and returns its token.
    pub fn add(&mut self, fd: OwnedFd, role: R) -> io::Result<Token> {
        self.sockets.try_insert_with_key(|token| {
            let data = EventData::new_u64(token.data().as_ffi());
            let flags = EventFlags::IN | EventFlags::OUT | EventFlags::ET;
            epoll::add(&self.epoll, &fd, data, flags)?;
            Ok(Socket {
                role,
                fd,
                unread: Vec::new(),
                unsent: Vec::new(),
            })
        })
    }

    /// Returns the socket, or `None` if it was removed.
    pub fn get(&mut self, token: Token) -> Option<&mut Socket<R>> {
        self.sockets.get_mut(token)
    }

    /// Unregisters a socket and returns it. Dropping the result closes the socket.
    pub fn remove(&mut self, token: Token) -> Option<OwnedFd> {
        let fd = self.sockets.remove(token)?.fd;
        epoll::delete(&self.epoll, &fd).ok()?;
        Some(fd)
    }

    /// Returns the sockets whose role satisfies `predicate`.
    pub fn all(&self, predicate: impl Fn(R) -> bool) -> Vec<Token> {
        let is_match = |token: &Token| predicate(self.sockets[*token].role);
        self.sockets.keys().filter(is_match).collect()
    }

    /// Accepts all pending connections of a listener and registers them with `role`.
    pub fn accept(&mut self, listener: Token, role: R) -> io::Result<()> {
        while let Some(socket) = self.get(listener) {
            match accept_with(&socket.fd, FLAGS) {
                Ok(fd) => {
                    set_tcp_nodelay(&fd, true)?;
                    self.add(fd, role)?;
                }
                Err(Errno::AGAIN) => break,
                // The peer closed the connection before it was accepted.
                Err(Errno::CONNABORTED) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Sends `text` now, or as soon as the connection is established.
    pub fn write(&mut self, token: Token, text: &[u8]) {
        if let Some(socket) = self.get(token) {
            socket.unsent.extend_from_slice(text);
            socket.send();
        }
    }

    /// Waits for events and returns the sockets that are ready. The timeout `longest_ns` must be
    /// less than a second.
    pub fn wait(&mut self, longest_ns: Nanos) -> io::Result<Vec<Token>> {
        // A value of 0 would disarm the timer.
        let it_value = Timespec {
            tv_sec: 0,
            tv_nsec: longest_ns.max(1).cast_signed(),
        };
        let it_interval = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        let one_shot = Itimerspec {
            it_interval,
            it_value,
        };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &one_shot)?;
        let mut events: Vec<Event> = Vec::with_capacity(MAX_EVENTS);
        match epoll::wait(&self.epoll, spare_capacity(&mut events), None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let tokens = events.into_iter().map(|event| event.data.u64());
        let keys = tokens.filter(|data| *data != TIMER).map(KeyData::from_ffi);
        Ok(keys.map(Token::from).collect())
    }
}

impl<R> Socket<R> {
    fn send(&mut self) {
        // Messages are short enough to be written whole. The next read detects a closed connection.
        if !self.unsent.is_empty() && rustix::io::write(&self.fd, &self.unsent).is_ok() {
            self.unsent.clear();
        }
    }

    /// Sends pending data and reads all that has arrived. Returns false if the connection is
    /// closed.
    pub fn exchange(&mut self) -> bool {
        self.send();
        let mut chunk = [0; READ_BYTES];
        loop {
            match rustix::io::read(&self.fd, &mut chunk) {
                Ok(0) => return false,
                Ok(count) => self.unread.extend_from_slice(&chunk[..count]),
                Err(error) => return error == Errno::AGAIN,
            }
        }
    }

    /// Removes the next HTTP message if all of it has arrived, and returns its header. A body
    /// without a `Content-Length` is not removed.
    pub fn head(&mut self) -> Option<String> {
        let end = self
            .unread
            .windows(4)
            .position(|bytes| bytes == b"\r\n\r\n")?;
        let head = String::from_utf8_lossy(&self.unread[..end]).into_owned();
        let body_bytes = header(&head, "content-length").and_then(|value| value.parse().ok());
        let rest = self.unread[end + 4..].get(body_bytes.unwrap_or(0)..)?;
        self.unread = rest.to_vec();
        Some(head)
    }
}

/// Returns the value of the field `name` in the header of an HTTP message.
pub fn header<'h>(head: &'h str, name: &str) -> Option<&'h str> {
    let mut fields = head.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = fields.find(|(field, _)| field.eq_ignore_ascii_case(name))?;
    Some(value.trim())
}

/// Starts a nonblocking connection, which may not be established yet on return.
pub fn connect_to(to: SocketAddrV4) -> io::Result<OwnedFd> {
    let fd = socket_with(AddressFamily::INET, SocketType::STREAM, FLAGS, None)?;
    set_tcp_nodelay(&fd, true)?;
    match connect(&fd, &to) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(fd),
        Err(error) => Err(error.into()),
    }
}

/// Returns a nonblocking socket that listens on `at`.
pub fn listen_on(at: SocketAddrV4) -> io::Result<OwnedFd> {
    let fd = socket_with(AddressFamily::INET, SocketType::STREAM, FLAGS, None)?;
    set_socket_reuseaddr(&fd, true)?;
    bind(&fd, &at)?;
    listen(&fd, BACKLOG)?;
    Ok(fd)
}

/// Makes the kernel drop connection attempts to `listener`, as if the host were unreachable. The
/// effect lasts as long as the returned sockets are open.
pub fn black_hole(listener: OwnedFd, at: SocketAddrV4) -> io::Result<Vec<OwnedFd>> {
    // Shrink the accept queue to one connection, and fill it.
    listen(&listener, 0)?;
    let fillers: io::Result<Vec<OwnedFd>> = (0..3).map(|_| connect_to(at)).collect();
    Ok(std::iter::once(listener).chain(fillers?).collect())
}
