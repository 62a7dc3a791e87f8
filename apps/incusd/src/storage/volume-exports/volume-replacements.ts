import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import { requireNoSavedUser } from '../core/volume-users.js';
import type { Store } from '@incus/db/store/store.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import type { Caller } from '../../core/access/caller.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import type { Generation } from '../../core/changes/records.js';
import type { Step } from '../../core/changes/step.js';
import { StoreOf } from '../../core/store.port.js';
import { countedSizeStep } from '../core/counted-size.js';
import { reconcileVolumeSize } from '../core/disk-size-setting.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { nested } from '../core/nested.js';
import { copySource } from '../core/usable-pool.js';
import { refOf, specOf } from '../core/volume-names.js';
import { volumeEvent } from '../custom-volumes/custom-volumes.js';
import { DaemonVolumes } from '../custom-volumes/daemon-storage-volumes.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';
import { PoolMounts } from '../pools/pool-mounts.js';

export interface NewContent {
  readonly volume: StorageVolumeRecord;
  readonly fill: Fill;
}

/** Gives custom volumes new content. It is written to temporary volumes first. Their configuration and snapshots stay. */
@Injectable()
export class VolumeReplacements {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  run(caller: Caller, content: NewContent, signal: AbortSignal): Promise<void> {
    const change = { kind: 'volume', action: 'restore', object: content.volume, caller } as const;
    return this.during(caller, [content], { signal }, (steps) => this.changes.runFor(change, steps));
  }

  /** @param work Runs a change with these steps among its own. */
  during(
    caller: Caller,
    contents: readonly NewContent[],
    { signal, ...decision }: { readonly signal: AbortSignal; readonly decidedBy?: Generation },
    work: (steps: readonly Step[]) => Promise<void>,
  ): Promise<void> {
    const volumes = contents.map(({ volume }) => volume);
    const steps: Step[] = [];
    const filled = ({ volume, fill }: NewContent, inner: () => Promise<void>): Promise<void> => {
      const pool = this.mounts.usable(volume.pool);
      const { driver, spec } = pool;
      const made = { ...volume, name: `restore-${randomBytes(8).toString('hex')}` };
      const apply = async (): Promise<void> => {
        this.requireUnused(volume);
        await driver.volumes.replace(spec, refOf(volume), await copySource(pool, refOf(made), pool), signal);
      };
      const rows: Step['rows'] = async (tx) => tx.emit(volumeEvent(caller, 'storage-volume-restored', volume));
      steps.push({ records: [{ kind: 'volume-restore', volume, ...decision }], apply, rows }, countedSizeStep(this.store, pool, volume));
      return this.changes.during({ kind: 'volume-creation', volume: made }, async () => {
        await driver.volumes.create(spec, specOf(made), signal, fill);
        await inner();
      });
    };
    const locked = async (): Promise<void> => {
      for (const volume of volumes) {
        this.requireUnused(volume);
        await this.foreign.check(volume, { action: 'replace' });
      }
      await nested(contents, filled, () => work(steps));
      for (const volume of volumes) await reconcileVolumeSize(this.store, this.mounts.usable(volume.pool), volume);
    };
    return this.locks.runAll(volumes, locked, { urgent: 'restore' });
  }

  /** @throws Fault `invalid` */
  requireUnused(volume: StorageVolumeRecord): void {
    this.store.readNow((view) => requireNoSavedUser(view, volume));
    const user = this.store.readNow((view) => attachmentsOf(view, volume)).find(isOfRunning);
    if (user !== undefined) throw invalid(`Volume ${quote(volume.name)} is used by a running instance. Stop it for a restore in place`);
    if (this.daemonVolumes.uses(volume)) throw invalid(`Volume ${quote(volume.name)} is used by Incus itself`);
  }
}
