//! From `host:port` to a connection: a name is looked up, and its addresses are tried in turn.
//!
//! In the manner of RFC 8305 ("Happy Eyeballs"), as far as it fits QUIC, where a finished handshake stands for TCP's:
//! - Addresses of both families take turns, the own socket's family first (§4).
//! - The next attempt begins when the one before has failed, or after [`ATTEMPT_DELAY`]. Earlier attempts go on
//!   meanwhile, and the first that succeeds ends the others (§5).
//! - The system's resolver returns the addresses of both families together, so that this module needs no rules for an
//!   answer of which one half comes late (§3).
//!
//! A look-up has a thread of its own for as long as it takes, since the system's resolver blocks and cannot be stopped:
//! a name server that hangs delays no look-up of another name. Each [`Host`] has at most one look-up under way, so that
//! there are no more threads than hosts. The addresses that it found last are used again where a new look-up fails or
//! takes long.
//!
//! This module has no socket and no clock: the caller brings both.

use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::fmt;
use std::future::{Future, poll_fn};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The time from one attempt to the next, while none has failed (RFC 8305 §8).
pub const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// The most addresses of a name that are tried.
const ADDRESSES_MAX: usize = 8;

/// Finds the addresses of a `host:port`. It may block.
pub type Resolver = Arc<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

/// The system's resolver.
#[must_use]
pub fn system_resolver() -> Resolver {
    Arc::new(|address: &str| Ok(address.to_socket_addrs()?.collect()))
}

/// A `host:port` that is dialled again and again.
pub struct Host {
    address: String,
    resolver: Resolver,
    under_way: Option<Arc<LookUp>>,
    /// The addresses that the last successful look-up found.
    last: Vec<SocketAddr>,
}

impl Host {
    /// `address` is `host:port`, the host a name or an IP address.
    #[must_use]
    pub fn new(address: &str, resolver: Resolver) -> Self {
        Self { address: address.to_owned(), resolver, under_way: None, last: Vec::new() }
    }

    /// Looks the name up. If that fails, or takes longer than `patience`, returns the addresses that an earlier look-up
    /// found, if there are any. If the future is dropped, the look-up goes on, and the next call waits for the same
    /// one.
    ///
    /// # Errors
    /// The resolver's error, or that the name has no address.
    pub async fn addresses(
        &mut self,
        patience: impl Future<Output = ()>,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = self.address.parse() {
            return Ok(vec![address]);
        }
        let look_up = match &self.under_way {
            Some(look_up) => Arc::clone(look_up),
            None => LookUp::start(&self.address, &self.resolver)?,
        };
        self.under_way = Some(Arc::clone(&look_up));
        let mut patience = Box::pin(patience);
        let mut out_of_patience = false;
        let found = poll_fn(|context| {
            if let Poll::Ready(found) = look_up.poll(context) {
                return Poll::Ready(Some(found));
            }
            out_of_patience = out_of_patience || patience.as_mut().poll(context).is_ready();
            if out_of_patience && !self.last.is_empty() { Poll::Ready(None) } else { Poll::Pending }
        });
        let Some(found) = found.await else { return Ok(self.last.clone()) };
        self.under_way = None;
        match found {
            Ok(found) if !found.is_empty() => self.last = found,
            Ok(_) if self.last.is_empty() => {
                return Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
            }
            Err(error) if self.last.is_empty() => return Err(error),
            Ok(_) | Err(_) => {}
        }
        Ok(self.last.clone())
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Host({})", self.address)
    }
}

/// A look-up on its thread.
#[derive(Default)]
struct LookUp(Mutex<LookupState>);

#[derive(Default)]
struct LookupState {
    found: Option<io::Result<Vec<SocketAddr>>>,
    waiting: Option<Waker>,
}

impl LookUp {
    fn start(address: &str, resolver: &Resolver) -> io::Result<Arc<Self>> {
        let look_up = Arc::new(Self::default());
        let (address, resolver) = (address.to_owned(), Arc::clone(resolver));
        let result = Arc::clone(&look_up);
        std::thread::Builder::new().name("look-up".to_owned()).spawn(move || {
            let found = resolver(&address);
            let mut progress = result.lock();
            progress.found = Some(found);
            let waiting = progress.waiting.take();
            drop(progress);
            if let Some(waker) = waiting {
                waker.wake();
            }
        })?;
        Ok(look_up)
    }

    fn poll(&self, context: &Context<'_>) -> Poll<io::Result<Vec<SocketAddr>>> {
        let mut progress = self.lock();
        if let Some(found) = progress.found.take() {
            return Poll::Ready(found);
        }
        progress.waiting = Some(context.waker().clone());
        Poll::Pending
    }

    fn lock(&self) -> MutexGuard<'_, LookupState> {
        self.0.lock()
    }
}

