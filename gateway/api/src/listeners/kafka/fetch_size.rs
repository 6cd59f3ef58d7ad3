//! The size of fetch responses to a consumer that is catching up.
//!
//! A consumer has one fetch in flight, so a response must be large against the round-trip time. Beyond that, size only costs: a small
//! response stays in the CPU's caches on both sides, and the client reuses its buffer instead of mapping new memory.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::Instant;

const TARGET_MIN: usize = 1 << 20;
/// Bytes for each microsecond of TCP's round-trip time. At 1 GB/s, the round trip then takes a tenth of the time.
const PER_ROUND_TRIP_US: u128 = 10_000;
/// Bytes for each microsecond between a response and the next fetch.
const PER_TURNAROUND_US: u128 = 1_000;
/// The time to send and parse a response is not distance. Without this allowance, large responses would justify themselves.
const TRANSFER_NS_PER_BYTE: u64 = 2;

/// The distance of one connection's consumer.
pub struct FetchSize {
    round_trip: Option<Duration>,
    /// The shortest time from a response to the next fetch. Behind a proxy, TCP measures only the distance to the proxy.
    turnaround: Option<Duration>,
    /// When a near consumer has processed the last response.
    responded: Option<Instant>,
}

impl FetchSize {
    pub fn new(round_trip: Option<Duration>) -> Self {
        Self { round_trip, turnaround: None, responded: None }
    }

    /// The target for a fetch that arrives at `now`.
    pub fn on_fetch(&mut self, now: Instant, target_max: usize) -> usize {
        let turnaround = self.responded.take().map(|responded| now.saturating_duration_since(responded));
        self.turnaround = self.turnaround.into_iter().chain(turnaround).min();
        let Some(round_trip) = self.round_trip else { return target_max };
        let by_turnaround = self.turnaround.unwrap_or_default().as_micros() * PER_TURNAROUND_US;
        let bytes = by_turnaround.max(round_trip.as_micros() * PER_ROUND_TRIP_US);
        usize::try_from(bytes).unwrap_or(usize::MAX).clamp(TARGET_MIN.min(target_max), target_max)
    }

    pub fn on_response(&mut self, now: Instant, bytes: usize) {
        self.responded = now.checked_add(Duration::from_nanos((bytes as u64).saturating_mul(TRANSFER_NS_PER_BYTE)));
    }
}

/// The kernel's estimate. On a new connection it comes from the handshake.
#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
pub fn round_trip(stream: &TcpStream) -> Option<Duration> {
    use std::os::fd::AsRawFd;

    let mut len = libc::socklen_t::try_from(size_of::<libc::tcp_info>()).ok()?;
    // SAFETY: `tcp_info` holds only integers, and the kernel writes at most `len` bytes of it.
    let (result, info) = unsafe {
        let mut info: libc::tcp_info = std::mem::zeroed();
        let at = (&raw mut info).cast();
        (libc::getsockopt(stream.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, at, &raw mut len), info)
    };
    (result == 0 && info.tcpi_rtt > 0).then(|| Duration::from_micros(info.tcpi_rtt.into()))
}

#[cfg(not(target_os = "linux"))]
pub fn round_trip(_: &TcpStream) -> Option<Duration> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 8 << 20;

    /// The target of the first fetch, and of one after each turnaround. Times are in microseconds.
    fn targets(round_trip: Option<u64>, turnarounds: &[u64], target_max: usize) -> Vec<usize> {
        let (mut size, mut now) = (FetchSize::new(round_trip.map(Duration::from_micros)), Instant::now());
        let fetch = |turnaround: &u64| {
            now += Duration::from_micros(*turnaround);
            let target = size.on_fetch(now, target_max);
            // The fetch's own wait does not count.
            now += Duration::from_millis(500);
            size.on_response(now, 0);
            target
        };
        [0].iter().chain(turnarounds).map(fetch).collect()
    }

    #[test]
    fn the_target_grows_with_the_round_trip_time_up_to_the_setting() {
        let first = |round_trip, target_max| targets(round_trip, &[], target_max)[0];
        assert_eq!([Some(30), Some(300), Some(40_000), None].map(|us| first(us, MAX)), [1 << 20, 3_000_000, MAX, MAX]);
        assert_eq!(first(Some(u64::MAX), MAX), MAX);
        assert_eq!(first(Some(30), 1_000), 1_000);
    }

    #[test]
    fn a_distant_consumer_behind_a_near_proxy_gets_large_responses() {
        assert_eq!(targets(Some(30), &[40_000, 41_000], MAX), [1 << 20, MAX, MAX]);
        assert_eq!(targets(Some(30), &[4_000, 500, 90_000], MAX), [1 << 20, 4_000_000, 1 << 20, 1 << 20], "a pause");
    }

    #[test]
    fn the_time_for_a_large_response_does_not_count_as_distance() {
        let (mut size, now) = (FetchSize::new(Some(Duration::from_micros(30))), Instant::now());
        size.on_response(now, 4_000_000);
        assert_eq!(size.on_fetch(now + Duration::from_millis(11), MAX), 3_000_000);
        size.on_response(now, 4_000_000);
        assert_eq!(size.on_fetch(now + Duration::from_millis(6), MAX), 1 << 20);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_kernel_reports_a_round_trip_time_right_after_the_handshake() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let _client = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connects");
        assert!(round_trip(&listener.accept().await.expect("accepts").0).is_some());
    }
}
