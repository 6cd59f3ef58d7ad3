//! The bookies of a cluster without a metadata quorum, reached directly with the admin certificate.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use esker_bookie_core::wire::{
    INVENTORY_PAGE, InventoryRequest, InventoryResponse, Read, ReadResponse, ReadStatus, SurveyRequest, SurveyResponse,
};
use esker_cache::recover::Base;
use esker_cli::args::Recover;
use esker_cli::commands::quorum;
use esker_cli::parse;
use esker_gateway_core::adopt::{self, Inventory, ReadFailed};
use esker_metadata_core::{BookieState, State};
use esker_net::{Address, Pool, RpcError};
use esker_types::opcode::bookie as opcode;
use esker_types::{BookieId, ClusterId, Entry, EntryId, ErrorCode, InstanceId, Member, Role, SegmentId};
use futures_util::future::{join_all, try_join_all};
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::commands::recover::preflight;

/// A restarted bookie opens its port after it has waited 2 s for metadata.
const CONNECT_PATIENCE: Duration = Duration::from_secs(4);
const CONNECT_PAUSE: Duration = Duration::from_millis(200);
/// A restarted bookie scans its journal before it responds.
const TIMEOUT: Duration = Duration::from_secs(600);
const READ_BYTES: u32 = 1 << 20;
const READ_TRIES: u32 = 5;

pub struct Bookies {
    pool: Pool,
    runtime: Handle,
    cluster: ClusterId,
    found: Vec<Bookie>,
    /// Addresses that did not respond, and why.
    silent: Vec<(String, String)>,
}

struct Bookie {
    address: Address,
    /// Without segments.
    identity: Inventory,
    has_quorum: bool,
}

