import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { dependentDisks } from '@incus/api/devices/devices.js';
import { type Dependent, dependentsOf } from '@incus/db/repositories/storage/dependent-volumes.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { StoreOf } from '../../store.port.js';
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

  hold<T>(owner: Owner, options: VolumeLockOptions, work: (dependents: readonly Dependent[]) => Promise<T>): Promise<T> {
    const before = this.of(owner);
    if (before.length === 0) return work([]);
    const namesOf = (all: readonly Dependent[]): string => all.map(({ volume }) => `${volume.pool}/${volume.name}`).join();
    const locked = (): Promise<T> => {
      const now = this.of(owner);
      if (namesOf(now) !== namesOf(before)) throw conflict('A dependent volume was renamed or moved during the request; try again');
      return work(now);
    };
    return this.locks.runAll(
      before.map(({ volume }) => volume),
      locked,
      options,
    );
  }
}
