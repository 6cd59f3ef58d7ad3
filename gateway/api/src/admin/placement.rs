//! Waiting for the owners of new partitions. The controller names them some milliseconds after the partitions were made;
//! whoever made them will use them at once, and whoever asks for a topic by name takes the first answer that lists it.

use std::time::Duration;

use esker_metadata_client::View;
use esker_types::TopicId;
use tokio::time::Instant;

/// For whoever made the partitions.
pub const MADE_WAIT: Duration = Duration::from_secs(2);
/// For whoever asks what there is. Later requests of the connection wait with it, and it will ask again.
pub const LOOK_WAIT: Duration = Duration::from_secs(1);

/// Returns when every partition of these topics has had an owner, at `until`, or at once while no gateway could become one.
/// Cancel-safe.
pub async fn placed(view: &View, topics: &[TopicId], until: Instant) {
    loop {
        let revision = view.revision();
        let settled = view.read(|state| {
            topics.iter().filter_map(|id| state.live_topic(*id)).all(|topic| state.is_placed(topic))
                || !state.can_place()
        });
        if settled || tokio::time::timeout_at(until, view.changed(revision)).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use esker_metadata_client::WatchEvent;
    use esker_metadata_core::{
        Command, CreateTopic, GatewayAddresses, InitCluster, RegisterBookie, RegisterGateway, State, plan,
    };
    use esker_types::{AllRules, BootId, ClusterId, InstanceId, Quorum};
    use futures_util::FutureExt;

    use super::*;

    const TOPIC: TopicId = TopicId([7; 16]);

    fn apply(view: &View, state: &mut State, commands: &[Command]) {
        let applied = state.apply::<AllRules>(0, commands);
        assert!(applied.results.iter().all(Result::is_ok), "{:?}", applied.results);
        assert!(view.apply(WatchEvent::Delta(applied.delta.into())));
    }

    fn born() -> [Command; 3] {
        let quorum = Quorum { write: 1, ack: 1 };
        let cluster = InitCluster {
            id: ClusterId([1; 16]),
            quorum,
            auto_create_topics: false,
            default_partitions: 1,
            version: esker_metadata_core::VERSION_MAX,
        };
        let bookie = RegisterBookie {
            name: "bookie".to_owned(),
            instance: InstanceId([2; 16]),
            boot: BootId([3; 16]),
            expect_boot_no: 0,
            durable_lsn: 0,
            address: String::new(),
            zone: String::new(),
            version: esker_metadata_core::VERSION_MAX,
            replaces: None,
        };
        let topic = CreateTopic {
            id: TOPIC,
            name: "new".to_owned(),
            partitions: 3,
            replication: None,
            settings: Vec::new(),
            internal: false,
            validate_only: false,
        };
        [cluster.into(), bookie.into(), topic.into()]
    }

    fn gateway() -> Command {
        let none = String::new;
        let addresses =
            GatewayAddresses { quic: none(), kafka: none(), http: none(), internal: none(), listeners: Vec::new() };
        let (name, version) = ("gateway".to_owned(), esker_metadata_core::VERSION_MAX);
        RegisterGateway { name, boot: BootId([4; 16]), addresses, zone: none(), version }.into()
    }

    #[tokio::test]
    async fn owners_are_waited_for_as_long_as_there_can_be_any() {
        let mut state = State::default();
        let view = View::detached(state.clone());
        apply(&view, &mut state, &born());
        let far = Instant::now() + Duration::from_secs(3_600);
        assert!(placed(&view, &[TOPIC], far).now_or_never().is_some(), "there is no gateway to wait for");

        apply(&view, &mut state, &[gateway()]);
        let mut waiting = Box::pin(placed(&view, &[TOPIC], far));
        assert!(waiting.as_mut().now_or_never().is_none());
        placed(&view, &[TOPIC], Instant::now()).await;
        let assigns = plan::expire_and_assign(&state, &[]);
        apply(&view, &mut state, &assigns[..2]);
        assert!(waiting.as_mut().now_or_never().is_none(), "one has none yet");
        apply(&view, &mut state, &assigns[2..]);
        waiting.await;
    }
}
