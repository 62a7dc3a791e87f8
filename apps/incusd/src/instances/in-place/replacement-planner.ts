import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { expand, inheritedBy, findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import type { Caller } from '../../core/access/caller.js';
import { demandReferences } from '../../core/access/referenced-objects.js';
import { ForeignObjects } from '../../storage/core/foreign-objects.port.js';
import { StoreOf } from '../../core/store.port.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { refuseVolatile } from '../admission/guarded-volatile.js';
import { admit, layered } from '../admission/instance-admission.js';
import { rootPool } from '../core/device-selectors.js';
import { outdatedDevices } from '../devices/device-rules.js';
import { followReferences } from '../exports/export-references.js';
import { type ImportOverrides, merged, withDevices, withoutOverrides } from '../exports/import-overrides.js';
import { isOfThePast, refuseShifted, typeOf, withRootDisk } from '../exports/restore-plan.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { restoredFrom, type RestorePlan } from '../snapshots/restore-planner.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { withVolatile } from '../spec/volatile-keys.js';
import type { RebuildPlan } from '../rebuild/rebuild-planner.js';
import { HostPaths } from '../devices/host-paths.js';
import { routesForRollback } from '../core/own-routes.js';
import { policyOutcome, type Rewind } from '../core/policy-rewinds.js';
import { warnOfSharedRoutes } from '../core/shared-routes.js';

export type ReplacementPlan = Omit<RestorePlan, 'snapshot'> & Pick<RebuildPlan, 'volume' | 'ownerUid'>;

export interface ReplacementRequest {
  readonly backup: DescribedBackup;
  readonly overrides: ImportOverrides;
  readonly rewind: Rewind;
}

const filtered = (config: ConfigMap, isKept: (key: string) => boolean): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([key]) => isKept(key)));

/** Works out what an instance will be with the configuration of a backup. That is validated like an import. */
@Injectable()
export class ReplacementPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** Must be called while holding the instance's lock. @throws Fault */
  async plan(caller: Caller, id: number, request: ReplacementRequest): Promise<ReplacementPlan> {
    const { backup, overrides } = request;
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    if (typeOf(backup) !== instance.type) throw invalid('The backup is of a different type of instance');
    await this.checks.raw({ config: overrides.config, devices: {} });
    await this.checks.raw(backup.config.container, { isArriving: true });
    const { restored, lostRoutes, policy } = await HostPaths.during((paths) =>
      this.store.readNow((view) => this.admitted(view, caller, instance, request, paths)),
    );
    const volume = this.specs.volumeOf(instance);
    await this.foreign.check(volume, { action: 'replace' });
    return {
      instance,
      volume,
      lostRoutes,
      policy,
      restored: { ...restored, isRestore: true },
      outdated: await HostPaths.during((paths) => this.store.readNow((view) => outdatedDevices(view, restored, paths))),
      ownerUid: this.idMaps.rootUid(instance.type, restored.expandedConfig),
    };
  }

  private admitted(
    view: View,
    caller: Caller,
    instance: InstanceRecord,
    { backup: given, overrides, rewind }: ReplacementRequest,
    paths: HostPaths,
  ): Pick<ReplacementPlan, 'restored' | 'lostRoutes' | 'policy'> {
    const { type, name, profileContents: profiles } = instance;
    const backup = followReferences(view, this.store.cluster, instance, given);
    const { container } = backup.config;
    refuseShifted(container.config);
    refuseVolatile(
      getProject(view, instance.project),
      { type, name, config: filtered(overrides.config, (key) => overrides.config[key] !== '') },
      {},
    );
    const pool = rootPool(instance.expandedDevices) ?? '';
    const saved = filtered(keysOfType(type, container.config), (key) => !isOfThePast(key));
    const { config, lostRoutes } = routesForRollback(view, caller, saved, instance, rewind);
    const plain = restoredFrom(view, instance, { ...container, config, devices: withRootDisk(container, { pool, profiles }) }, rewind);
    const own = {
      config: merged(plain.config, overrides.config),
      devices: withDevices(plain.devices, plain.expandedDevices, overrides),
    };
    const restored = withVolatile(view, { ...plain, ...layered(own, expand(own, inheritedBy(instance))) });
    // The recovery after a crash tells by it whether the restore was committed.
    if (Object.hasOwn(overrides.config, 'volatile.uuid.generation')) throw invalid('A restore sets volatile.uuid.generation itself');
    if (rootPool(restored.expandedDevices) !== pool) throw invalid('A restore in place cannot change the pool of the root disk');
    demandReferences(view, caller, instance.project, restored, instance);
    if (paths.isComplete) warnOfSharedRoutes(view, caller, restored, instance.config);
    admit(view, this.checks, restored, { before: instance, paths, trusted: restored.config, isRestore: true, isArriving: true });
    const known = withoutOverrides({ config: restored.expandedConfig, devices: restored.expandedDevices }, overrides);
    const expanded = { config: restored.expandedConfig, devices: restored.expandedDevices };
    this.checks.instance(type, { own: restored, expanded, name }, instance.project, { ...known, outdated: known.devices });
    return { restored, lostRoutes, policy: policyOutcome(instance, merged(config, overrides.config), restored, rewind) };
  }
}
