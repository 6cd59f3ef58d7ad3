//! How busy this gateway and its partitions are, for the controller that spreads them. Measured when it asks, over the time since it
//! asked last: nothing runs for it in between.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use esker_types::PartitionId;
use esker_types::load::{GatewayLoad, PARTITIONS_MAX, PartitionLoad, Traffic};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::storage::partition::{Handle, Handles};

/// Averages follow what happens within about so long.
const MEMORY: Duration = Duration::from_secs(30);
/// Whoever asks sooner gets the last answer again.
const FRESH: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Meter {
    last: Mutex<Option<Sample>>,
}

/// As it was when somebody asked.
struct Sample {
    at: Instant,
    cpu: Duration,
    busy: Average,
    traffic: Averages,
    partitions: HashMap<PartitionId, Measured>,
    told: GatewayLoad,
}

struct Measured {
    /// The handle that was measured: a partition that left and came back has another.
    handle: usize,
    since: Instant,
    total: Traffic,
    averages: Averages,
}

/// A mean in which what is older counts less.
#[derive(Clone, Copy, Debug, Default)]
struct Average {
    sum: f64,
    /// Of all that was added; 1 in the long run.
    weight: f64,
}

impl Average {
    fn add(&mut self, value: f64, over: Duration) {
        let share = 1.0 - (-over.as_secs_f64() / MEMORY.as_secs_f64()).exp();
        self.sum += (value - self.sum) * share;
        self.weight += (1.0 - self.weight) * share;
    }