impl Bookies {
    /// Contacts the bookies of the source and those of `--bookies`. Changes nothing.
    pub async fn find(args: &Recover, base: &Base) -> Result<Self> {
        let voters = args.voters.iter().map(|text| Ok(parse::node(text)?.1)).collect::<Result<Vec<_>>>()?;
        let pool = quorum::links(&args.quorum, &voters, !args.dry_run).await?;
        let (runtime, cluster) = (Handle::current(), base.cluster.id);
        let mut bookies = Self { pool, runtime, cluster, found: Vec::new(), silent: Vec::new() };
        let known = base.state.bookies().filter(|bookie| bookie.state != BookieState::Lost);
        let known = known.map(|bookie| (&bookie.address, !is_declared_lost(args, &bookie.name, bookie.id)));
        let addresses: Vec<(&String, bool)> = args.adopt.bookies.iter().map(|text| (text, true)).chain(known).collect();
        let responses = join_all(addresses.iter().map(|(address, patient)| bookies.connect(address, *patient))).await;
        for ((address, _), response) in addresses.into_iter().zip(responses) {
            match response {
                Ok(bookie) if bookies.by_member(bookie.identity.member).is_some() => {}
                Ok(bookie) => bookies.found.push(bookie),
                Err(error) => bookies.silent.push((address.clone(), format!("{error:#}"))),
            }
        }
        Ok(bookies)
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Refuses unless the quorum is lost and every bookie has responded or is declared lost. Returns the ids of the declared
    /// ones that the source does not know.
    pub fn check(&self, args: &Recover, source: &State) -> Result<BTreeSet<BookieId>> {
        if let Some(bookie) = self.found.iter().find(|bookie| bookie.has_quorum) {
            let error = anyhow!(
                "the metadata quorum is not lost: bookie {} still reaches its leader. To restore a copy, use --read-only",
                bookie.identity.name
            );
            preflight::require(args, Err(error))?;
        }
        if let Some((address, reason)) = self.silent.iter().find(|(address, _)| args.adopt.bookies.contains(address)) {
            bail!("--bookies {address}: {reason}");
        }
        for bookie in source.bookies().filter(|bookie| bookie.state != BookieState::Lost) {
            let responded = self.found.iter().any(|found| found.identity.name == bookie.name);
            if !responded && !is_declared_lost(args, &bookie.name, bookie.id) {
                let reason = self.silent.iter().find(|(address, _)| *address == bookie.address);
                bail!(
                    "bookie {name} does not respond at {} ({}): start it, or pass its new address with --bookies. If its disk \
                     is permanently lost, add `--lost-bookies {name}`. To restore from the bucket alone, add --give-up-bookies",
                    bookie.address,
                    reason.map_or("another bookie does", |(_, reason)| reason.as_str()),
                    name = bookie.name,
                );
            }
        }
        let unknown = args.adopt.lost_bookies.iter().filter(|name| source.bookie_by_name(name).is_none());
        let ids = unknown
            .map(|name| name.parse().map(BookieId).map_err(|_| anyhow!("--lost-bookies: there is no bookie {name}")));
        Ok(ids.collect::<Result<BTreeSet<_>>>()?.into_iter().filter(|id| source.bookie(*id).is_none()).collect())
    }

    pub fn identities(&self) -> Vec<Inventory> {
        self.found.iter().map(|bookie| bookie.identity.clone()).collect()
    }

    /// R45. Afterwards no inventory changes any more.
    pub async fn fence(&mut self, incarnation: u8) -> Result<()> {
        let fenced = self.found.iter().map(|bookie| async {
            let name = &bookie.identity.name;
            let fenced = self.survey(&bookie.address, incarnation).await;
            let fenced = fenced.with_context(|| format!("cannot fence bookie {name}; run this again"))?;
            if fenced.identity.member != bookie.identity.member || fenced.identity.incarnation > incarnation {
                bail!("bookie {name} was replaced, or another recovery is running");
            }
            Ok(fenced)
        });
        self.found = try_join_all(fenced).await?;
        Ok(())
    }

    pub async fn inventories(&self) -> Result<Vec<Inventory>> {
        try_join_all(self.found.iter().map(|bookie| async {
            let (mut inventory, mut request) = (bookie.identity.clone(), InventoryRequest::default());
            loop {
                let page = self.pool.ask(&bookie.address, Role::Bookie, opcode::INVENTORY, &request, TIMEOUT).await;
                let InventoryResponse { segments } =
                    page.with_context(|| format!("cannot list the segments of bookie {}", inventory.name))?;
                inventory.segments.extend(&segments);
                let Some(last) = segments.get(INVENTORY_PAGE - 1) else { return anyhow::Ok(inventory) };
                request = InventoryRequest { partition: last.partition, n: last.n.saturating_add(1) };
            }
        }))
        .await
    }

    async fn connect(&self, address: &str, patient: bool) -> Result<Bookie> {
        let address: Address = address.parse()?;
        let deadline = Instant::now() + if patient { CONNECT_PATIENCE } else { Duration::ZERO };
        while let Err(error) = self.pool.rpc(&address, Role::Bookie).await {
            if Instant::now() >= deadline {
                return Err(error.into());
            }
            self.pool.forget(&address, Role::Bookie);
            tokio::time::sleep(CONNECT_PAUSE).await;
        }
        self.survey(&address, 0).await
    }

    async fn survey(&self, address: &Address, fence: u8) -> Result<Bookie> {
        let request = SurveyRequest { cluster: Bytes::copy_from_slice(&self.cluster.0), fence: fence.into() };
        let response: SurveyResponse =
            match self.pool.ask(address, Role::Bookie, opcode::SURVEY, &request, TIMEOUT).await {
                Err(RpcError::Remote(info)) if info.error_code() == Some(ErrorCode::UnknownOpcode) => {
                    bail!("it runs an older release; restart it with this one")
                }
                response => response?,
            };
        let instance = InstanceId::from_slice(&response.instance).context("its response has no instance id")?;
        let identity = Inventory {
            member: Member { bookie: BookieId(response.bookie), instance },
            name: response.name,
            address: address.to_string(),
            zone: response.zone,
            durable_lsn: response.durable_lsn,
            incarnation: u8::try_from(response.incarnation)?,
            incomplete: response.incomplete,
            segments: Vec::new(),
        };
        Ok(Bookie { address: address.clone(), identity, has_quorum: response.has_quorum })
    }

    fn by_member(&self, member: Member) -> Option<&Bookie> {
        self.found.iter().find(|bookie| bookie.identity.member == member)
    }

    async fn read_once(&self, read: Read, member: Member) -> Result<Vec<Entry>> {
        let bookie = self.by_member(member).context("it was not surveyed")?;
        let rpc = self.pool.rpc(&bookie.address, Role::Bookie).await?;
        let response = ReadResponse::from_frame(&rpc.call_frame(read.to_frame(0), TIMEOUT).await?)?;
        if response.status == ReadStatus::WrongInstance {
            bail!("another bookie responds at {}", bookie.address);
        }
        Ok(response.entries.into_iter().map(Entry::parse_header_only).collect::<Result<_, _>>()?)
    }
}

impl adopt::Bookies for Bookies {
    fn read(&self, member: Member, segment: SegmentId, from: EntryId, to: EntryId) -> Result<Vec<Entry>, ReadFailed> {
        let read = Read { instance: member.instance, segment, from, to, max_bytes: READ_BYTES };
        self.runtime.block_on(async {
            for _ in 1..READ_TRIES {
                match self.read_once(read, member).await {
                    Ok(entries) => return Ok(entries),
                    Err(_) => tokio::time::sleep(CONNECT_PAUSE).await,
                }
            }
            let failed =
                |error| ReadFailed(format!("cannot read segment {segment} from bookie {}: {error:#}", member.bookie));
            self.read_once(read, member).await.map_err(failed)
        })
    }
}

fn is_declared_lost(args: &Recover, name: &str, id: BookieId) -> bool {
    args.adopt.lost_bookies.iter().any(|lost| lost == name || *lost == id.to_string())
}
