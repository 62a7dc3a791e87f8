import { existsSync, mkdtempSync, realpathSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import type { Settings } from '../config/settings.js';
import { createStateTree } from '../config/state-tree.js';
import { adoptDatabase, localConfig } from './adopt-database.js';
import { lostLocalKeys } from './changed-keys.js';
import { adoptPlan, type ClusterPlan, packDatabase, planMembers, portAdvice, unpackDatabase, writeMembers } from './cluster-plan.js';
import { ClusterRound, forgetRound, type MemberReport } from './cluster-round.js';
import { contentOf, placesOf, refuseLoss } from './content.js';
import { adjustPaths, convert } from './convert.js';
import {
  areInstalled,
  autostartDone,
  canStart,
  clientOf,
  type DaemonPlace,
  disableUnits,
  OWN_UNITS,
  ownPlace,
  runningDaemon,
  startDaemon,
  startPersistently,
  stopDaemon,
  stopStartingDaemon,
} from './daemon-place.js';
import type { Drivers } from './drivers.js';
import { fileSystemFindings, renameTarget, unmountInside } from './file-systems.js';
import { type Finding, obstacle } from './finding.js';
import { inspect } from './inspect.js';
import { TakeoverJournal, takeoverFolder } from './journal.js';
import { isWithin, linkInstances, moveFiles, moveOldBackups, putUpSign, setAside } from './move-files.js';
import {
  awaitInstances,
  markRunning,
  ranBefore,
  requireNetworksAndPools,
  setEphemeral,
  startAgain,
  stopInstances,
} from './instances-again.js';
import type { KeptRow } from './northbound-copy.js';
import { openPools, refuseBoundSnapshots, releasePools } from './open-pools.js';
import { refuseOrphans } from './orphans.js';
import {
  forgetOverlays,
  giveBackOverlays,
  keepOverlays,
  keepAddresses,
  leaveOverlays,
  overlayNetworks,
  readOverlays,
  requireOvn,
  takeOverlays,
} from './overlay-networks.js';
import { awaitMembers, hasQuorum, lacksQuorum, markPending, requireAllMembers } from './own-cluster.js';
import { takenMember } from './returned-members.js';
import { clonedSnapshots, completeUnshift, ownerFindings, shiftBack, shiftedTrees, unshift, unshiftedSql } from './shifted-owners.js';
import { unmountPoolsOfSnap } from './snap-mounts.js';
import { socketUsers } from './socket-users.js';
import { readSource, type SourceServer, sqlOf } from './source-server.js';

/** The only server of a database that is in no cluster. */
const ALONE_ID = 1;

type Tell = (line: string) => void;

interface SourceDatabases {
  readonly global: SourceDatabase;
  readonly local: SourceDatabase;
}

function close({ global, local }: SourceDatabases): void {
  global.close();
  local.close();
}

/** A cluster on all of whose members the command runs. */
interface Gathered {
  readonly daemon: DaemonPlace;
  readonly round: ClusterRound;
  readonly reports: ReadonlyMap<string, MemberReport>;
}

/** Signals of the operator. */
interface Interrupts {
  readonly first: AbortSignal;
  /** Aborts at the first one after this call. */
  readonly next: () => AbortSignal;
}

/** One takeover on this machine: look, switch, and back as long as it is not committed. */
export class Takeover {
  constructor(
    private readonly settings: Settings,
    private readonly drivers: Drivers,
    /** Starts our daemon. */
    private readonly program: string,
    private readonly tell: Tell,
  ) {}

  private get dir(): string {
    return this.settings.paths.dir;
  }

  /** What the source had, as our first database. */
  private get takenFile(): string {
    return join(takeoverFolder(this.dir), 'taken.db');
  }

  private get sourceOutput(): string {
    return join(takeoverFolder(this.dir), 'source.out');
  }

  /** Changes nothing. */
  async look(source: SourceServer): Promise<{ readonly findings: readonly Finding[]; readonly content: readonly string[] }> {
    const { global, local } = await readSource(source);
    // Only root may enter it: the database has secrets.
    const folder = mkdtempSync(join(tmpdir(), 'incus-takeover-'));
    const file = join(folder, 'look.db');
    const { paths } = this.settings;
    const own = source.kind === 'lxd' && existsSync(paths.database) ? SourceDatabase.fromFile(paths.database) : undefined;
    try {
      const changes = convert(file, global, source, this.dir);
      const nodeId = nodeOf(global, source);
      const trees = shiftedTrees(global, nodeId, join(source.dir, 'storage-pools'));
      return {
        findings: [
          ...changes,
          ...lostLocalKeys(local),
          ...(await fileSystemFindings(source, this.dir, { source: global, own })),
          ...socketUsers(source.kind),
          ...(own === undefined ? [] : ownFindings(own)),
          ...(await overlayFindings(global, local)),
          ...(await inspect(file, source, paths, this.drivers, nodeId)),
          ...clonedSnapshots(trees, global),
          ...(await ownerFindings(trees, paths.sidecar)),
        ],
        content: contentOf(global),
      };
    } finally {
      rmSync(folder, { recursive: true });
      own?.close();
      close({ global, local });
    }
  }

  /** Any failure restores the source. @param isDriver In a cluster: this member makes the plan for all of them. */
  async switch(source: SourceServer, isDriver: boolean, { first: interrupted, next }: Interrupts): Promise<void> {
    let databases = await readSource(source);
    const nodeId = nodeOf(databases.global, source);
    const inventory = () => ({
      ran: ranBefore(databases.global, nodeId),
      content: contentOf(databases.global),
      places: placesOf(databases.global),
    });
    const ownDaemon = source.kind === 'lxd' ? await runningDaemon(this.settings.paths.socket, OWN_UNITS) : undefined;
    const journal = TakeoverJournal.begin(this.dir, {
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
      this.tell(`The takeover failed: ${messageOf(error)}`);
      await this.back({ isForced: true }, next);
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
    const names = global.all<{ name: string }>('SELECT name FROM nodes ORDER BY id').map(({ name }) => name);
    const round = new ClusterRound(sqlOf(daemon, 'global'), source.member, names, interrupted);
    await round.join({ from: source.dir, to: this.dir });
    const reports = await round.everybodyIs('ready', (missing) =>
      this.tell(`Run "lxd-to-incus" on one member, and "lxd-to-incus --cluster-member" on all others. Missing: ${missing.join(', ')}`),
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
    const place = { from: source.dir, to: this.dir };
    if (isDriver) await round.publish(this.makePlan(source, global, ready, await readOverlays(source.kind, global, local)));
    else this.tell('Waiting for the member on which "lxd-to-incus" runs without --cluster-member');
    const plan = await round.plan();
    const member = takenMember(plan.cluster, local, plan.members.find(({ name }) => name === source.member)?.address ?? '');
    this.tell('Stopping the instances of this member');
    await stopInstances(clientOf(daemon), journal.current.ran);
    const wait = (missing: readonly string[]): void => this.tell(`Waiting for the instances of ${missing.join(', ')}`);
    if (isDriver) {
      // The others go on when this member says that it has stopped, too.
      await round.everybodyIs('stopped', wait, [source.member]);
      const overlays = await takeOverlays(this.dir, source.kind, global, local, member);
      await round.report({ ...place, stage: 'stopped', overlays });
      await round.leave({ ...place, overlays });
      return plan;
    }
    await round.report({ ...place, stage: 'stopped' });
    const reports = await round.everybodyIs('stopped', wait);
    const overlays = [...reports.values()].flatMap((report) => report.overlays ?? []);
    if (overlays.length > 0) keepOverlays(this.dir, source.kind, global, local, overlays, member);
    await round.leave(place);
    return plan;
  }

  private makePlan(
    source: SourceServer,
    global: SourceDatabase,
    reports: ReadonlyMap<string, MemberReport>,
    overlays: readonly KeptRow[],
  ): ClusterPlan {
    const file = join(takeoverFolder(this.dir), 'plan.db');
    const [cluster, members] = [freshId(), planMembers(global)];
    convert(file, global, source, this.dir, (taken) => {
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
      this.tell(line);
    };
    const nodeId = nodeOf(before.global, source);
    const overlays = plan === undefined ? await readOverlays(source.kind, before.global, before.local) : [];
    if (source.daemon !== undefined) {
      step(`Stopping ${source.label} and its instances`);
      // Those of a cluster have stopped: see agree().
      if (plan === undefined) await stopInstances(clientOf(source.daemon), journal.current.ran);
      interrupted.throwIfAborted();
    }
    journal.change({ stage: 'moving' });
    const stoppedAt = Date.now();
    if (source.daemon !== undefined) await stopDaemon(source.daemon);
    if (source.daemon !== undefined && source.daemon.snap !== '') await unmountPoolsOfSnap(source.daemon.snap, source.dir);
    // A client may have had it started again before its socket was closed.
    refuseOrphans(source.label, source.dir);
    const { ownDaemon, ran } = journal.current;
    if (ownDaemon !== undefined) await stopDaemon(ownDaemon);
    for (const folder of new Set([source.dir, this.dir])) await unmountInside(folder);

    step('Moving storage pools, images and networks');
    const aside = setAside(journal, this.dir);
    const from = source.kind === 'incus' ? aside : source.dir;
    const global = (plan === undefined ? finalDatabase(from, stoppedAt) : undefined) ?? before.global;
    if (source.kind === 'lxd') putUpSign(journal, from);
    moveFiles(journal, from, (await renameTarget(from, this.dir)) ?? this.dir);
    moveOldBackups(journal, global, this.dir);
    await createStateTree(this.settings.paths);

    // Those of a cluster are taken: see agree().
    if (plan === undefined) await takeOverlays(this.dir, source.kind, global, before.local);
    step('Writing the database');
    const file = this.takenFile;
    if (plan === undefined) {
      convert(file, global, source, this.dir, (taken) => {
        markRunning(taken, ran);
        keepAddresses(taken, source, overlays);
      });
      await adoptDatabase(this.settings.paths, file, before.local, this.settings.hostName);
    } else {
      unpackDatabase(plan, file);
      await adoptPlan(this.settings.paths, plan, nodeId, localConfig(before.local));
    }
    linkInstances(global, this.dir, nodeId);
    journal.change({ nodeId });
    const pools = await openPools(file, this.settings.paths, this.drivers.storage, nodeId);
    try {
      const trees = shiftedTrees(global, nodeId, this.settings.paths.storagePools);
      if (trees.length > 0) {
        step('Giving files the owners that their instances see');
        journal.change({ shifted: trees });
        await unshift(trees, this.settings.paths.sidecar, pools.usable);
        journal.change({ isShifted: true });
      }
    } finally {
      await pools.close();
    }

    step('Starting Incus and the instances that ran');
    journal.change({ stage: 'starting' });
    const own = ownDaemon ?? this.ownPlace();
    const advice = plan && portAdvice(plan);
    if (advice !== undefined) this.tell(`Waiting for a majority of the members. ${advice}`);
    await startDaemon(own, join(takeoverFolder(this.dir), 'daemon.out'), { interrupted, advice });
    await requireNetworksAndPools(clientOf(own));
    await awaitInstances(clientOf(own), ran, interrupted);
    if (plan !== undefined) await awaitMembers(own, nodeId, this.tell, interrupted);
    journal.change({ stage: 'taken' });
  }

  /**
   * Restores the source as it was. Continues where an earlier call was interrupted.
   * @param nextInterrupt Where signals do not end the process: ends the wait for the other members.
   * @throws Fault `conflict`: there is something that the source never had, which would be lost to it
   */
  async back({ isForced }: { readonly isForced: boolean }, nextInterrupt?: Interrupts['next']): Promise<void> {
    const journal = this.journal();
    const { stage, sourceDaemon, ownDaemon, source, sourceDir, nodeId = ALONE_ID } = journal.current;
    if (stage === 'starting' || stage === 'taken') await this.stopOwnDaemon(journal, isForced);
    // It was told to stop, and may be on its way: one that answers now could be gone in a moment.
    const isStopping = stage === 'moving' && journal.current.steps.length === 0 && sourceDaemon !== undefined;
    if (isStopping && (await runningDaemon(sourceDaemon.socket, [])) !== undefined) await stopDaemon(sourceDaemon);
    journal.change({ stage: 'returning' });
    this.tell(`Restoring ${source}`);
    await this.finishShift(journal);
    await leaveOverlays(this.dir, this.settings.paths.database).catch(throwOverlayFault);
    if (journal.current.steps.length > 0) await this.leavePools(journal);
    journal.undo();
    const { shifted, ran, isClustered, wrongOwners = [] } = journal.current;
    if (shifted.length > 0)
      writeFileSync(join(sourceDir, 'database/patch.global.sql'), unshiftedSql(nodeId, shifted), { mode: 0o600, flush: true });
    // Only once: the source shifts the files when it starts, and would shift them twice.
    journal.change({ shifted: [] });
    const kept = journal.keepNewPools();
    if (kept !== undefined) this.tell(`Storage pools that were made since the takeover are in ${kept}`);
    const failures = [...wrongOwners];
    const canRun = sourceDaemon !== undefined && (await canStart(sourceDaemon));
    if (canRun) {
      if ((await runningDaemon(sourceDaemon.socket, [])) === undefined) {
        if (isClustered) await this.startSourceMember(source, sourceDaemon, nextInterrupt?.());
        else await startDaemon(sourceDaemon, this.sourceOutput);
      }
      // The source's cluster has a quorum, whichever members were its voters in the end.
      await giveBackOverlays(this.dir).catch(throwOverlayFault);
      if (isClustered) await forgetRound(sqlOf(sourceDaemon, 'global'));
      await autostartDone(sourceDaemon);
      failures.push(...(await startAgain(clientOf(sourceDaemon), ran)));
    }
    journal.end();
    if (ownDaemon !== undefined && (await runningDaemon(ownDaemon.socket, [])) === undefined) await startDaemon(ownDaemon, '/dev/null');
    if (!canRun) this.tell(`${source} is as it was. Install its package again to start it`);
    else if (sourceDaemon.snap !== '' || sourceDaemon.units.length === 0 || (await areInstalled(sourceDaemon.units)))
      this.tell(`${source} runs again`);
    else this.tell(`${source} runs again. Its package gave way to ours: install it again before the next reboot`);
    if (failures.length > 0) throw new Fault('internal', failures.join('\n'));
  }

  /** A member exits if its cluster loses the leader during its start, as when the other members are still being taken over. */
  private async startSourceMember(source: string, daemon: DaemonPlace, interrupted: AbortSignal | undefined): Promise<void> {
    this.tell('Waiting until a majority of the members is restored. Run "lxd-to-incus --back" on the others, too');
    await startPersistently(daemon, this.sourceOutput, this.tell, interrupted).catch((error: unknown) => {
      const message = `${source} is restored, but not ready: ${messageOf(error)}. Run "lxd-to-incus --back" again`;
      throw new Fault('unavailable', message, {}, { cause: error });
    });
  }

  private async stopOwnDaemon(journal: TakeoverJournal, isForced: boolean): Promise<void> {
    const { paths } = this.settings;
    const { stage, ran, nodeId = ALONE_ID } = journal.current;
    const own = await runningDaemon(paths.socket, OWN_UNITS);
    // The other members may have gone back already.
    const canChange = own !== undefined && (await hasQuorum(own));
    if (!isForced && (own !== undefined || stage === 'taken')) {
      refuseLoss(paths.database, journal.current);
      await refuseBoundSnapshots(this.takenFile, paths, this.drivers.storage, nodeId);
    }
    // Fails on a full disk, while the instances still run.
    journal.change({});
    this.tell('Stopping Incus and its instances');
    if (own === undefined) {
      await stopStartingDaemon([paths.localDatabase, join(takeoverFolder(this.dir), 'daemon.out')]);
      await disableUnits((journal.current.ownDaemon ?? this.ownPlace()).units);
    } else {
      // Without a quorum the daemon cannot delete an ephemeral instance either.
      for (const instance of canChange ? ran : [])
        await setEphemeral(clientOf(own), instance, false).catch((error: unknown) => {
          const fault = faultFrom(`Could not keep the ephemeral instance "${instance.name}"`, error);
          if (!isForced && !lacksQuorum(error)) throw fault;
          this.tell(fault.message);
        });
      await stopDaemon(own);
    }
    refuseOrphans('Incus', this.dir);
  }

  /** Gives up the way back. */
  async commit(): Promise<void> {
    const journal = this.journal();
    const { stage, sourceDir, sourceDaemon, isClustered } = journal.current;
    if (stage !== 'taken') throw new Fault('precondition', 'The takeover is not complete. Run "lxd-to-incus --back" first');
    if (isClustered) await requireAllMembers(await runningDaemon(this.settings.paths.socket, OWN_UNITS));
    await forgetOverlays(this.dir).catch((error: unknown) =>
      this.tell(`Could not remove address sets named "incus_returned_*" from OVN, if there are any: ${messageOf(error)}`),
    );
    journal.end();
    await removeKeptProgram(sourceDaemon);
    this.tell('The takeover is final');
    if (sourceDir === this.dir || !existsSync(sourceDir)) return;
    const target = realpathSync((await renameTarget(sourceDir, this.dir)) ?? this.dir);
    if ([realpathSync(sourceDir), '/var/snap/lxd'].some((folder) => isWithin(target, folder)))
      this.tell(`The data of Incus is in ${target}. Mount that file system elsewhere before you remove LXD, which would delete it`);
    else this.tell(`The package of the source, and what is left in ${sourceDir}, can be removed`);
  }

  private journal(): TakeoverJournal {
    const found = TakeoverJournal.find(this.dir);
    if (found === undefined) throw new Fault('not-found', 'There is no takeover to go back from, or to commit');
    return found;
  }

  /** Some files may have the one kind of owners and some the other: all of them get the same before the source has them again. */
  private async finishShift(journal: TakeoverJournal): Promise<void> {
    const { shifted, isShifted, isShiftedBack, arePoolsReleased } = journal.current;
    if (shifted.length === 0 || arePoolsReleased === true) return;
    const { paths } = this.settings;
    // Also when the owners are done: after a reboot a pool has to be imported before it can get its snapshots back.
    const pools = await openPools(this.takenFile, paths, this.drivers.storage, journal.current.nodeId ?? ALONE_ID);
    try {
      if (!isShifted) journal.change({ shifted: await completeUnshift(shifted, paths.sidecar, pools.usable), isShifted: true });
      if (isShiftedBack !== true)
        journal.change({ wrongOwners: await shiftBack(journal.current.shifted, paths.sidecar, pools.usable), isShiftedBack: true });
    } finally {
      await pools.close();
    }
  }

  /** Nothing of ours is mounted any more when the files move back. */
  private async leavePools(journal: TakeoverJournal): Promise<void> {
    const { nodeId, arePoolsReleased } = journal.current;
    if (nodeId !== undefined && arePoolsReleased !== true)
      await releasePools(this.takenFile, this.settings.paths, this.drivers.storage, nodeId, this.tell);
    journal.change({ arePoolsReleased: true });
    await unmountInside(this.dir);
  }

  private ownPlace(): DaemonPlace {
    return ownPlace(this.dir, this.program);
  }
}

function throwOverlayFault(error: unknown): never {
  throw faultFrom('Could not restore the networks of OVN. Start OVN, and run "lxd-to-incus --back" again', error);
}

/** When our package replaced that of a stock Incus, it kept the daemon's program for the way back. No package owns it now. */
async function removeKeptProgram(source: DaemonPlace | undefined): Promise<void> {
  const [program] = source?.argv ?? [];
  if (source === undefined || source.snap !== '' || program === undefined || !isAbsolute(program)) return;
  if (source.units.length === 0 || (await areInstalled(source.units))) return;
  rmSync(program, { force: true });
}

/** A pool without volumes, as "incus admin init" makes one, is no loss. */
function ownFindings(own: SourceDatabase): Finding[] {
  const names = contentOf(own).filter((name) => !name.startsWith('storage pool '));
  if (names.length === 0) return [];
  return [obstacle('this Incus', `is in use, and would be replaced: ${names.join(', ')}`, 'Export what you need, and delete it')];
}

async function overlayFindings(global: SourceDatabase, local: SourceDatabase): Promise<Finding[]> {
  if (overlayNetworks(global).length === 0) return [];
  const about = 'networks of OVN';
  try {
    await requireOvn(global, local);
    return [];
  } catch (error) {
    return [obstacle(about, messageOf(error), 'Start OVN, or correct "network.ovn.northbound_connection" on the source')];
  }
}

/** The key of this server in the source's database. */
const nodeOf = (global: SourceDatabase, { isClustered, member }: SourceServer): number =>
  isClustered ? (global.all<{ id: number }>('SELECT id FROM nodes WHERE name = ?', member)[0]?.id ?? ALONE_ID) : ALONE_ID;

/** What the source's daemon wrote when it stopped; undefined: it wrote nothing. */
function finalDatabase(dir: string, stoppedAt: number): SourceDatabase | undefined {
  const path = join(dir, 'database/global/db.bin');
  const written = Math.max(...['', '-wal'].map((suffix) => statSync(`${path}${suffix}`, { throwIfNoEntry: false })?.mtimeMs ?? 0));
  return written >= stoppedAt ? SourceDatabase.fromFile(path) : undefined;
}
