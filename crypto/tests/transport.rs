//! Tests of the transport's settings on slow, lossy and shared networks, which loopback does not show.

use std::sync::Arc;
use std::time::Duration;

use conclave_crypto::quic::transport_limits::TransportLimits;
use quinn_proto::congestion::CubicConfig;
use quinn_proto::{StreamId, TransportConfig};

use crate::virtual_network::{Line, Network};

/// Priorities of streams, as between replicas.
const VOTES: i32 = 2;
const BODIES: i32 = 1;

/// A line without a limit on its rate, 10 ms from one end to the other.
const FAST: Line = Line {
    rate: None,
    queue: Duration::ZERO,
    polices: false,
    delay: Duration::from_millis(10),
    loss: 0.0,
};

/// 50 Mbit/s behind a queue that takes 100 ms to pass when it is full.
const SLOW: Line = Line { rate: Some(6.25e6), queue: Duration::from_millis(100), ..FAST };

/// Sends on each stream without a pause for this time. Returns how many bytes have arrived on each.
fn saturate(network: &mut Network, senders: &[(usize, StreamId)], time: Duration) -> Vec<u64> {
    let mut sent = vec![0; senders.len()];
    network.run_until(time, |network| {
        for ((end, stream), sent) in senders.iter().zip(&mut sent) {
            // More than the windows hold.
            while *sent < network.ends[end + 1].received(*stream) + (8 << 20) {
                network.ends[*end].send(*stream, 1 << 20);
                *sent += 1 << 20;
            }
        }
        false
    });
    senders.iter().map(|(end, stream)| network.ends[end + 1].received(*stream)).collect()
}

#[test]
fn a_vote_overtakes_a_body_that_is_partly_sent() {
    let patient = Line { queue: Duration::from_secs(10), ..SLOW };
    let mut network = Network::new(1, &[patient, FAST]);
    let end = network.connect(&TransportLimits::peer().config(), 0, 1);
    let votes = network.ends[end].open(VOTES);
    let bodies = network.ends[end].open(BODIES);
    let body = TransportLimits::peer().stream_window;
    network.ends[end].send(bodies, body as usize);
    let deadline = Duration::from_secs(30);
    assert!(network.run_until(deadline, |network| network.ends[end + 1].received(bodies) > 0));
    network.ends[end].send(votes, 100);
    assert!(network.run_until(deadline, |network| network.ends[end + 1].received(votes) == 100));
    let before_it = network.ends[end + 1].received(bodies);
    // Only the bytes that were in flight already came before it, and those are less than the window.
    assert!(before_it * 4 < u64::from(body) * 3, "{before_it} of {body} bytes came before it");
}

/// Sends batches of 50 KB for eight seconds, eight at a time, each answered by a vote. Returns the number of votes.
fn votes_for_batches(loss: f64) -> u64 {
    const BATCH: u64 = 50_000;
    const VOTE: u64 = 200;
    let lossy = Line { loss, ..FAST };
    let mut network = Network::new(1, &[lossy, lossy]);
    let primary = network.connect(&TransportLimits::peer().config(), 0, 1);
    let backup = primary + 1;
    let bodies = network.ends[primary].open(BODIES);
    let votes = network.ends[backup].open(VOTES);
    let (mut proposed, mut voted) = (0, 0);
    network.run_until(Duration::from_secs(8), |network| {
        while proposed < network.ends[primary].received(votes) / VOTE + 8 {
            network.ends[primary].send(bodies, BATCH as usize);
            proposed += 1;
        }
        while voted < network.ends[backup].received(bodies) / BATCH {
            network.ends[backup].send(votes, VOTE as usize);
            voted += 1;
        }
        false
    });
    network.ends[primary].received(votes) / VOTE
}

#[test]
fn a_path_that_loses_one_packet_in_a_hundred_still_carries_most_of_the_batches() {
    let (clean, lossy) = (votes_for_batches(0.0), votes_for_batches(0.01));
    assert!(lossy * 10 >= clean * 5, "{lossy} batches instead of {clean}");
}

