//! Which threads drive a connection. Packets, their encryption and the calls to the system are most of what a replay costs a
//! gateway, and happen in the task that quinn starts for the connection: while it serves replays and nothing else, that task
//! is run by the threads of [`Bulk`]. So are its streams, because they share a lock with it: a thread that others wait for must
//! not wait for one that gives way to all.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use esker_threads::Bulk;
use parking_lot::RwLock;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// Of one connection.
#[derive(Clone)]
pub struct Lane {
    bulk: Arc<Bulk>,
    streams: watch::Sender<Streams>,
}

/// What its streams do at the moment; those that do neither are not counted.
#[derive(Clone, Copy, Default)]
struct Streams {
    live: usize,
    replays: usize,
}

impl Streams {
    fn of(&mut self, kind: Kind) -> &mut usize {
        match kind {
            Kind::Live => &mut self.live,
            Kind::Replay => &mut self.replays,
        }
    }

    fn is_bulk(self) -> bool {
        self.replays > 0 && self.live == 0
    }
}

/// What a stream does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Somebody waits for each record: a producer, or a reader at the tail.
    Live,
    /// Old records.
    Replay,
}

/// A stream is counted as long as this lives.
pub struct Counted {
    lane: Lane,
    kind: Kind,
}

impl Counted {
    pub fn kind(&self) -> Kind {
        self.kind
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.lane.count(|streams| *streams.of(self.kind) -= 1);
    }
}

thread_local! {
    /// Of the connection that is being accepted on this thread.
    static ACCEPTED: RefCell<Option<Lane>> = const { RefCell::new(None) };
}

impl Lane {
    pub fn new(bulk: Arc<Bulk>) -> Self {
        Self { bulk, streams: watch::Sender::default() }
    }

    /// Accepts a connection, which is this lane's from then on.
    pub fn accept(&self, incoming: quinn::Incoming) -> Result<quinn::Connecting, quinn::ConnectionError> {
        ACCEPTED.set(Some(self.clone()));
        // Starts the connection's task before it returns.
        let connecting = incoming.accept();
        ACCEPTED.take();
        connecting
    }

    pub fn enter(&self, kind: Kind) -> Counted {
        self.count(|streams| *streams.of(kind) += 1);
        Counted { lane: self.clone(), kind }
    }

    /// Tells the connection's task if it is to change threads.
    fn count(&self, change: impl FnOnce(&mut Streams)) {
        self.streams.send_if_modified(|streams| {
            let before = streams.is_bulk();
            change(streams);
            streams.is_bulk() != before
        });
    }

    /// Runs one of the connection's tasks on the threads of its lane, wherever that leads. Dropping this ends the task.
    pub async fn follow(&self, mut task: Task) {
        let mut is_bulk = self.streams.borrow().is_bulk();
        loop {
            let mut streams = self.streams.subscribe();
            let turn = async move {
                tokio::select! {
                    biased;
                    () = &mut task => None,
                    // An error can't be: the sender is part of the lane, which outlives this.
                    _ = streams.wait_for(|streams| streams.is_bulk() != is_bulk) => Some(task),
                }
            };
            let running = if is_bulk { self.bulk.spawn(turn) } else { self.bulk.usual().spawn(turn) };
            match AbortOnDropHandle::new(running).await {
                Ok(Some(rest)) => (task, is_bulk) = (rest, !is_bulk),
                // Done, or it panicked, or everything stops.
                _ => return,
            }
        }
    }
}

/// Of a connection.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Starts connections' tasks in their lanes, and all else as quinn would. Timers and sockets stay with the usual runtime.
pub struct Lanes {
    bulk: Arc<Bulk>,
    /// Whether the usual runtime has begun to shut down.
    stopped: Arc<RwLock<bool>>,
    _watch: AbortOnDropHandle<()>,
}

/// A runtime drops its tasks before it stops its timers.
struct SetOnDrop(Arc<RwLock<bool>>);

