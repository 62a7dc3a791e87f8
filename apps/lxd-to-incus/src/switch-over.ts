import { statSync } from 'node:fs';
import { join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { createStateTree } from '@incus/incusd-app/core/config/state-tree.js';
import { adoptDatabase, localConfig } from './database/adopt-database.js';
import { adoptPlan, type ClusterPlan, packDatabase, planMembers, portAdvice, unpackDatabase } from './cluster/cluster-plan.js';
import { ClusterRound, type MemberReport } from './cluster/cluster-round.js';
import { contentOf, placesOf } from '@incus/db/takeover/content.js';
import { adjustPaths } from '@incus/db/takeover/conversion/convert-database.js';
import { clientOf, type DaemonPlace, OWN_UNITS, runningDaemon, startDaemon, stopDaemon, stopStockUnits } from './host/daemon-place.js';
import { renameTarget, unmountInside } from './files/file-systems.js';
import { takeoverDirectory } from '@incus/incusd-app/core/config/foreign-state.js';
import { TakeoverJournal } from './files/journal.js';
import { linkInstances, moveFiles, moveOldBackups, putUpSign, setAside } from './files/move-files.js';
import { awaitInstances, requireNetworksAndPools, stopInstances } from './host/running-instances.js';
import type { KeptRow } from './ovn/northbound-copy.js';
import { openPools } from './host/open-pools.js';
import { refuseOrphans } from './host/orphans.js';
import { keepOverlays, keepAddresses, readOverlays, takeOverlays } from './ovn/overlay-networks.js';
import { awaitMembers } from './cluster/own-cluster.js';
import { takenMember } from './ovn/returned-members.js';
import { shiftedTrees, unshift } from './host/shifted-owners.js';
import { unmountPoolsOfSnap } from './host/snap-mounts.js';
import { readSource, type SourceServer, sqlOf } from './host/source-server.js';

import { convert } from './database/convert.js';
import { markPending, sourceMembers, writeMembers } from '@incus/db/takeover/members.js';
import { markRunning, ranBefore } from '@incus/db/takeover/running-instances.js';
import { close, type Interrupts, nodeOf, type SourceDatabases, type TakeoverSite } from './site.js';
import { WayBack } from './way-back.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { readDatabaseFile } from '@incus/db/transfer/lost-servers.js';
import { refuseMinioBuckets } from './checks/minio-buckets.js';

/** A cluster on all of whose members the command runs. */
interface Gathered {
  readonly daemon: DaemonPlace;
  readonly round: ClusterRound;
  readonly reports: ReadonlyMap<string, MemberReport>;
}

/** Stops the source, moves its data, and starts our daemon with the instances that ran. */
export class SwitchOver {
  constructor(private readonly site: TakeoverSite) {}

  /** Any failure restores the source. @param isDriver In a cluster: this member makes the plan for all of them. */
  async run(source: SourceServer, isDriver: boolean, { first: interrupted, next }: Interrupts): Promise<void> {
    let databases = await readSource(source);
    const nodeId = nodeOf(databases.global, source);
    const inventory = () => ({
      ran: ranBefore(databases.global, nodeId),
      content: contentOf(databases.global),
      places: placesOf(databases.global),
    });
    const ownDaemon = source.kind === 'lxd' ? await runningDaemon(this.site.paths.socket, OWN_UNITS) : undefined;
    const journal = TakeoverJournal.begin(this.site.dir, {
      source: source.label,
      startedAt: new Date().toISOString(),
      sourceDir: source.dir,
      sourceDaemon: source.daemon,
      ownDaemon,
      isClustered: source.isClustered,
      ...inventory(),
    });
    try {
      let plan: ClusterPlan | undefined;
      if (source.isClustered) {
        const gathered = await this.gather(source, databases.global, interrupted);
        // The source has served its users while the operator went from member to member.
        const outdated = databases;
        databases = await readSource(source);
        close(outdated);
        journal.change(inventory());
        plan = await this.agree(source, databases, gathered, journal, isDriver);
      }
      await this.carryOut(source, journal, databases, plan, interrupted);
    } catch (error) {
      this.site.tell(`The takeover failed: ${messageOf(error)}`);
      await new WayBack(this.site).restore({ isForced: true }, next);
      throw new Fault(
        'internal',
        `Nothing was taken over; ${source.label} was restored. Reason: ${messageOf(error)}`,
        {},
        { cause: error },
      );
    } finally {
      close(databases);
    }
  }

  /** Resolves when the command runs on all members. */
  private async gather(source: SourceServer, global: SourceDatabase, interrupted: AbortSignal): Promise<Gathered> {
    const { daemon } = source;
    if (daemon === undefined) throw new Fault('precondition', 'All members of the cluster have to run');
    const names = sourceMembers(global).map(({ name }) => name);
    const round = new ClusterRound(sqlOf(daemon, 'global'), source.member, names, interrupted);
    await round.join({ from: source.dir, to: this.site.dir });
    const reports = await round.everybodyIs('ready', (missing) =>
      this.site.tell(`Run "lxd-to-incus" on one member, and "lxd-to-incus --cluster-member" on all others. Missing: ${missing.join(', ')}`),
    );
    return { daemon, round, reports };
  }

  /** All members get the same database, and stop their instances while the source's cluster still works. */
  private async agree(
    source: SourceServer,
    { global, local }: SourceDatabases,
    { daemon, round, reports: ready }: Gathered,
    journal: TakeoverJournal,
    isDriver: boolean,
  ): Promise<ClusterPlan> {
    const place = { from: source.dir, to: this.site.dir };
    if (isDriver) await round.publish(this.makePlan(source, global, ready, await readOverlays(source.kind, global, local)));
    else this.site.tell('Waiting for the member on which "lxd-to-incus" runs without --cluster-member');
    const plan = await round.plan();
    const member = takenMember(plan.cluster, local, plan.members.find(({ name }) => name === source.member)?.address ?? '');
    this.site.tell('Stopping the instances of this member');
    await stopInstances(clientOf(daemon), journal.current.ran);
    const wait = (missing: readonly string[]): void => this.site.tell(`Waiting for the instances of ${missing.join(', ')}`);
    if (isDriver) {
      // The other members continue when this one reports that it has stopped, too.
      await round.everybodyIs('stopped', wait, [source.member]);
      const overlays = await takeOverlays(this.site.dir, source.kind, global, local, member);
      await round.report({ ...place, stage: 'stopped', overlays });
      await round.leave({ ...place, overlays });
      return plan;
    }
    await round.report({ ...place, stage: 'stopped' });
    const reports = await round.everybodyIs('stopped', wait);
    const overlays = [...reports.values()].flatMap((report) => report.overlays ?? []);
    if (overlays.length > 0) keepOverlays(this.site.dir, source.kind, global, local, overlays, member);
    await round.leave(place);
    return plan;
  }

  private makePlan(
    source: SourceServer,
    global: SourceDatabase,
    reports: ReadonlyMap<string, MemberReport>,
    overlays: readonly KeptRow[],
  ): ClusterPlan {
    const file = join(takeoverDirectory(this.site.dir), 'plan.db');
    const [cluster, members] = [freshId(), planMembers(global)];
    convert(file, global, source, this.site.dir, (taken) => {
      for (const { from, to } of reports.values()) adjustPaths(taken, from, to);
      for (const { nodeId } of members) markRunning(taken, ranBefore(global, nodeId));
      writeMembers(taken, cluster, members);
      markPending(taken);
      keepAddresses(taken, source, overlays);
    });
    return { cluster, members, database: packDatabase(file) };
  }

  private async carryOut(
    source: SourceServer,
    journal: TakeoverJournal,
    before: SourceDatabases,
    plan: ClusterPlan | undefined,
    interrupted: AbortSignal,
  ): Promise<void> {
    const step = (line: string): void => {
      interrupted.throwIfAborted();
      this.site.tell(line);
    };
    const nodeId = nodeOf(before.global, source);
    const overlays = plan === undefined ? await readOverlays(source.kind, before.global, before.local) : [];
    if (source.daemon !== undefined) {
      step(`Stopping ${source.label} and its instances`);
      // In a cluster, agree() has stopped them.
      if (plan === undefined) await stopInstances(clientOf(source.daemon), journal.current.ran);
      interrupted.throwIfAborted();
    }
    journal.change({ stage: 'moving' });
    const stoppedAt = Date.now();
    if (source.daemon !== undefined) await stopDaemon(source.daemon);
    if (source.daemon !== undefined && source.daemon.snap !== '') await unmountPoolsOfSnap(source.daemon.snap, source.dir);
    if (source.kind === 'incus' && this.site.ownPlace().units.length > 0) await stopStockUnits();
    // A client may have restarted the source by socket activation.
    refuseOrphans(source.label, source.dir);
    const { ownDaemon, ran } = journal.current;
    if (ownDaemon !== undefined) await stopDaemon(ownDaemon);
    for (const folder of new Set([source.dir, this.site.dir])) await unmountInside(folder);

    step('Moving storage pools, images and networks');
    const aside = setAside(journal, this.site.dir);
    const from = source.kind === 'incus' ? aside : source.dir;
    const global = (plan === undefined ? finalDatabase(from, stoppedAt) : undefined) ?? before.global;
    if (source.kind === 'lxd') putUpSign(journal, from);
    moveFiles(journal, from, (await renameTarget(from, this.site.dir)) ?? this.site.dir);
    moveOldBackups(journal, global, this.site.dir);
    await createStateTree(this.site.paths);

    // In a cluster, agree() has removed them from OVN.
    if (plan === undefined) await takeOverlays(this.site.dir, source.kind, global, before.local);
    step('Writing the database');
    const file = this.site.takenFile;
    if (plan === undefined) {
      convert(file, global, source, this.site.dir, (taken) => {
        markRunning(taken, ran);
        keepAddresses(taken, source, overlays);
      });
      await adoptDatabase(this.site.paths, file, before.local, this.site.settings.hostName);
    } else {
      unpackDatabase(plan, file);
      await adoptPlan(this.site.paths, plan, nodeId, localConfig(before.local));
    }
    linkInstances(global, this.site.dir, nodeId);
    journal.change({ nodeId });
    const pools = await openPools(file, this.site.paths, this.site.drivers.storage, nodeId);
    try {
      const buckets = readDatabaseFile(file, (view) => listBuckets(view, { nodeId }));
      await refuseMinioBuckets(buckets, pools.usable);
      const trees = shiftedTrees(global, nodeId, this.site.paths.storagePools);
      if (trees.length > 0) {
        step('Giving files the owners that their instances see');
        journal.change({ shifted: trees });
        await unshift(trees, this.site.paths.sidecar, pools.usable);
        journal.change({ isShifted: true });
      }
    } finally {
      await pools.close();
    }

    step('Starting Incus and the instances that ran');
    journal.change({ stage: 'starting' });
    const own = ownDaemon ?? this.site.ownPlace();
    const advice = plan && portAdvice(plan);
    if (advice !== undefined) this.site.tell(`Waiting for a majority of the members. ${advice}`);
    await startDaemon(own, join(takeoverDirectory(this.site.dir), 'daemon.out'), { interrupted, advice });
    await requireNetworksAndPools(clientOf(own));
    await awaitInstances(clientOf(own), ran, interrupted);
    if (plan !== undefined) await awaitMembers(own, nodeId, this.site.tell, interrupted);
    journal.change({ stage: 'taken' });
  }
}

/** The database that the source wrote when it stopped, if it wrote one. */
function finalDatabase(dir: string, stoppedAt: number): SourceDatabase | undefined {
  const path = join(dir, 'database/global/db.bin');
  const written = Math.max(...['', '-wal'].map((suffix) => statSync(`${path}${suffix}`, { throwIfNoEntry: false })?.mtimeMs ?? 0));
  return written >= stoppedAt ? SourceDatabase.fromFile(path) : undefined;
}
