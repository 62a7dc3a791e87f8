import { existsSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import { forgetRound } from './cluster/cluster-round.js';
import { refuseLoss } from '@incus/db/takeover/content.js';
import {
  areInstalled,
  autostartDone,
  canStart,
  clientOf,
  type DaemonPlace,
  disableUnits,
  OWN_UNITS,
  runningDaemon,
  startDaemon,
  startPersistently,
  stopDaemon,
  stopStartingDaemon,
} from './host/daemon-place.js';
import { renameTarget, unmountInside } from './files/file-systems.js';
import { takeoverDirectory } from '@incus/incusd-app/core/config/foreign-state.js';
import { isWithin } from '@incus/base/paths.js';
import { TakeoverJournal } from './files/journal.js';
import { setEphemeral, startAgain } from './host/running-instances.js';
import { openPools, refuseBoundSnapshots, releasePools } from './host/open-pools.js';
import { refuseOrphans } from './host/orphans.js';
import { forgetOverlays, giveBackOverlays, leaveOverlays } from './ovn/overlay-networks.js';
import { hasQuorum, lacksQuorum, requireAllMembers } from './cluster/own-cluster.js';
import { completeUnshift, shiftBack, unshiftedSql } from './host/shifted-owners.js';
import { sqlOf } from './host/source-server.js';

import { ALONE_ID, type Interrupts, type TakeoverSite } from './site.js';

/** `--back` and `--commit`: restores the source, or gives that up. */
export class WayBack {
  constructor(private readonly site: TakeoverSite) {}

  private get sourceOutput(): string {
    return join(takeoverDirectory(this.site.dir), 'source.out');
  }

  /**
   * Restores the source, or resumes an interrupted restore.
   * @param nextInterrupt Ends the wait for the other members, where signals do not end the process.
   * @throws Fault `conflict`: objects were created or moved since the takeover, and the source would lose them
   */
  async restore({ isForced }: { readonly isForced: boolean }, nextInterrupt?: Interrupts['next']): Promise<void> {
    const journal = this.journal();
    const { stage, sourceDaemon, ownDaemon, source, sourceDir, nodeId = ALONE_ID } = journal.current;
    if (stage === 'starting' || stage === 'taken') await this.stopOwnDaemon(journal, isForced);
    // The source was told to stop. Even if it answers now, it may exit in a moment.
    const isStopping = stage === 'moving' && journal.current.steps.length === 0 && sourceDaemon !== undefined;
    if (isStopping && (await runningDaemon(sourceDaemon.socket, [])) !== undefined) await stopDaemon(sourceDaemon);
    journal.change({ stage: 'returning' });
    this.site.tell(`Restoring ${source}`);
    await this.finishShift(journal);
    await leaveOverlays(this.site.dir, this.site.paths.database).catch(throwOverlayFault);
    if (journal.current.steps.length > 0) await this.leavePools(journal);
    journal.undo();
    const { shifted, ran, isClustered, wrongOwners = [] } = journal.current;
    if (shifted.length > 0)
      writeFileSync(join(sourceDir, 'database/patch.global.sql'), unshiftedSql(nodeId, shifted), { mode: 0o600, flush: true });
    // Only once: the source shifts the files when it starts, and would shift them twice.
    journal.change({ shifted: [] });
    const kept = journal.keepNewPools();
    if (kept !== undefined) this.site.tell(`Storage pools that were made since the takeover are in ${kept}`);
    const failures = [...wrongOwners];
    const canRun = sourceDaemon !== undefined && (await canStart(sourceDaemon));
    if (canRun) {
      if ((await runningDaemon(sourceDaemon.socket, [])) === undefined) {
        if (isClustered) await this.startSourceMember(source, sourceDaemon, nextInterrupt?.());
        else await startDaemon(sourceDaemon, this.sourceOutput);
      }
      // The source's cluster has a quorum, whichever members were its voters in the end.
      await giveBackOverlays(this.site.dir).catch(throwOverlayFault);
      if (isClustered) await forgetRound(sqlOf(sourceDaemon, 'global'));
      await autostartDone(sourceDaemon);
      failures.push(...(await startAgain(clientOf(sourceDaemon), ran)));
    }
    journal.end();
    if (ownDaemon !== undefined && (await runningDaemon(ownDaemon.socket, [])) === undefined) await startDaemon(ownDaemon, '/dev/null');
    if (!canRun) this.site.tell(`${source} is as it was. Install its package again to start it`);
    else if (sourceDaemon.snap !== '' || sourceDaemon.units.length === 0 || (await areInstalled(sourceDaemon.units)))
      this.site.tell(`${source} runs again`);
    else this.site.tell(`${source} runs again. Its package gave way to ours: install it again before the next reboot`);
    if (failures.length > 0) throw new Fault('internal', failures.join('\n'));
  }

  /** A member exits if its cluster loses the leader during its start, as when the other members are still being taken over. */
  private async startSourceMember(source: string, daemon: DaemonPlace, interrupted: AbortSignal | undefined): Promise<void> {
    this.site.tell('Waiting until a majority of the members is restored. Run "lxd-to-incus --back" on the others, too');
    await startPersistently(daemon, this.sourceOutput, this.site.tell, interrupted).catch((error: unknown) => {
      const message = `${source} is restored, but not ready: ${messageOf(error)}. Run "lxd-to-incus --back" again`;
      throw new Fault('unavailable', message, {}, { cause: error });
    });
  }

  private async stopOwnDaemon(journal: TakeoverJournal, isForced: boolean): Promise<void> {
    const { paths } = this.site;
    const { stage, ran, nodeId = ALONE_ID } = journal.current;
    const own = await runningDaemon(paths.socket, OWN_UNITS);
    // The other members may have gone back already.
    const canChange = own !== undefined && (await hasQuorum(own));
    if (!isForced && (own !== undefined || stage === 'taken')) {
      refuseLoss(paths.database, journal.current);
      await refuseBoundSnapshots(this.site.takenFile, paths, this.site.drivers.storage, nodeId);
    }
    // Fails on a full disk, while the instances still run.
    journal.change({});
    this.site.tell('Stopping Incus and its instances');
    if (own === undefined) {
      await stopStartingDaemon([paths.localDatabase, join(takeoverDirectory(this.site.dir), 'daemon.out')]);
      await disableUnits((journal.current.ownDaemon ?? this.site.ownPlace()).units);
    } else {
      // Without a quorum the daemon cannot delete an ephemeral instance either.
      for (const instance of canChange ? ran : [])
        await setEphemeral(clientOf(own), instance, false).catch((error: unknown) => {
          const fault = faultFrom(`Could not keep the ephemeral instance "${instance.name}"`, error);
          if (!isForced && !lacksQuorum(error)) throw fault;
          this.site.tell(fault.message);
        });
      await stopDaemon(own);
    }
    refuseOrphans('Incus', this.site.dir);
  }

  /** Gives up the way back. */
  async commit(): Promise<void> {
    const journal = this.journal();
    const { stage, sourceDir, sourceDaemon, isClustered } = journal.current;
    if (stage !== 'taken') throw new Fault('precondition', 'The takeover is not complete. Run "lxd-to-incus --back" first');
    if (isClustered) await requireAllMembers(await runningDaemon(this.site.paths.socket, OWN_UNITS));
    await forgetOverlays(this.site.dir).catch((error: unknown) =>
      this.site.tell(`Could not remove address sets named "incus_returned_*" from OVN, if there are any: ${messageOf(error)}`),
    );
    journal.end();
    await removeKeptProgram(sourceDaemon);
    this.site.tell('The takeover is final');
    if (sourceDir === this.site.dir || !existsSync(sourceDir)) return;
    const target = realpathSync((await renameTarget(sourceDir, this.site.dir)) ?? this.site.dir);
    if ([realpathSync(sourceDir), '/var/snap/lxd'].some((folder) => isWithin(target, folder)))
      this.site.tell(`The data of Incus is in ${target}. Mount that file system elsewhere before you remove LXD, which would delete it`);
    else this.site.tell(`The package of the source, and what is left in ${sourceDir}, can be removed`);
  }

  private journal(): TakeoverJournal {
    const found = TakeoverJournal.find(this.site.dir);
    if (found === undefined) throw new Fault('not-found', 'There is no takeover to go back from, or to commit');
    return found;
  }

  /** Completes an interrupted change of owners, so that the source does not get trees with mixed owners. */
  private async finishShift(journal: TakeoverJournal): Promise<void> {
    const { shifted, isShifted, isShiftedBack, arePoolsReleased } = journal.current;
    if (shifted.length === 0 || arePoolsReleased === true) return;
    const { paths } = this.site;
    // Also when the owners are done: after a reboot a pool has to be imported before it can get its snapshots back.
    const pools = await openPools(this.site.takenFile, paths, this.site.drivers.storage, journal.current.nodeId ?? ALONE_ID);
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
      await releasePools(this.site.takenFile, this.site.paths, this.site.drivers.storage, nodeId, this.site.tell);
    journal.change({ arePoolsReleased: true });
    await unmountInside(this.site.dir);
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
