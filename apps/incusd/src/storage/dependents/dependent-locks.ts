import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { dependentDisks } from '@incus/api/devices/devices.js';
import { type Dependent, dependentsOf } from '@incus/db/repositories/storage/dependent-volumes.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { VolumeKey } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { Store, View } from '@incus/db/store/store.js';
import { StoreOf } from '../../core/store.port.js';
import { VolumeLocks, type VolumeLockOptions } from '../custom-volumes/volume-locks.js';

export type Owner = Pick<InstanceRecord, 'id' | 'devices'>;

/** Reads the instance again: the rename of a volume changes its devices without waiting for the lock. */
export function currentDependents(view: View, { id, devices }: Owner): Dependent[] {
  const instance = dependentDisks(devices).length === 0 ? undefined : findInstanceById(view, id);
  return instance === undefined ? [] : dependentsOf(view, instance);
}

/** Keeps the dependent volumes of an instance from changing. The instance's lock always comes before theirs. */
@Injectable()
export class DependentLocks {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
  ) {}

  of(owner: Owner): Dependent[] {
    return this.store.readNow((view) => currentDependents(view, owner));
  }

  /** If a volume is renamed or moved during the wait, it locks the new names instead. */
  async hold<T>(owner: Owner, options: VolumeLockOptions, work: (dependents: readonly Dependent[]) => Promise<T>): Promise<T> {
    for (;;) {
      const names = namesOf(this.of(owner));
      const locked = async (): Promise<{ result: T } | undefined> => {
        const now = this.of(owner);
        return isDeepStrictEqual(namesOf(now), names) ? { result: await work(now) } : undefined;
      };
      const done = await this.locks.runAll(names, locked, options);
      if (done !== undefined) return done.result;
    }
  }
}

const namesOf = (dependents: readonly Dependent[]): Omit<VolumeKey, 'nodeId'>[] =>
  dependents.map(({ volume: { pool, project, type, name } }) => ({ pool, project, type, name }));
