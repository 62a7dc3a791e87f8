import { setImmediate as nextTurn } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { Store } from '@incus/db/store/store.js';
import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { faultFrom, publicMessageOf } from '@incus/base/fault.js';
import type { View } from '@incus/db/store/store.types.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { expand } from '@incus/db/repositories/instances/instance-expansion.js';
import { requireInstanceAllowed } from '@incus/db/repositories/admission/admission.js';
import { quote } from '@incus/api/values/go-text.js';
import { StoreOf } from '../../../core/store.port.js';
import { ResticRunner } from '../core/restic-runner.js';
import { followReferences } from '../../../instances/exports/export-references.js';
import { requestedProfiles } from '../../../instances/core/requested-profiles.js';
import { withRootDisk } from '../../../instances/exports/restore-plan.js';
import { rootDisk, rootPool } from '../../../instances/core/device-selectors.js';
import { layered } from '../../../instances/admission/instance-admission.js';
import { outdatedDevices } from '../../../instances/devices/device-rules.js';
import { describedInstance } from './backup-reading.js';
import { withRoutes } from '@incus/api/ingress/route-config.js';

/** Each description takes a run of restic. What does not fit into this time is read at the next look. */
const READING_MS = 5_000;
const CHECKS_AT_ONCE = 10;

/** Runs the admission of a restore, and the checks of a start, on the configuration in backups. */
@Injectable()
export class RestoreChecks {
  /** By the ID of the backup, which never changes. */
  private readonly descriptions = new Map<string, DescribedBackup>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
  ) {}

  /** @param wanted Each with the ID of its instance. @returns By the ID of the backup: why it would not restore and start as it is. */
  async problemsOf(
    wanted: readonly { readonly id: number; readonly repository: BackupRepositoryRecord; readonly backup: RepositoryBackup }[],
    signal: AbortSignal,
  ): Promise<Map<string, string>> {
    const ids = new Set(wanted.map(({ backup }) => backup.id));
    for (const id of this.descriptions.keys()) if (!ids.has(id)) this.descriptions.delete(id);
    const late = AbortSignal.timeout(READING_MS);
    const inTime = AbortSignal.any([signal, late]);
    const problems = new Map<string, string>();
    for (const [at, { id, repository, backup }] of wanted.entries()) {
      // A known description needs no I/O, so nothing else would let other requests in.
      if (at % CHECKS_AT_ONCE === 0) await nextTurn();
      try {
        if (!this.descriptions.has(backup.id) && !late.aborted)
          this.descriptions.set(backup.id, await describedInstance({ restic: await this.restics.of(repository), backup }, inTime));
        const described = this.descriptions.get(backup.id);
        if (described !== undefined) this.store.readNow((view) => this.check(view, id, described, backup));
      } catch (error) {
        if (this.descriptions.has(backup.id) || !inTime.aborted) problems.set(backup.id, publicMessageOf(error));
      }
    }
    return problems;
  }

  /** As if the restored instance took the place of the present one. @throws Fault */
  private check(view: View, id: number, described: DescribedBackup, { volumes = [] }: RepositoryBackup): void {
    const instance = findInstanceById(view, id);
    if (instance === undefined) return;
    const { container } = followReferences(view, this.store.cluster, instance, described).config;
    const profiles = requestedProfiles(view, effectiveProject(view, instance.project, 'profiles'), container.profiles);
    const devices = withRootDisk(container, { pool: rootPool(instance.expandedDevices), profiles });
    // A restore leaves out the routes that would be refused.
    const own = { config: withRoutes(container.config, []), devices };
    const after = { ...instance, ...layered(own, expand(own, profiles)) };
    // A restore gets none of the leniency for what an instance has already.
    const roots = Object.fromEntries([rootDisk(instance.expandedDevices)]);
    requireInstanceAllowed(view, { before: { ...instance, expandedConfig: {}, expandedDevices: roots }, after });
    const outdated = outdatedDevices(view, after).find(({ name }) => !volumes.some(({ device }) => device === name));
    if (outdated !== undefined) throw faultFrom(`Device ${quote(outdated.name)}`, outdated.reason);
  }
}