    fn value(&self) -> f64 {
        if self.weight > 0.0 { self.sum / self.weight } else { 0.0 }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Averages {
    bytes_in: Average,
    bytes_out: Average,
    requests: Average,
}

impl Averages {
    fn add(&mut self, passed: Traffic, over: Duration) {
        let rate = |count: u64| count as f64 / over.as_secs_f64();
        self.bytes_in.add(rate(passed.bytes_in), over);
        self.bytes_out.add(rate(passed.bytes_out), over);
        self.requests.add(rate(passed.requests), over);
    }

    fn traffic(&self) -> Traffic {
        let whole = |average: &Average| average.value().round() as u64;
        Traffic { bytes_in: whole(&self.bytes_in), bytes_out: whole(&self.bytes_out), requests: whole(&self.requests) }
    }
}

impl Meter {
    /// `rate_max` is what the gateway was set, 0 = nothing.
    pub fn measure(&self, handles: &Handles, rate_max: u64) -> GatewayLoad {
        let cpu = esker_threads::cpu_time().unwrap_or_default();
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let cores = cpu_share(cores, std::env::var("ESKER_CPU_REQUEST").ok().as_deref());
        self.look(Instant::now(), cpu, cores, rate_max, &handles.all())
    }

    fn look(&self, now: Instant, cpu: Duration, cores: f64, rate_max: u64, handles: &[Arc<Handle>]) -> GatewayLoad {
        let mut last = self.last.lock();
        let first = || Sample {
            at: now,
            cpu,
            busy: Average::default(),
            traffic: Averages::default(),
            partitions: HashMap::new(),
            told: GatewayLoad::default(),
        };
        let sample = last.get_or_insert_with(first);
        let over = now - sample.at;
        if over < FRESH && !over.is_zero() {
            return sample.told.clone();
        }
        let mut all = Traffic::default();
        let mut partitions = HashMap::new();
        for handle in handles {
            let total = handle.passed.total();
            if total == Traffic::default() {
                continue;
            }
            let at = Arc::as_ptr(handle) as usize;
            // Of one that is new here all that has passed came since the last look.
            let before = sample.partitions.remove(&handle.id).filter(|measured| measured.handle == at);
            let fresh =
                || Measured { handle: at, since: sample.at, total: Traffic::default(), averages: Averages::default() };
            let mut measured = before.unwrap_or_else(fresh);
            let passed = minus(total, measured.total);
            all = plus(all, passed);
            if !over.is_zero() {
                measured.averages.add(passed, over);
            }
            measured.total = total;
            partitions.insert(handle.id, measured);
        }
        if !over.is_zero() {
            let cores = Duration::from_secs_f64(over.as_secs_f64() * cores);
            let of_cores = cpu.saturating_sub(sample.cpu).div_duration_f64(cores);
            let of_rate = if rate_max == 0 { 0.0 } else { all.bytes_in as f64 / over.as_secs_f64() / rate_max as f64 };
            // A gateway can exceed its CPU request. Capping that would make all such gateways look equally busy.
            sample.busy.add(of_cores.max(of_rate.min(1.0)), over);
            sample.traffic.add(all, over);
        }
        (sample.at, sample.cpu, sample.partitions) = (now, cpu, partitions);
        sample.told = GatewayLoad {
            busy_permille: (sample.busy.value() * 1_000.0).round() as u32,
            cores_permille: (cores * 1_000.0).round() as u32,
            traffic: Some(sample.traffic.traffic()),
            partitions: heaviest(now, &sample.partitions),
            rate_max,
        };
        sample.told.clone()
    }
}

/// The cores that load is measured against. A container without a CPU limit sees all cores of its machine, but is only
/// guaranteed its `request`, which is a Kubernetes quantity such as `2` or `500m`.
fn cpu_share(visible: usize, request: Option<&str>) -> f64 {
    let request = request.and_then(|text| match text.strip_suffix('m') {
        Some(millis) => millis.parse::<f64>().ok().map(|millis| millis / 1_000.0),
        None => text.parse().ok(),
    });
    request.filter(|cores| (0.001..visible as f64).contains(cores)).unwrap_or(visible as f64)
}

fn heaviest(now: Instant, partitions: &HashMap<PartitionId, Measured>) -> Vec<PartitionLoad> {
    let told = partitions.iter().map(|(id, measured)| PartitionLoad {
        partition: id.0,
        traffic: Some(measured.averages.traffic()),
        seconds: u32::try_from((now - measured.since).as_secs()).unwrap_or(u32::MAX),
    });
    let work = |load: &PartitionLoad| load.traffic.as_ref().map_or(0, Traffic::work);
    let mut told: Vec<PartitionLoad> = told.filter(|load| work(load) > 0).collect();
    told.sort_by_key(|load| (std::cmp::Reverse(work(load)), load.partition));
    told.truncate(PARTITIONS_MAX);
    told
}

fn minus(a: Traffic, b: Traffic) -> Traffic {
    Traffic {
        bytes_in: a.bytes_in.saturating_sub(b.bytes_in),
        bytes_out: a.bytes_out.saturating_sub(b.bytes_out),
        requests: a.requests.saturating_sub(b.requests),
    }
}

fn plus(a: Traffic, b: Traffic) -> Traffic {
    Traffic {
        bytes_in: a.bytes_in.saturating_add(b.bytes_in),
        bytes_out: a.bytes_out.saturating_add(b.bytes_out),
        requests: a.requests.saturating_add(b.requests),
    }
}

#[cfg(test)]
mod tests {
    use esker_types::TopicId;

    use super::*;

    fn handle(id: u64) -> Arc<Handle> {
        Arc::new(Handle::new(PartitionId(id), TopicId([1; 16]), 1))
    }

    #[test]
    fn averages_follow_what_happens_and_a_partition_that_comes_back_begins_anew() {
        let (meter, began) = (Meter::default(), Instant::now());
        let (busy, idle) = (handle(1), handle(2));
        let handles = [busy.clone(), idle];
        let at = |seconds| began + Duration::from_secs(seconds);
        assert_eq!(meter.look(at(0), Duration::ZERO, 2.0, 0, &handles).busy_permille, 0);
        let mut told = GatewayLoad::default();
        for second in 1..=10 {
            busy.passed.taken(1_000);
            busy.passed.given(500);
            told = meter.look(at(second), Duration::from_millis(second * 500), 2.0, 0, &handles);
        }
        let traffic = Traffic { bytes_in: 1_000, bytes_out: 500, requests: 2 };
        assert_eq!((told.busy_permille, told.traffic), (250, Some(traffic)));
        assert_eq!(told.partitions, [PartitionLoad { partition: 1, traffic: Some(traffic), seconds: 10 }]);

        let again = handle(1);
        again.passed.taken(100);
        told = meter.look(at(11), Duration::from_secs(5), 2.0, 0, &[again]);
        assert_eq!(told.partitions[0].traffic.map(|t| t.bytes_in), Some(100));
        assert_eq!(told.partitions[0].seconds, 1);
        for second in 12..200 {
            told = meter.look(at(second), Duration::from_secs(5), 2.0, 0, &[]);
        }
        assert_eq!((told.busy_permille, told.partitions.len()), (0, 0));
    }

    #[test]
    fn load_on_a_large_machine_is_measured_against_the_cpu_request() {
        let busy = |request| {
            let (meter, began, cores) = (Meter::default(), Instant::now(), cpu_share(100, request));
            meter.look(began, Duration::ZERO, cores, 0, &[]);
            meter.look(began + Duration::from_secs(10), Duration::from_secs(10), cores, 0, &[]).busy_permille
        };
        assert_eq!([Some("2"), Some("500m")].map(busy), [500, 2_000]);
        assert_eq!([None, Some("0"), Some("NaN"), Some("200")].map(busy), [10; 4]);
    }

    #[test]
    fn whoever_takes_all_that_it_was_set_is_busy() {
        let (meter, began, written) = (Meter::default(), Instant::now(), handle(1));
        meter.look(began, Duration::ZERO, 2.0, 1_000, &[]);
        written.passed.taken(9_000);
        let told = meter.look(began + Duration::from_secs(10), Duration::ZERO, 2.0, 1_000, &[written]);
        assert_eq!((told.busy_permille, told.rate_max), (900, 1_000));
    }
}
