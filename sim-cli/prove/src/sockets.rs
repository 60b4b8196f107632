//! Sockets that one thread looks at together, each with what it is for.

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
use sim_core::base::time::Nanos;

/// Events that are taken at once.
const EVENTS: usize = 128;
/// Heads of requests and answers are shorter, in most cases [bytes].
const CHUNK: usize = 4096;
/// Connections that may wait until they are accepted.
const BACKLOG: i32 = 4096;
const FLAGS: SocketFlags = SocketFlags::NONBLOCK.union(SocketFlags::CLOEXEC);
/// The timer is no socket.
const TIMER: u64 = u64::MAX;

/// A socket; it never means a later one in the same place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(u64);

pub struct Sockets<R> {
    epoll: OwnedFd,
    /// Timeouts of epoll are whole milliseconds.
    timer: OwnedFd,
    /// With the number of sockets that have been there before.
    places: Vec<(u32, Option<Socket<R>>)>,
    free: Vec<usize>,
}

pub struct Socket<R> {
    pub role: R,
    fd: OwnedFd,
    unread: Vec<u8>,
    /// Until the connection stands.
    unsent: Vec<u8>,
}

impl<R: Copy> Sockets<R> {
    pub fn new() -> io::Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        epoll::add(&epoll, &timer, EventData::new_u64(TIMER), EventFlags::IN)?;
        Ok(Self {
            epoll,
            timer,
            places: Vec::new(),
            free: Vec::new(),
        })
    }

    pub fn add(&mut self, fd: OwnedFd, role: R) -> io::Result<Token> {
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push((0, None));
            self.places.len() - 1
        });
        let token = token(place, self.places[place].0);
        let flags = EventFlags::IN | EventFlags::OUT | EventFlags::ET;
        epoll::add(&self.epoll, &fd, EventData::new_u64(token.0), flags)?;
        self.places[place].1 = Some(Socket {
            role,
            fd,
            unread: Vec::new(),
            unsent: Vec::new(),
        });
        Ok(token)
    }

    pub fn get(&mut self, token: Token) -> Option<&mut Socket<R>> {
        let (number, socket) = &mut self.places[token.place()];
        if *number == token.number() {
            socket.as_mut()
        } else {
            None
        }
    }

    /// Ends it, unless somebody keeps the result.
    pub fn remove(&mut self, token: Token) -> Option<OwnedFd> {
        self.get(token)?;
        let (number, socket) = &mut self.places[token.place()];
        *number += 1;
        self.free.push(token.place());
        let fd = socket.take()?.fd;
        epoll::delete(&self.epoll, &fd).ok()?;
        Some(fd)
    }

    /// Those with such a role.
    pub fn all(&self, is_meant: impl Fn(R) -> bool) -> Vec<Token> {
        let places = self.places.iter().enumerate();
        let meant = places
            .filter(|(_, (_, socket))| socket.as_ref().is_some_and(|socket| is_meant(socket.role)));
        meant
            .map(|(place, (number, _))| token(place, *number))
            .collect()
    }

    /// Accepts all connections that wait at a listener.
    pub fn accept(&mut self, listener: Token, role: R) -> io::Result<()> {
        while let Some(socket) = self.get(listener) {
            match accept_with(&socket.fd, FLAGS) {
                Ok(fd) => {
                    set_tcp_nodelay(&fd, true)?;
                    self.add(fd, role)?;
                }
                Err(Errno::AGAIN) => break,
                // It has gone again.
                Err(Errno::CONNABORTED) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Sends it, now or when the connection stands.
    pub fn write(&mut self, token: Token, text: &[u8]) {
        if let Some(socket) = self.get(token) {
            socket.unsent.extend_from_slice(text);
            socket.send();
        }
    }

    /// Those to which something has happened; waits for that, but no longer than this, which is below a second [ns].
    pub fn wait(&mut self, longest_ns: Nanos) -> io::Result<Vec<Token>> {
        // 0 would switch it off.
        let it_value = Timespec {
            tv_sec: 0,
            tv_nsec: longest_ns.max(1).cast_signed(),
        };
        let it_interval = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        let once = Itimerspec {
            it_interval,
            it_value,
        };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
        let mut events: Vec<Event> = Vec::with_capacity(EVENTS);
        match epoll::wait(&self.epoll, spare_capacity(&mut events), None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let tokens = events.into_iter().map(|event| event.data.u64());
        Ok(tokens.filter(|token| *token != TIMER).map(Token).collect())
    }
}

impl<R> Socket<R> {
    fn send(&mut self) {
        // What is short goes as a whole. Whether the other side is still there shows when it is read.
        if !self.unsent.is_empty() && rustix::io::write(&self.fd, &self.unsent).is_ok() {
            self.unsent.clear();
        }
    }

    /// Sends what has waited, and reads what has come. False: the other side has ended the connection.
    pub fn exchange(&mut self) -> bool {
        self.send();
        let mut chunk = [0; CHUNK];
        loop {
            match rustix::io::read(&self.fd, &mut chunk) {
                Ok(0) => return false,
                Ok(count) => self.unread.extend_from_slice(&chunk[..count]),
                Err(error) => return error == Errno::AGAIN,
            }
        }
    }

    /// The next whole head that has come, of a request or of an answer.
    pub fn head(&mut self) -> Option<String> {
        let end = self
            .unread
            .windows(4)
            .position(|four| four == b"\r\n\r\n")?;
        let head: Vec<u8> = self.unread.drain(..end + 4).collect();
        Some(String::from_utf8_lossy(&head).into_owned())
    }
}

fn token(place: usize, number: u32) -> Token {
    Token(u64::from(number) << 32 | place as u64)
}

impl Token {
    const fn place(self) -> usize {
        self.0 as u32 as usize
    }

    const fn number(self) -> u32 {
        (self.0 >> 32) as u32
    }
}

/// A connection that may not stand yet.
pub fn connecting(to: SocketAddrV4) -> io::Result<OwnedFd> {
    let fd = socket_with(AddressFamily::INET, SocketType::STREAM, FLAGS, None)?;
    set_tcp_nodelay(&fd, true)?;
    match connect(&fd, &to) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(fd),
        Err(error) => Err(error.into()),
    }
}

pub fn listening(at: SocketAddrV4) -> io::Result<OwnedFd> {
    let fd = socket_with(AddressFamily::INET, SocketType::STREAM, FLAGS, None)?;
    set_socket_reuseaddr(&fd, true)?;
    bind(&fd, &at)?;
    listen(&fd, BACKLOG)?;
    Ok(fd)
}

/// From now on the kernel drops who wants to connect, as if the machine had gone. Holds as long as both live.
pub fn deaf(listener: OwnedFd, at: SocketAddrV4) -> io::Result<Vec<OwnedFd>> {
    // Its queue has room for one connection, and that is ours.
    listen(&listener, 0)?;
    let own: io::Result<Vec<OwnedFd>> = (0..3).map(|_| connecting(at)).collect();
    Ok(std::iter::once(listener).chain(own?).collect())
}
