use std::path::Path;

use anyhow::{Context, Result, bail};
use tokio::process::Child;

use crate::cluster::ports;
use crate::compare::jars::{Jars, listening};

/// Brokers of Apache Kafka, each a controller too. They end with this.
pub struct Brokers {
    ports: Vec<u16>,
    _running: Vec<Child>,
}

impl Brokers {
    pub async fn start(kit: &Jars, folder: &Path, count: usize, synced: bool) -> Result<Self> {
        let all = ports::free(2 * count)?;
        let (doors, controllers) = all.split_at(count);
        let voters =
            (1..).zip(controllers).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect::<Vec<_>>().join(",");
        let id = kit.java("kafka.tools.StorageTool", 256).arg("random-uuid").output().await?;
        let id = String::from_utf8_lossy(&id.stdout);
        let cluster = id.split_whitespace().last().context("Kafka's StorageTool gives no id")?.to_owned();
        let mut running = Vec::new();
        for (node, (door, controller)) in (1..).zip(doors.iter().zip(controllers)) {
            let home = folder.join(format!("broker-{node}"));
            std::fs::create_dir_all(&home)?;
            let settings = home.join("server.properties");
            let mut text = properties(node, (*door, *controller), &voters, &home, count);
            if synced {
                // A broker syncs what it was sent before it answers, and a follower before it asks for more.
                text += "log.flush.interval.messages=1\n";
            }
            std::fs::write(&settings, text)?;
            let mut format = kit.java("kafka.tools.StorageTool", 256);
            let formatted = format.args(["format", "-t", &cluster, "-c"]).arg(&settings).output().await?;
            if !formatted.status.success() {
                bail!("Kafka can't format its storage: {}", String::from_utf8_lossy(&formatted.stderr));
            }
            let log = std::fs::File::create(home.join("log"))?;
            let mut broker = kit.java("kafka.Kafka", 1024);
            running.push(broker.arg(&settings).stdout(log.try_clone()?).stderr(log).spawn()?);
        }
        listening("Kafka", doors).await?;
        Ok(Self { ports: doors.to_vec(), _running: running })
    }

    pub fn bootstrap(&self) -> String {
        self.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",")
    }
}

fn properties(node: usize, (door, controller): (u16, u16), voters: &str, home: &Path, copies: usize) -> String {
    let copies = copies.min(3);
    format!(
        "process.roles=broker,controller\nnode.id={node}\ncontroller.quorum.voters={voters}\n\
         listeners=PLAINTEXT://127.0.0.1:{door},CONTROLLER://127.0.0.1:{controller}\n\
         advertised.listeners=PLAINTEXT://127.0.0.1:{door}\ncontroller.listener.names=CONTROLLER\n\
         log.dirs={}\ndefault.replication.factor={copies}\nmin.insync.replicas=2\nlog.segment.delete.delay.ms=0\n\
         offsets.topic.replication.factor={copies}\ntransaction.state.log.replication.factor={copies}\n",
        home.join("data").display()
    )
}
