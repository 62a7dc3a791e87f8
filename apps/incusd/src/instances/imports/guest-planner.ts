import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { ImportedInstance } from '@incus/api/instances/instance-import.js';
import { architectureId } from '@incus/api/values/architecture.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { storageVolumeNameError } from '@incus/api/values/names.js';
import { admitArrivingVolume } from '@incus/db/repositories/admission/admission.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import { isHeldByAnother } from '@incus/db/repositories/networks/nic-addresses.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { NewStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { GuestContent } from '@incus/drivers/image/guests/guest-content.js';
import type { GuestSource } from '@incus/drivers/image/guests/guest-source.js';
import type { Guest, GuestDisk } from '@incus/drivers/image/parsers/guest.js';
import { Report } from '@incus/drivers/image/parsers/report.js';
import { withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { demandInProject } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { demandReferences } from '../../core/access/referenced-objects.js';
import { clock } from '../../core/clock.js';
import { freePlaceOf } from '../../storage/dependents/dependent-arrivals.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { devicesOfType } from '../core/device-selectors.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { type Draft, type NewInstancePlan, NewInstancePlanner, requireFreeName } from '../create/new-instance-planner.js';
import { HostPaths } from '../devices/host-paths.js';
import type { GuestImportOptions } from './import-request.js';
import { mapBootOrder, mapDisks, type MappedDisk } from './map-disks.js';
import { mapNics } from './map-nics.js';
import { withOverrides, withSizes } from './map-overrides.js';
import { architectureOf, type Mapping, mapSettings } from './map-settings.js';
import { nicTargets } from './nic-targets.js';
import { NOTES_KEY } from '@incus/api/instances/annotations.js';
import { mendedBy } from '@incus/base/remedy.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { descriptionOf } from './guest-notes.js';
import { mapCloudInit } from './map-cloud-init.js';
import { mapMissingDisks } from './map-missing-disks.js';
import { judged } from './verdicts.js';

export interface FurtherDisk {
  readonly disk: GuestDisk;
  readonly volume: NewStorageVolume;
  readonly isDependent: boolean;
}

export interface GuestPlan extends NewInstancePlan {
  readonly rootDisk: GuestDisk;
  readonly further: readonly FurtherDisk[];
  readonly report: ImportedInstance;
  /** Its blockers do not refuse the import. */
  readonly isForced: boolean;
}

interface Planned {
  /** Of the same file. */
  readonly earlier: readonly GuestPlan[];
  /** Those of all guests of the file. */
  readonly sourceNetworks: readonly string[];
  readonly guest: Guest;
  readonly name: string;
  readonly content: GuestContent | undefined;
}

/** For clients without `--force`. They can set it with `--config`, or in the default profile. */
const FORCE_KEY = 'user.import.force';

const PROFILES = ['default'];
const IS_EVACUATED = {
  topic: 'boots',
  blocks: false,
  message: 'The cluster member is evacuated, and starts no instance until it is restored',
  x_field: 'target',
  x_actions: [{ label: 'Choose a different member', flag: '--target MEMBER' }],
} as const;
const WAS_PRIVILEGED = {
  topic: 'other',
  blocks: false,
  message: 'The container is no longer privileged. If a service fails for lack of rights, set security.privileged=true',
} as const;

/** Plans the instances for the guests of a different hypervisor. They pass the same checks as a user's own request. */
@Injectable()
export class GuestPlanner {
  /** Those that are being written on this member. They have their UUID and MAC addresses, but no rows yet. */
  private readonly pending = new Set<GuestPlan>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(NewInstancePlanner) private readonly planner: NewInstancePlanner,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @param names For each guest. @param contents Undefined: the disks have not been read. With it, call {@link release}. @throws Fault */
  async plan(
    caller: Caller,
    { guests }: Pick<GuestSource, 'guests'>,
    names: readonly string[],
    options: GuestImportOptions,
    contents?: readonly GuestContent[],
  ): Promise<GuestPlan[]> {
    const networks = new Set(guests.flatMap(({ nics }) => nics.map(({ network }) => network)));
    const unknown = [...options.networks.keys()].find((name) => !networks.has(name));
    if (unknown !== undefined)
      throw invalid(
        `The source has no NIC in the network ${quote(unknown)}. Its networks: ${[...networks].map(quote).join(', ') || 'none'}`,
      );
    await this.checks.raw({ config: options.overrides?.config ?? {}, devices: {} });
    for (const type of new Set(guests.map((guest) => guest.type))) await this.checks.runnable(type);
    const planIn = (view: View, paths: HostPaths): GuestPlan[] => {
      const plans: GuestPlan[] = [];
      for (const [index, guest] of guests.entries())
        plans.push(
          this.planOne(
            view,
            caller,
            { guest, name: names[index] ?? '', content: contents?.[index], earlier: plans, sourceNetworks: [...networks] },
            options,
            paths,
          ),
        );
      if (contents !== undefined && paths.isComplete) for (const plan of plans) this.pending.add(plan);
      return plans;
    };
    return HostPaths.during((paths) => this.store.read((view) => planIn(view, paths)));
  }

  release(plans: readonly GuestPlan[]): void {
    for (const plan of plans) this.pending.delete(plan);
  }

  private planOne(view: View, caller: Caller, planned: Planned, options: GuestImportOptions, paths: HostPaths): GuestPlan {
    const { guest, name, content, earlier, sourceNetworks } = planned;
    const project = getProject(view, caller.project);
    const { profileProject } = requireFreeName(view, project.name, name);
    const profiles = requestedProfiles(view, profileProject, PROFILES);
    const { config: inheritedKeys, devices: inherited } = expand({ config: {}, devices: {} }, profiles);
    const [rootDevice, root] = devicesOfType(inherited, 'disk').find(([, disk]) => disk['path'] === '/') ?? ['root', {}];
    const pool = options.pool || (root['pool'] ?? '');
    if (pool === '') throw invalid('The default profile has no root disk. Choose a pool with --storage', mendedBy({ x_field: 'pool' }));
    const nodeId = this.mounts.memberId(view);
    const mayDepend = !isSharedPool(getStoragePool(view, nodeId, pool));

    const report = new Report(guest);
    const mapping: Mapping = {
      guest,
      report,
      config: {},
      devices: {},
      inherited: inheritedKeys,
      restrictions: project.config,
      overrides: options.overrides?.devices ?? {},
      hasNicSlots: architectureOf(guest) === 'x86_64',
      isTaken: (key, value) =>
        isHeldByAnother(view, key, value, undefined) ||
        [...earlier, ...this.pending].some(({ instance }) => Object.values(instance.config).includes(value)),
    };
    report.add(guest.name?.from ?? [], guest.name?.value === name ? 'mapped' : 'changed', `The name ${name}`, 'No name');
    if (this.thisMember.isEvacuated) report.raise(IS_EVACUATED);
    mapSettings(mapping, content?.needsEfi);
    const disks = mapDisks(mapping, { instance: name, pool, rootDevice, rootOptions: root, mayDepend, sizes: content?.sizes });
    const nics = mapNics(mapping, nicTargets(view, project, options.networks, inherited), sourceNetworks);
    mapCloudInit(mapping, nics);
    const replaced = mapMissingDisks(mapping).map((id) => [id, id] as const);
    mapBootOrder(mapping, new Map([...nics, ...replaced, ...disks.map(({ disk, device }) => [disk.id, device] as const)]));
    const { 'volatile.uuid': uuid, ...keys } = mapping.config;
    const overridden = withOverrides({ config: keys, devices: mapping.devices }, inherited, options.overrides, report);
    if (guest.isPrivileged?.value === true && options.overrides?.config['security.privileged'] === undefined) report.raise(WAS_PRIVILEGED);
    const [first] = disks;
    if (first === undefined || overridden.devices[rootDevice]?.['path'] !== '/')
      throw invalid(`The root disk ${quote(rootDevice)} cannot be replaced`);
    const { own, disks: sized } = withSizes(overridden, disks, guest.type === 'virtual-machine');
    const others = sized.slice(1);
    const further = others.flatMap((one) => this.furtherDisk(view, caller, { ...one, nodeId }, own.devices[one.device] ?? {}) ?? []);
    demandReferences(view, caller, project.name, { ...own, profiles: PROFILES });
    const draft: Draft = {
      ...{
        project,
        profileProject,
        name,
        type: guest.type,
        ephemeral: false,
        description: descriptionOf(keys[NOTES_KEY] ?? ''),
        ...own,
      },
      architecture: architectureId(architectureOf(guest)),
      profiles: PROFILES,
      expanded: expand(own, profiles),
      isArriving: true,
    };
    this.planner.admit(view, draft, { paths, volumes: further.map(({ volume }) => volume) });
    const config = { ...own.config, 'volatile.cloud-init.instance-id': randomUUID(), 'volatile.last_state.idmap': '[]' };
    const plan = this.planner.plan(view, draft, config, own.config['volatile.uuid'] ?? uuid);
    this.mounts.usable(plan.volume.pool);
    const networks = [...new Set(guest.nics.map(({ network }) => network))];
    return {
      ...plan,
      rootDisk: first.disk,
      further,
      isForced: options.isForced || isTrue(draft.expanded.config[FORCE_KEY]),
      report: { name, type: guest.type, ...judged(report.problems()), source_networks: networks, items: report.finish() },
    };
  }

  /** @returns Undefined if an override has removed the disk. */
  private furtherDisk(
    view: View,
    caller: Caller,
    { device, disk, size, nodeId }: MappedDisk & { readonly nodeId: number },
    options: ConfigMap,
  ): FurtherDisk | undefined {
    if (options['type'] !== 'disk' || !options['pool']) return undefined;
    const place = freePlaceOf(view, { project: caller.project, nodeId }, [device, options]);
    const nameError = storageVolumeNameError(place.name);
    if (nameError !== undefined)
      throw invalid(`Invalid volume name ${quote(place.name)}: ${nameError}. Choose one with --device ${device},source=NAME`);
    demandInProject(caller, 'can_create_storage_volumes', place.project);
    const contentType = disk.path === undefined ? 'block' : 'filesystem';
    const isDependent = options['dependent'] === 'true';
    const presets = withPoolPresets(this.mounts.usable(place.pool).spec.config, 'custom', size === undefined ? {} : { size }, contentType);
    // A dependent volume has the snapshots of its instance.
    const config = Object.fromEntries(
      Object.entries(presets).filter(([key]) => !isDependent || !/^(snapshots\.|security\.shared$)/.test(key)),
    );
    const volume = { ...place, contentType, config, description: '', createdAt: clock.timestamp() } as const;
    admitArrivingVolume(view, volume, 0);
    return { disk, volume, isDependent };
  }
}