impl Drop for SetOnDrop {
    fn drop(&mut self) {
        *self.0.write() = true;
    }
}

/// Replay threads can outlive the usual runtime. Polling one of its timers then would panic while quinn holds the connection's lock,
/// and the next destructor would abort the process.
#[derive(Debug)]
struct Timer {
    timer: Pin<Box<dyn AsyncTimer>>,
    stopped: Arc<RwLock<bool>>,
}

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, at: Instant) {
        self.timer.as_mut().reset(at);
    }

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { timer, stopped } = self.get_mut();
        // Held during the poll, so that the shutdown waits for it.
        let stopped = stopped.read();
        if *stopped { Poll::Pending } else { timer.as_mut().poll(context) }
    }
}

impl Lanes {
    pub fn new(bulk: Arc<Bulk>) -> Self {
        let stopped = Arc::new(RwLock::new(false));
        let guard = SetOnDrop(stopped.clone());
        let watch = bulk.usual().spawn(async move {
            let _guard = guard;
            std::future::pending().await
        });
        Self { bulk, stopped, _watch: AbortOnDropHandle::new(watch) }
    }
}

impl std::fmt::Debug for Lanes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Lanes")
    }
}

impl Runtime for Lanes {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        let _usual = self.bulk.usual().enter();
        Box::pin(Timer { timer: TokioRuntime.new_timer(at), stopped: self.stopped.clone() })
    }

    fn spawn(&self, task: Task) {
        match ACCEPTED.take() {
            Some(lane) => drop(self.bulk.usual().spawn(async move { lane.follow(task).await })),
            None => drop(self.bulk.usual().spawn(task)),
        }
    }

    fn wrap_udp_socket(&self, socket: std::net::UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        esker_quic::wrap(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::mpsc;

    use super::*;

    /// Tells whether the thread that it is on gives way to others, again and again.
    fn telling() -> (Task, mpsc::UnboundedReceiver<bool>) {
        let (tell, told) = mpsc::unbounded_channel();
        let task = async move {
            while tell.send(esker_threads::gives_way()).is_ok() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        (Box::pin(task), told)
    }

    fn start(lane: &Lane, task: Task) {
        let lane = lane.clone();
        tokio::spawn(async move { lane.follow(task).await });
    }

    async fn told(from: &mut mpsc::UnboundedReceiver<bool>, gives_way: bool) {
        while from.recv().await.expect("the task was lost on its way") != gives_way {}
    }

    #[tokio::test]
    async fn a_connection_changes_threads_with_what_its_streams_do() {
        let lane = Lane::new(Bulk::for_replays(Some(1)));
        let (task, mut gives_way) = telling();
        start(&lane, task);
        told(&mut gives_way, false).await;
        let replay = lane.enter(Kind::Replay);
        told(&mut gives_way, true).await;
        let live = lane.enter(Kind::Live);
        told(&mut gives_way, false).await;
        drop(live);
        told(&mut gives_way, true).await;
        drop(replay);
        told(&mut gives_way, false).await;
    }

    #[test]
    fn a_timer_that_outlives_its_runtime_stays_pending() {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
        let lanes = runtime.block_on(async { Lanes::new(Bulk::for_replays(Some(1))) });
        let mut timer = lanes.new_timer(Instant::now());
        runtime.block_on(std::future::poll_fn(|context| timer.as_mut().poll(context)));
        drop(runtime);
        timer.as_mut().reset(Instant::now());
        assert!(timer.as_mut().poll(&mut Context::from_waker(std::task::Waker::noop())).is_pending());
    }

    #[tokio::test]
    async fn without_threads_for_replays_connections_stay() {
        let lane = Lane::new(Bulk::for_replays(None));
        let (task, mut gives_way) = telling();
        let _replay = lane.enter(Kind::Replay);
        start(&lane, task);
        for _ in 0..10 {
            assert_eq!(gives_way.recv().await, Some(false));
        }
    }
}