/// Returns the addresses to try, in order. The families take turns, beginning with that of the own socket, or else with
/// that of the resolver's first address. No address comes twice, and a long list is cut.
#[must_use]
pub fn in_turn(found: &[SocketAddr], own: Option<IpAddr>) -> Vec<SocketAddr> {
    let found: Vec<_> = found.iter().copied().map(canonical).collect();
    let first = own.or(found.first().map(SocketAddr::ip)).is_none_or(|ip| ip.is_ipv4());
    let (one, other): (VecDeque<_>, VecDeque<_>) =
        found.into_iter().partition(|address| address.is_ipv4() == first);
    let mut families = [one, other];
    let mut order = Vec::new();
    while order.len() < ADDRESSES_MAX && families.iter().any(|family| !family.is_empty()) {
        if let Some(address) = families[0].pop_front()
            && !order.contains(&address)
        {
            order.push(address);
        }
        if !families[1].is_empty() {
            families.swap(0, 1);
        }
    }
    order
}

/// `::ffff:a.b.c.d` as the IPv4 address that it stands for; IPv6 addresses keep their scope.
fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, address.port()),
        IpAddr::V6(_) => address,
    }
}

/// Returns the first connection that succeeds. `pause` makes a timer of [`ATTEMPT_DELAY`].
///
/// # Errors
/// The errors of all addresses, in the order in which they failed.
pub async fn connect_first<T, E, C, P>(
    addresses: Vec<SocketAddr>,
    mut connect: impl FnMut(SocketAddr) -> C,
    mut pause: impl FnMut() -> P,
) -> Result<T, Vec<E>>
where
    C: Future<Output = Result<T, E>>,
    P: Future<Output = ()>,
{
    let mut untried = addresses.into_iter();
    let mut attempts: Vec<Pin<Box<C>>> = Vec::new();
    let mut delay: Option<Pin<Box<P>>> = None;
    let mut failed = Vec::new();
    poll_fn(move |context| {
        loop {
            if delay.as_mut().is_none_or(|delay| delay.as_mut().poll(context).is_ready()) {
                delay = untried.next().map(|address| {
                    attempts.push(Box::pin(connect(address)));
                    Box::pin(pause())
                });
            }
            let before = failed.len();
            let mut index = 0;
            while let Some(attempt) = attempts.get_mut(index) {
                match attempt.as_mut().poll(context) {
                    Poll::Ready(Ok(connected)) => return Poll::Ready(Ok(connected)),
                    Poll::Ready(Err(error)) => {
                        failed.push(error);
                        drop(attempts.remove(index));
                    }
                    Poll::Pending => index += 1,
                }
            }
            if failed.len() > before && untried.len() > 0 {
                delay = None;
                continue;
            }
            if attempts.is_empty() && untried.len() == 0 {
                return Poll::Ready(Err(std::mem::take(&mut failed)));
            }
            // A new timer has to be polled once before it wakes this task.
            if !delay.as_mut().is_some_and(|delay| delay.as_mut().poll(context).is_ready()) {
                return Poll::Pending;
            }
            delay = None;
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::future::{pending, ready};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc::channel;
    use std::task::Wake;
    use std::thread::Thread;

    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    /// Runs a future on this thread.
    fn wait<T>(future: impl Future<Output = T>) -> T {
        let mut future = Box::pin(future);
        let waker = Arc::new(Unpark(std::thread::current())).into();
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            std::thread::park();
        }
    }

    /// Polls a future once and drops it.
    fn give_up_at_once<T>(future: impl Future<Output = T>) {
        let mut future = Box::pin(future);
        assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }

    fn addresses(text: &str) -> Vec<SocketAddr> {
        text.split_whitespace().map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn address_families_alternate_beginning_with_that_of_the_own_socket() {
        let found =
            addresses("[2001:db8::1]:1 [2001:db8::2]:1 192.0.2.1:1 192.0.2.2:1 192.0.2.3:1");
        let table = [
            (None, "[2001:db8::1]:1 192.0.2.1:1 [2001:db8::2]:1 192.0.2.2:1 192.0.2.3:1"),
            (
                Some("0.0.0.0"),
                "192.0.2.1:1 [2001:db8::1]:1 192.0.2.2:1 [2001:db8::2]:1 192.0.2.3:1",
            ),
            (Some("::"), "[2001:db8::1]:1 192.0.2.1:1 [2001:db8::2]:1 192.0.2.2:1 192.0.2.3:1"),
        ];
        for (own, order) in table {
            let own = own.map(|own| own.parse().unwrap());
            assert_eq!(in_turn(&found, own), addresses(order), "{own:?}");
        }
        let alone = addresses("[2001:db8::1]:1 [::ffff:192.0.2.1]:1 192.0.2.1:1");
        let own = Some("::".parse().unwrap());
        assert_eq!(in_turn(&alone, own), addresses("[2001:db8::1]:1 192.0.2.1:1"), "no duplicates");
        assert_eq!(in_turn(&alone[..1], Some([0; 4].into())), alone[..1], "the other family alone");
        let many: Vec<_> = (1..100).map(|port| SocketAddr::from(([192, 0, 2, 1], port))).collect();
        assert_eq!(in_turn(&many, None), many[..ADDRESSES_MAX]);
        assert!(in_turn(&[], None).is_empty());
    }

    /// Connects to three addresses, whose ports say how the attempt ends. Returns the result and the ports that were
    /// tried.
    fn connect(ports: [u16; 3], hurry: bool) -> (Result<u16, Vec<u16>>, Vec<u16>) {
        const DEAD: u16 = 1;
        const REFUSES: u16 = 2;
        let addresses = ports.map(|port| SocketAddr::from(([192, 0, 2, 1], port))).to_vec();
        let tried = RefCell::new(Vec::new());
        let attempt = |address: SocketAddr| {
            let port = address.port();
            tried.borrow_mut().push(port);
            async move {
                match port % 10 {
                    DEAD => pending().await,
                    REFUSES => Err(port),
                    _ => Ok(port),
                }
            }
        };
        let pause = || async move {
            if !hurry {
                pending::<()>().await;
            }
        };
        let result = wait(connect_first(addresses, attempt, pause));
        (result, tried.into_inner())
    }

    #[test]
    fn the_next_address_is_tried_after_a_delay_or_a_failure_and_the_first_that_answers_wins() {
        assert_eq!(connect([10, 20, 30], false), (Ok(10), vec![10]), "one attempt is enough");
        assert_eq!(connect([11, 20, 30], true), (Ok(20), vec![11, 20]), "a dead one costs a delay");
        assert_eq!(
            connect([12, 22, 30], false),
            (Ok(30), vec![12, 22, 30]),
            "a refusal costs no delay"
        );
        assert_eq!(connect([12, 22, 32], false), (Err(vec![12, 22, 32]), vec![12, 22, 32]));
        let nobody = connect_first(vec![], |_| ready(Err::<(), ()>(())), || ready(()));
        assert_eq!(wait(nobody), Err(vec![]));
    }

    #[test]
    fn a_name_server_that_hangs_delays_nobody_else_and_is_asked_once() {
        let (release, held) = channel::<()>();
        let (held, asked) = (Mutex::new(held), Arc::new(AtomicUsize::new(0)));
        let count = Arc::clone(&asked);
        let resolver: Resolver = Arc::new(move |address: &str| {
            if address == "hangs.example:1" {
                count.fetch_add(1, Ordering::SeqCst);
                let _ = held.lock().recv();
            }
            Ok(addresses("192.0.2.1:1"))
        });
        let mut hangs = Host::new("hangs.example:1", Arc::clone(&resolver));
        for _ in 0..10 {
            give_up_at_once(hangs.addresses(ready(())));
        }
        let mut other = Host::new("other.example:1", resolver);
        assert_eq!(wait(other.addresses(pending())).unwrap(), addresses("192.0.2.1:1"));
        release.send(()).unwrap();
        assert_eq!(wait(hangs.addresses(pending())).unwrap(), addresses("192.0.2.1:1"));
        assert_eq!(asked.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn the_last_known_addresses_are_used_while_the_name_server_is_down() {
        let (answer, answers) = channel::<io::Result<Vec<SocketAddr>>>();
        let answers = Mutex::new(answers);
        let resolver: Resolver = Arc::new(move |_: &str| answers.lock().recv().unwrap());
        let mut host = Host::new("a.example:1", resolver);
        let down = || Err(io::Error::other("the name server is down"));
        answer.send(down()).unwrap();
        assert!(wait(host.addresses(pending())).unwrap_err().to_string().contains("is down"));
        answer.send(Ok(vec![])).unwrap();
        assert!(wait(host.addresses(pending())).unwrap_err().to_string().contains("no address"));
        answer.send(Ok(addresses("192.0.2.1:1"))).unwrap();
        assert_eq!(wait(host.addresses(pending())).unwrap(), addresses("192.0.2.1:1"));
        answer.send(down()).unwrap();
        assert_eq!(wait(host.addresses(pending())).unwrap(), addresses("192.0.2.1:1"));
        // No answer comes: `patience` ends, and the look-up goes on.
        assert_eq!(wait(host.addresses(ready(()))).unwrap(), addresses("192.0.2.1:1"));
        answer.send(Ok(addresses("192.0.2.2:1"))).unwrap();
        assert_eq!(wait(host.addresses(pending())).unwrap(), addresses("192.0.2.2:1"));
    }

    #[test]
    fn an_ip_address_needs_no_resolver() {
        let resolver: Resolver = Arc::new(|_: &str| Err(io::Error::other("was asked")));
        let mut host = Host::new("[2001:db8::7]:5", resolver);
        assert_eq!(wait(host.addresses(pending())).unwrap(), addresses("[2001:db8::7]:5"));
    }
}