#[test]
fn a_policer_drops_few_packets_and_its_rate_is_used() {
    // 5 Mbit/s, with bursts of 31 KB.
    let policer =
        Line { rate: Some(625e3), queue: Duration::from_millis(50), polices: true, ..FAST };
    let mut network = Network::new(1, &[policer, FAST]);
    let end =
        network.connect(&TransportLimits { mtu: 1452, ..TransportLimits::peer() }.config(), 0, 1);
    let sender = (end, network.ends[end].open(BODIES));
    let received = saturate(&mut network, &[sender], Duration::from_secs(20))[0];
    let (offered, dropped) = network.offered_and_dropped(0);
    assert!(dropped * 100 <= offered * 15, "{dropped} of {offered} bytes were dropped");
    assert!(received >= 10_000_000, "{received} of 12.5 million bytes arrived");
}

/// Runs a connection of ours and one with Cubic on a line that both keep full. Returns what each received in ten
/// seconds.
fn shared_with_cubic(ours: &Arc<TransportConfig>) -> [u64; 2] {
    let mut network = Network::new(1, &[SLOW, FAST]);
    let senders = [ours, &cubic()].map(|config| {
        let end = network.connect(config, 0, 1);
        (end, network.ends[end].open(BODIES))
    });
    let received = saturate(&mut network, &senders, Duration::from_secs(10));
    [received[0], received[1]]
}

/// Our settings, but for the congestion control.
fn cubic() -> Arc<TransportConfig> {
    let mut cubic = CubicConfig::default();
    cubic.initial_window(u64::from(TransportLimits::peer().initial_window));
    let mut config = TransportLimits::peer().config();
    let settings = Arc::get_mut(&mut config).expect("the configuration is not shared yet");
    settings.congestion_controller_factory(Arc::new(cubic));
    config
}

#[test]
fn other_connections_on_a_full_line_get_about_as_much_as_beside_cubic() {
    let [ours, beside_ours] = shared_with_cubic(&TransportLimits::peer().config());
    let [_, beside_cubic] = shared_with_cubic(&cubic());
    assert!(beside_ours * 10 >= beside_cubic * 8, "{beside_ours} instead of {beside_cubic}");
    assert!(ours * 4 >= beside_ours, "{ours} beside {beside_ours}");
}

#[test]
fn a_far_peer_gets_a_stream_window_each_round_trip() {
    let far = Line { delay: Duration::from_millis(75), ..FAST };
    let mut network = Network::new(1, &[far, far]);
    let end = network.connect(&TransportLimits::peer().config(), 0, 1);
    let sender = (end, network.ends[end].open(BODIES));
    let received = saturate(&mut network, &[sender], Duration::from_secs(6))[0];
    let windows = received / u64::from(TransportLimits::peer().stream_window);
    // There were forty round trips; in the first ones the congestion window grows.
    assert!(windows >= 26, "{windows} windows in 6 s");
}

/// Connects two members with wide windows, and returns the sender's end.
fn connect_wide(network: &mut Network) -> usize {
    let limits = TransportLimits { mtu: 1452, ..TransportLimits::peer() }.wide();
    let end = network.connect(&limits.config(), 0, 1);
    network.ends[end + 1].connection().set_receive_window(limits.connection_window());
    end
}

#[test]
fn only_a_widened_connection_fills_a_long_fast_link() {
    let far = Line { delay: Duration::from_millis(75), ..FAST };
    let mut network = Network::new(1, &[far, far]);
    let stranger = network.connect(&TransportLimits::peer().wide().config(), 0, 1);
    let senders =
        [stranger, connect_wide(&mut network)].map(|end| (end, network.ends[end].open(BODIES)));
    // Forty round trips.
    let received = saturate(&mut network, &senders, Duration::from_secs(6));
    assert!(received[0] <= 41 * (256 << 10) && received[1] >= 40 * (2 << 20), "{received:?}");
}

#[test]
fn on_a_slow_link_wide_windows_put_less_than_a_narrow_one_in_front_of_a_vote() {
    let far = Line { delay: Duration::from_millis(75), ..FAST };
    let slow = Line { rate: Some(1.25e6), queue: Duration::from_secs(10), ..far };
    let mut network = Network::new(1, &[slow, far]);
    let end = connect_wide(&mut network);
    let [votes, bodies] = [VOTES, BODIES].map(|priority| network.ends[end].open(priority));
    // Longer than any estimate of the path is remembered.
    let before = saturate(&mut network, &[(end, bodies)], Duration::from_secs(130))[0];
    network.ends[end].send(votes, 100);
    assert!(
        network.run_until(Duration::from_secs(9), |it| it.ends[end + 1].received(votes) == 100)
    );
    let in_front = network.ends[end + 1].received(bodies) - before;
    assert!(before > 140_000_000 && in_front < 400 << 10, "{in_front} bytes, after {before}");
}
