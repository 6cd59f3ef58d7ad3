//! `esker console`: pages about a cluster, on one's own machine.

use anyhow::{Result, bail};
use esker_cli::args::Console as Args;
use esker_cli::commands::connect;
use esker_client::ClientConfig;
use esker_console::{Console, Door};
use esker_runtime::process::asked_to_stop;
use tokio_util::sync::CancellationToken;

pub async fn run(args: Args) -> Result<()> {
    let tls = match (&args.tls_cert, &args.tls_key) {
        (Some(cert), Some(key)) => Some((cert.as_path(), key.as_path())),
        _ => None,
    };
    let door = Door::open(&args.listen, tls).await?;
    let (cluster, identity) = connect::target(&args.connect)?;
    // Others don't act in the name of whoever started it.
    let identity = identity.filter(|_| door.is_local());
    let cluster = ClientConfig { name: "esker-console".to_owned(), ..cluster };
    let console = Console::new(cluster, identity, door.is_local())?;
    eprintln!("open {} in a browser; stop with Ctrl-C", door.url());
    tokio::select! {
        () = door.serve(console, CancellationToken::new()) => bail!("the console stopped unexpectedly"),
        stopped = asked_to_stop() => stopped,
    }
}
