import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { RemedyAction } from '@incus/base/remedy.js';
import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { findBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import {
  type BackupRepositoryRecord,
  isGiven,
  listBackupRepositories,
} from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { findSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import { expand, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { rootPool } from '../../instances/core/device-selectors.js';
import { type DataPlaces, dataPlacesOf, includedPaths } from '../../projects/stacks/data-places.js';
import { stackNameOf } from '../../projects/stacks/stack-services.js';
import { isTimed } from '../../storage/snapshots/snapshot-schedule.js';
import { isAdministrator } from '../backups/core/backup-rights.js';
import { RepositoryDisks, sameDiskText } from '../backups/core/repository-disks.js';
import { holdsStack, isUnscheduled, placesOfSet } from '../backups/core/set-members.js';
import { oneForEachMember } from '../backups/making/other-members.js';
import { incus } from '../status/mending-actions.js';
import { type BackupPlan, type Change, joined, keysText, WITHOUT_BACKUPS } from './changes.js';
import { keysChange } from './copy-planner.js';
import { planServerBackups } from './server-backup-plan.js';
import { type PlannedStack, plannedStack, policyChange } from './stack-planner.js';

const USUAL_SCHEDULE = '@daily';
/** The last seven, so that a scheduled backup does not replace one that the user has made on the same day. */
const USUAL_KEEP = '7,7d,4w,12m';
const KEEPS_ALL = `It has earlier backups, so none is deleted. To delete old ones, set a rule such as backups.keep=${USUAL_KEEP}`;
const NO_BACKUPS = { label: 'Protect it without backups', flag: '--no-backups' };

export interface Protected {
  readonly stack: PlannedStack | undefined;
  readonly instances: readonly InstanceRecord[];
  /** Nothing but backups would protect them. */
  readonly isAlone: boolean;
}

/** The backups that `incus protection enable` schedules and makes. */
@Injectable()
export class BackupPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(RepositoryDisks) private readonly disks: RepositoryDisks,
  ) {}

  /** @throws Fault `invalid` */
  async plan(caller: Caller, post: ProtectionPost, { stack, instances: named, isAlone }: Protected): Promise<BackupPlan> {
    if (post.no_backups) return WITHOUT_BACKUPS;
    const stacks = stack === undefined ? this.store.readNow((view) => stacksOf(view, caller, named)) : [stack];
    const services = stacks.flatMap((one) => one.services);
    const others = named.filter(({ id, config }) => !services.some((one) => one.id === id) && config['backups.schedule'] !== '@never');
    const instances = [...services, ...others];
    if (instances.length === 0 && isAlone) throw invalid('Nothing would protect the instances. Unset their backups.schedule=@never');
    if (instances.length === 0) return WITHOUT_BACKUPS;
    const repository = this.store.readNow((view) => chooseRepository(view, caller.project, post, stacks[0]?.policy ?? {}, instances));
    if (repository === undefined) {
      const lack = 'The project has no backup repository. Run "incus backup repository create", or ask an administrator for one';
      if (isAlone || post.schedule) throw invalid(lack);
      const what = stack === undefined ? 'The instances get' : 'The stack gets';
      return { ...WITHOUT_BACKUPS, notes: [`${what} no backups. ${lack}, and repeat this command`] };
    }
    const all = this.store.readNow((view) => [
      ...stacks.map((one) => dataPlacesOf(view, one.services, STACK_SET_PREFIX + one.name)),
      ...others.map((one) => dataPlacesOf(view, [one])),
    ]);
    const places = { volumes: all.flatMap(({ volumes }) => volumes), paths: all.flatMap(({ paths }) => paths) };
    requireCovered(places);
    const sameDisk = await this.sameDiskNotes(caller, repository, instances, places);
    return this.store.readNow((view) => {
      // One that has a repository keeps it.
      const repositoryOf = (policy: ConfigMap, own: readonly InstanceRecord[]): BackupRepositoryRecord =>
        chooseRepository(view, caller.project, post, policy, own, repository.name) ?? repository;
      const own = [
        ...stacks.map((one) => planStack(view, one, post, repositoryOf(one.policy, one.services))),
        ...others.map((one) => planInstance(view, one, post, repositoryOf({}, [one]))),
      ];
      const firstBackups = own.flatMap((one) => one.firstBackups);
      const server = planServerBackups(view, caller, repository, { isOutdated: firstBackups.length > 0 });
      const keepsAll = own.some(({ changes }) => changes.length > 0) && instances.some((one) => hasUnruledBackups(view, one));
      const notes = [...(keepsAll ? [KEEPS_ALL] : []), ...sameDisk, ...(isAlone ? [] : jobNotes(view, places))];
      return { ...joined([...own, server, { changes: [], notes }]), firstBackups: [...firstBackups, ...server.firstBackups] };
    });
  }

  private async sameDiskNotes(
    caller: Caller,
    { name, url }: BackupRepositoryRecord,
    instances: readonly InstanceRecord[],
    { volumes, paths }: DataPlaces,
  ): Promise<string[]> {
    const shared = await this.disks.sharedWith(url, isAdministrator(caller) ? includedPaths(paths) : []);
    const pools = [...instances.map(({ expandedDevices }) => rootPool(expandedDevices)), ...volumes.map(({ volume }) => volume.pool)];
    return [...pools, ...includedPaths(paths)].some((one) => shared.has(one)) ? [sameDiskText(name, 'the data')] : [];
  }
}

/** The backup of a service holds its whole stack, so the stack gets the keys. */
function stacksOf(view: View, caller: Caller, instances: readonly InstanceRecord[]): PlannedStack[] {
  const sets = new Set(instances.filter(holdsStack).flatMap((instance) => stackNameOf(view, instance) ?? []));
  return [...sets].map((set) => plannedStack(view, caller, set.slice(STACK_SET_PREFIX.length)));
}

function jobNotes(view: View, { volumes }: DataPlaces): string[] {
  const local = volumes.filter(({ mounts, volume }) => mounts.length === 0 && sharedDriverOf(view, volume.pool) === undefined);
  const way = 'If that member is lost, remove it, and restore the volume with --target on the member of the stack';
  return local.map(({ name }) => `No service mounts volume ${name}, so it has no replica, and a failover leaves it on its member. ${way}`);
}

const timedOf = ({ 'backups.schedule': schedule = '' }: ConfigMap = {}): string => (isTimed(schedule) ? schedule : '');

/** The keys of the first instance with a schedule, or else with a repository. */
function presentKeysOf(instances: readonly InstanceRecord[]): ConfigMap {
  const named = instances.map(({ expandedConfig }) => expandedConfig).filter((config) => config['backups.repository']);
  return named.find(timedOf) ?? named[0] ?? {};
}

function chooseRepository(
  view: View,
  project: string,
  post: ProtectionPost,
  policy: ConfigMap,
  instances: readonly InstanceRecord[],
  usual = '',
): BackupRepositoryRecord | undefined {
  const usable = listBackupRepositories(view).filter(({ name }) => isGiven(view, project, name));
  const wanted = post.repository || policy['backups.repository'] || presentKeysOf(instances)['backups.repository'] || usual;
  if (!wanted && usable.length <= 1) return usable[0];
  if (!wanted)
    throw invalid(
      `The project has several backup repositories: ${usable.map(({ name }) => name).join(', ')}`,
      because('choice-required', '', { label: 'Choose one', flag: '--repository NAME' }, NO_BACKUPS),
    );
  const found = usable.find(({ name }) => name === wanted);
  if (found === undefined) throw invalid(`The project has no backup repository ${quote(wanted)}`);
  return found;
}

/** A path may hold a database, or a film library that would fill the repository. Only the user knows. @throws Fault `invalid` */
function requireCovered({ paths }: DataPlaces): void {
  const open = paths.filter(({ obstacle }) => obstacle !== undefined);
  if (open.length === 0) return;
  const choices = open.flatMap(({ name, mounts, isReadable }): RemedyAction[] => {
    const mount = mounts.find(({ instance, device }) => Object.hasOwn(instance.devices, device));
    if (mount === undefined) return [];
    const { instance, device } = mount;
    const set = (value: boolean): string => incus('config device set', [instance.name, device, `source.backup=${value}`], instance);
    return [...(isReadable ? [{ label: `Back up ${name}`, command: set(true) }] : []), { label: `Leave out ${name}`, command: set(false) }];
  });
  const sentences = open.map(({ name, obstacle }) => `The backups would lack ${name}: ${obstacle}`);
  throw invalid(sentences.join('. '), because('choice-required', '', ...choices));
}

function planInstance(view: View, instance: InstanceRecord, post: ProtectionPost, repository: BackupRepositoryRecord): BackupPlan {
  const { name, expandedConfig } = instance;
  const wanted = {
    'backups.repository': repository.name,
    'backups.schedule': post.schedule || timedOf(expandedConfig) || USUAL_SCHEDULE,
    ...retentionFor(view, [instance]),
  };
  const keys = Object.fromEntries(Object.entries(wanted).filter(([key, value]) => expandedConfig[key] !== value));
  const text = `Back up instance ${quote(name)} to ${quote(repository.name)} (${keysText(keys)})`;
  return {
    changes: Object.keys(keys).length === 0 ? [] : [keysChange(text, instance, keys)],
    notes: [],
    firstBackups: hasBackup(view, repository, instance) ? [] : [firstBackup(view, `instance ${quote(name)}`, repository, instance)],
  };
}

function planStack(view: View, stack: PlannedStack, post: ProtectionPost, repository: BackupRepositoryRecord): BackupPlan {
  const { name, policy, services } = stack;
  const schedule = post.schedule || timedOf(policy) || timedOf(presentKeysOf(services)) || USUAL_SCHEDULE;
  const keys = { 'backups.repository': repository.name, 'backups.schedule': schedule, ...retentionFor(view, services) };
  if (isTimed(schedule)) requireOneScheduled(stack, repository.name);
  const whole = services.filter(holdsStack);
  const isBackedUp = ({ nodeId }: InstanceRecord): boolean =>
    whole.some((one) => one.nodeId === nodeId && hasBackup(view, repository, one));
  const due = [
    ...oneForEachMember(whole).filter((one) => !isBackedUp(one)),
    ...(whole.length > 0 ? [] : services.filter((one) => !hasBackup(view, repository, one))),
  ];
  const titleOf = (service: InstanceRecord): string => (due.length === 1 ? `stack ${quote(name)}` : `instance ${quote(service.name)}`);
  return {
    changes: policyChange(`Back up stack ${quote(name)} to ${quote(repository.name)}`, stack, keys),
    notes:
      whole.length > 0 ? [] : ['No service has backups.volumes=stack, so no backup holds the whole stack. Apply its Compose file again'],
    firstBackups: isTimed(schedule) ? due.map((service) => firstBackup(view, titleOf(service), repository, service)) : [],
  };
}

const hasUnruledBackups = (view: View, { id, expandedConfig }: InstanceRecord): boolean =>
  !expandedConfig['backups.keep'] && findSeries(view, { kind: 'instance', id }) !== undefined;

/** Rules would delete the backups that the user has kept so far. So only instances without any get them. */
function retentionFor(view: View, instances: readonly InstanceRecord[]): ConfigMap {
  const isNew = (one: InstanceRecord): boolean =>
    !one.expandedConfig['backups.keep'] && !one.expandedConfig['backups.repository'] && !hasUnruledBackups(view, one);
  return instances.every(isNew) ? { 'backups.keep': USUAL_KEEP } : {};
}

function hasBackup(view: View, { id: repositoryId }: BackupRepositoryRecord, { id }: InstanceRecord): boolean {
  const job = findBackupJob(view, { repositoryId, kind: 'instance', objectId: id });
  return Boolean(job?.succeededAt) && job?.error === '';
}

function firstBackup(view: View, title: string, repository: BackupRepositoryRecord, instance: InstanceRecord): Change {
  const { volumes, paths } = placesOfSet(view, instance);
  const held = [...volumes.filter((place) => !isUnscheduled(place)).map(({ name }) => name), ...includedPaths(paths)];
  const url = link(instance.project, 'x-backup-repositories', repository.name, 'backups');
  return {
    text: `Make a backup of ${title} now${held.length === 0 ? '' : `, with ${held.join(', ')}`}`,
    make: (requests) => requests.send('POST', url, { body: { type: 'instance', name: instance.name, as_scheduled: true } }),
  };
}

/** The keys of a service override those of its stack. @throws Fault `invalid` if they would leave the stack without backups */
function requireOneScheduled({ services }: PlannedStack, repository: string): void {
  const overrides = services.map(({ name, config, profileContents }) => {
    const own = config['backups.repository'] ?? repository;
    if ('backups.schedule' in config) return timedOf(config) ? undefined : { name, key: 'backups.schedule' };
    return own === repository || timedOf(expand({ config, devices: {} }, profileContents).config)
      ? undefined
      : { name, key: 'backups.repository' };
  });
  const [first] = overrides;
  if (first === undefined || overrides.includes(undefined)) return;
  throw invalid(
    `The stack would get no backups, because the keys of its services override its own. Unset ${first.key} of instance ${quote(first.name)}`,
    because('choice-required', '', NO_BACKUPS),
  );
}
