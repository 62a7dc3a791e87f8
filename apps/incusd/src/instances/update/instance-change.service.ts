import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid, notFound } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { architectureId, architectureOf } from '@incus/api/values/architecture.js';
import type { InstancePost, InstancePut } from '@incus/api/instances/instance.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import { listInstanceSnapshotNames } from '@incus/db/repositories/instance-snapshots.repository.js';
import {
  deleteInstance,
  expand,
  findInstance,
  findInstanceById,
  getInstance,
  type InstanceRecord,
  patchInstanceConfig,
  renameInstance,
  updateInstance,
} from '@incus/db/repositories/instances.repository.js';
import { instanceBackups } from '@incus/db/repositories/backups.repository.js';
import { nicAddressesKey } from '@incus/db/repositories/nic-addresses.repository.js';
import { getProfileDefinition } from '@incus/db/repositories/profiles.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { NO_NIC_RULES } from '@incus/drivers/network/firewall/nic-filter.js';
import type { Caller } from '../../access/caller.js';
import { demandReferences } from '../../access/referenced-objects.js';
import { NicAttachments } from '../../networks/nic-attachments.port.js';
import { BackupFiles, instancePlace } from '../../volumes/backups/backup-files.js';
import { instanceOwner } from '../../volumes/owner-key.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { Log } from '../../log.js';
import { StoreOf } from '../../store.port.js';
import { backupEvent } from '../../volumes/backups/backups.js';
import { BACKUP_EVENTS } from '../listing/backup-render.js';
import { ConfigChecks } from '../admission/config-checks.js';
import type { EphemeralRemover } from '../core/ephemeral-remover.port.js';
import { GuestEvents } from '../guest/guest-events.js';
import { eventOf } from '../core/instance-events.js';
import { InstancePlaces } from '../intents/instance-places.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { instanceKey, rootDisk } from '../core/instance-spec.js';
import { confirmAll, followPorts, releaseAll, reservationsOf, reserveAll } from '../devices/nic/nic-reservations.js';
import { withOwnIdentity } from '../core/own-identity.js';
import { refuseDuplicates } from '../core/requested-profiles.js';
import { snapshotEvent } from '../listing/snapshot-render.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { configChanges, hostNaming, READY_KEY, withCloudInitId, withVolatile } from '../spec/volatile-keys.js';
import { admit } from '../admission/instance-admission.js';
import { ForeignObjects } from '../../volumes/foreign-objects.port.js';
import { Balloons } from '../guest/balloons.js';
import { DiskSizes } from '../guest/disk-sizes.js';

/** Changes an instance's configuration, name and existence. */
@Injectable()
export class InstanceChangeService implements EphemeralRemover {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancePlaces) private readonly places: InstancePlaces,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(BackupFiles) private readonly backups: BackupFiles,
    @NicAttachments private readonly networks: NicAttachments,
    @Inject(GuestEvents) private readonly guests: GuestEvents,
    @Log private readonly log: Log,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @Inject(DiskSizes) private readonly sizes: DiskSizes,
    @Inject(Balloons) private readonly balloons: Balloons,
  ) {}

  /** What the instance would be with `put`. Checks everything; changes nothing. @throws Fault */
  preview(view: View, current: InstanceRecord, put: InstancePut): InstanceRecord {
    const profileProject = effectiveProject(view, current.project, 'profiles');
    refuseDuplicates(put.profiles);
    const profiles = put.profiles.map((name) => getProfileDefinition(view, profileProject, name));
    refuseLostIdmap(current, put);
    const config = withOwnIdentity(view, keepVolatile(current, put), current);
    const expanded = expand({ config, devices: put.devices }, profiles);
    const next: InstanceRecord = {
      ...current,
      architecture: put.architecture === '' ? current.architecture : architectureId(put.architecture),
      ephemeral: put.ephemeral,
      description: put.description,
      config,
      devices: put.devices,
      profiles: put.profiles,
      expandedConfig: expanded.config,
      expandedDevices: expanded.devices,
    };
    admit(view, this.checks, next, { before: current, isEdit: true });
    checkRootDisk(current, expanded.devices);
    return next;
  }

  /** @throws Fault for a change that would be refused, before an operation is made. */
  async check(current: InstanceRecord, put: InstancePut): Promise<void> {
    await this.store.read((view) => this.preview(view, current, put));
    await this.checks.raw(put, { config: current.expandedConfig, devices: current.expandedDevices });
  }

  /**
   * @param change Computes the new content from the current one, and may refuse (ETag).
   * @param options In the event, 6.0 names nobody where the change is no operation.
   */
  async update(
    caller: Caller,
    name: string,
    change: (current: InstanceRecord) => InstancePut,
    options: { readonly announce: 'anonymously' | 'by-name' } = { announce: 'by-name' },
  ): Promise<void> {
    const { id } = await this.store.read((view) => getInstance(view, caller.project, name));
    await this.runtime.exclusive(id, 'update', async () => {
      const { before, after } = await this.store.read((view) => {
        const current = existing(view, id);
        const put = change(current);
        demandReferences(view, caller, current.project, put, current);
        return { before: current, after: this.preview(view, current, put) };
      });
      await this.checks.raw(after, { config: before.expandedConfig, devices: before.expandedDevices });
      const complete = withCloudInitId(
        before,
        await this.withNames(
          before,
          this.store.readNow((view) => withVolatile(view, after)),
        ),
      );
      await Undo.run(async (undo) => {
        await this.followLive(before, complete);
        const keepsSize = !INSTANCE_TYPES[before.type].sharesKernel;
        undo.add('restore the running configuration', () => this.followLive(complete, before, { keepsSize }));
        await this.storeUpdate(before, complete, options.announce === 'by-name' ? caller : undefined);
      }).catch(async (error: unknown) => {
        // A disk that has grown cannot shrink again.
        if (rootSizeOf(before) !== rootSizeOf(complete)) await this.sizes.reconcileRoot(id, { overrides: true });
        throw error;
      });
      await this.sizes.reconcileRoot(id, { overrides: false });
      this.guests.changed(before, complete);
      this.runtime.tellChange(id);
      await followPorts(this.networks, before, complete);
      // A bridge that was compared with the database during the change has taken the reservations back.
      if (!isDeepStrictEqual(before.expandedDevices, complete.expandedDevices)) await confirmAll(this.networks, complete);
      const warning = await this.balloons.follow(before, complete);
      if (warning !== undefined) caller.warn?.(warning);
    });
  }

  private async storeUpdate(before: InstanceRecord, complete: InstanceRecord, teller: Caller | undefined): Promise<void> {
    let isReady = false;
    await this.store.transaction(async (tx) => {
      // It may have ended by itself meanwhile, or have said that it is ready: that must not be forgotten.
      const now = existing(tx, before.id).config;
      const news = Object.entries(now).filter(
        ([key, value]) => (SAID_BY_ITSELF.has(key) || isAddressOf(complete, key)) && value !== before.config[key],
      );
      const content = { ...complete, config: { ...complete.config, ...Object.fromEntries(news) } };
      isReady = isTrue(content.config[READY_KEY]);
      await updateInstance(tx, before.id, effectiveProject(tx, before.project, 'profiles'), content);
      tx.emit(eventOf(teller, 'instance-updated', before));
    });
    this.runtime.setReady(before.id, isReady);
  }

  /**
   * Applies a changed profile. Must be called inside the instance's turn.
   * @param before What it was with the profile's old content.
   */
  async followProfile(before: InstanceRecord): Promise<void> {
    const current = this.store.readNow((view) => findInstanceById(view, before.id));
    if (current === undefined) return;
    const complete = await this.withNames(
      before,
      this.store.readNow((view) => withVolatile(view, current)),
    );
    const changes = configChanges(current.config, complete.config);
    if (Object.keys(changes).length > 0) await this.store.transaction(async (tx) => patchInstanceConfig(tx, current.id, changes));
    await this.followLive({ ...before, name: current.name }, complete);
    await followPorts(this.networks, before, complete);
    this.guests.changed(before, complete);
    this.runtime.tellChange(before.id);
    // The change of a profile does not wait for each guest.
    void this.balloons.follow(before, complete);
  }

  /** Device files of the host came or went: what runs gets them or loses them. */
  async followHost(id: number): Promise<void> {
    await this.runtime.exclusive(id, 'update', async () => {
      const current = this.store.readNow((view) => findInstanceById(view, id));
      if (current !== undefined && this.runtime.isRunning(id)) await this.followLive(current, current);
    });
  }

  /** Host interface names of what runs: those it has stay, new ones are for what it is about to get. */
  private async withNames(before: InstanceRecord, after: InstanceRecord): Promise<InstanceRecord> {
    if (!this.runtime.isRunning(before.id)) return after;
    const known = (instance: InstanceRecord, device: string): string | undefined => instance.expandedConfig[`volatile.${device}.host_name`];
    return this.specs.withHostNames(after, this.store.readNow(hostNaming), (device) => known(after, device) ?? known(before, device));
  }

  /**
   * Makes a running instance match what it is about to become; what its DHCP server must know follows as well.
   * @param keepsSize Its volume gets another content, with a size of its own.
   */
  async followLive(before: InstanceRecord, after: InstanceRecord, { keepsSize = false } = {}): Promise<void> {
    if (!isDeepStrictEqual(disksOf(before), disksOf(after))) await this.runtime.requireNoNbd(before.id);
    if (!keepsSize) await this.sizes.requireRootResizable(before, after);
    const handle = this.runtime.handle(before.id);
    // What it has, rather than what it should have had: a change it could not follow must not spoil the next one.
    const old = handle === undefined ? undefined : (this.runtime.applied(before.id) ?? asFound(await this.specs.complete(before)));
    const reserved = await reservationsOf(this.networks, before);
    await Undo.run(async (undo) => {
      await reserveAll(this.networks, after, undo, reserved);
      const { sharesKernel } = INSTANCE_TYPES[after.type];
      if (!keepsSize && sharesKernel) await this.followSize(before, after, undo);
      if (handle !== undefined && old !== undefined) {
        const next = await this.specs.complete(after);
        const apply = async (from: InstanceSpec, to: InstanceSpec): Promise<void> => {
          await this.runtime.driver(before.type).update(from, to, handle);
          this.runtime.setApplied(before.id, to);
        };
        await apply(old, next);
        undo.add('restore the running configuration', () => apply(next, old));
      }
      // The disk of a VM grows last, because that cannot be undone.
      if (!keepsSize && !sharesKernel) await this.followSize(before, after, undo);
    });
    await releaseAll(this.networks, this.store, before, { gone: reserved, kept: await reservationsOf(this.networks, after) });
  }

  /** After a commit that {@link followLive} prepared. */
  followPorts(before: InstanceRecord, after: InstanceRecord): Promise<void> {
    return followPorts(this.networks, before, after);
  }

  async followSize(before: InstanceRecord, after: InstanceRecord, undo: Undo): Promise<void> {
    const [was, becomes] = [this.specs.volumeOf(before), this.specs.volumeOf(after)];
    if ((was.size ?? '') === (becomes.size ?? '') && (was.stateSize ?? '') === (becomes.stateSize ?? '')) return;
    // A disk that has grown stays so: its guest may use the room already.
    if (!INSTANCE_TYPES[after.type].sharesKernel) return this.sizes.resizeRoot(after);
    undo.add('restore the volume limit', () => this.volumes.setSize(was));
    await this.volumes.setSize(becomes);
  }

  /** @throws Fault before any operation is made. */
  checkRename(instance: InstanceRecord, post: InstancePost): void {
    requireName(instanceNameError, post.name);
    if (this.runtime.isRunning(instance.id)) throw invalid('Renaming of running instance not allowed');
    if (this.store.readNow((view) => findInstance(view, instance.project, post.name)) !== undefined)
      throw conflict(`Name "${post.name}" already in use`);
  }

  /** Waits for backups that are being made: their files are named after the instance, too. */
  async rename(caller: Caller, given: InstanceRecord, newName: string): Promise<void> {
    await this.backups.exclusive(instanceOwner(given.id), () => this.renameNow(caller, given, newName));
  }

  private async renameNow(caller: Caller, given: InstanceRecord, newName: string): Promise<void> {
    await this.runtime.exclusive(given.id, 'rename', async () => {
      const instance = await this.store.read((view) => existing(view, given.id));
      if (this.runtime.isRunning(instance.id)) throw invalid('Renaming of running instance not allowed');
      const volume = this.specs.volumeOf(instance);
      const cloudInitId = randomUUID();
      const newKey = instanceKey(instance.project, newName);
      const renamed = { ...volume, name: newName, key: newKey };
      await this.places.rename(volume, newName, async (undo) => {
        undo.add('restore the address reservations', () => Undo.run((inner) => reserveAll(this.networks, instance, inner)));
        await reserveAll(this.networks, { ...instance, name: newName }, undo);
        await this.volumes.rename(volume, newName, newKey);
        undo.add('rename the volume back', () => this.volumes.rename(renamed, instance.name, volume.key));
        await this.backups.follow(instancePlace(volume.key), instancePlace(newKey));
        undo.add('rename the backups back', () => this.backups.follow(instancePlace(newKey), instancePlace(volume.key)));
        await this.store.transaction(async (tx) => {
          if (findInstance(tx, instance.project, newName) !== undefined) throw conflict(`Name "${newName}" already in use`);
          await renameInstance(tx, instance.id, newName);
          await this.volumes.renameRow(tx, volume, newName);
          await instanceBackups.followOwner(tx, instance.id, newName);
          for (const backup of instanceBackups.list(tx, instance.id)) {
            const context = { old_name: `${instance.name}/${backup.name}` };
            tx.emit(backupEvent(caller, BACKUP_EVENTS, 'renamed', { ...instance, name: newName }, backup.name, context));
          }
          patchInstanceConfig(tx, instance.id, {
            'volatile.apply_template': instance.config['volatile.apply_template'] ?? 'rename',
            // A new name is a new machine to cloud-init: it runs again.
            'volatile.cloud-init.instance-id': cloudInitId,
          });
          tx.emit(eventOf(caller, 'instance-renamed', { project: instance.project, name: newName }, { old_name: instance.name }));
        });
      });
      // Names in DNS go by the instance's: what is known by the old one ends, now that nothing can fail any more.
      await releaseAll(this.networks, this.store, instance, { gone: await reservationsOf(this.networks, instance) });
      await followPorts(this.networks, instance, { ...instance, name: newName });
    });
  }

  /** @throws Fault before any operation is made. */
  checkDelete(instance: InstanceRecord): void {
    if (this.runtime.isRunning(instance.id)) throw invalid('Instance is running');
    if (isTrue(instance.expandedConfig['security.protection.delete'])) throw invalid('Instance is protected');
  }

  async remove(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    await this.runtime.exclusive(instance.id, 'delete', async () => {
      if (this.store.readNow((view) => findInstance(view, instance.project, instance.name))?.id !== instance.id)
        throw new Fault('not-found', 'Instance not found');
      this.checkDelete(instance);
      await this.foreign.check(this.specs.volumeOf(instance), { action: 'delete' });
      await this.removeNow(caller, instance);
    });
  }

  /** Called from within the instance's turn or after it ended by itself. */
  async removeAfterStop(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    if (this.runtime.isRunning(instance.id)) return;
    // An ephemeral instance has no client that could act on a refusal.
    await this.foreign.check(this.specs.volumeOf(instance), { action: 'delete', setsAside: true });
    await this.removeNow(caller, instance);
  }

  /**
   * The row goes first: from then on the instance does not exist. If the daemon dies before the directory is gone, the
   * note tells the next start to remove it.
   */
  private async removeNow(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    const volume = this.specs.volumeOf(instance);
    const gone = await reservationsOf(this.networks, instance).catch((error: unknown) => {
      // A broken network must not keep its instances from being deleted.
      this.log.warn({ err: error, instance: instance.name }, 'could not release the addresses of a deleted instance');
      return [];
    });
    const removeRow = (): Promise<void> =>
      Undo.run(async (undo) => {
        undo.add('restore the address reservations', () => Undo.run((inner) => reserveAll(this.networks, instance, inner)));
        await releaseAll(this.networks, this.store, instance, { gone });
        await this.removeRow(caller, instance, volume);
      });
    await this.places.removal(volume, removeRow, async () => {
      await this.runtime.driver(instance.type).forget({ id: instance.id, key: volume.key });
      await this.volumes.remove(volume);
      await this.backups.removeAll(instancePlace(volume.key));
    });
    for (const { network, nic } of gone) await this.networks.removePort(instance.project, network, nic);
  }

  private async removeRow(caller: Caller | undefined, instance: InstanceRecord, volume: InstanceVolume): Promise<void> {
    await this.store.transaction(async (tx) => {
      const snapshots = listInstanceSnapshotNames(tx, instance.project, instance.name);
      for (const backup of instanceBackups.list(tx, instance.id))
        tx.emit(backupEvent(caller, BACKUP_EVENTS, 'deleted', instance, backup.name));
      await deleteInstance(tx, instance.id);
      await this.volumes.removeRow(tx, volume);
      // Newest first, as the contract removes them.
      for (const snapshot of snapshots.reverse()) tx.emit(snapshotEvent(caller, 'instance-snapshot-deleted', instance, snapshot));
      tx.emit(eventOf(caller, 'instance-deleted', instance));
    });
  }
}

/** Changed by what the instance does, whoever else changes something about it. */
const SAID_BY_ITSELF = new Set(['volatile.last_state.power', READY_KEY]);

/** Any member may store the addresses of a NIC on an OVN network, also during a change of the instance. */
const isAddressOf = ({ expandedDevices }: InstanceRecord, key: string): boolean =>
  Object.keys(expandedDevices).some((device) => key === nicAddressesKey(device));

/** Whoever waited for its turn goes by the id: the name may have passed to another instance. @throws Fault `not-found` */
function existing(view: View, id: number): InstanceRecord {
  const instance = findInstanceById(view, id);
  if (instance === undefined) throw notFound('Instance not found');
  return instance;
}

/** A container that an earlier daemon started: the rules of its interfaces are not known, and so set or removed anew. */
const asFound = <Spec extends InstanceSpec>(spec: Spec): Spec => ({
  ...spec,
  nics: spec.nics.map((nic) => ({ ...nic, rules: NO_NIC_RULES })),
});

/** Clients send back what they were shown: volatile keys they leave out are kept, as the daemon needs them. */
function keepVolatile(current: InstanceRecord, put: InstancePut): Record<string, string> {
  const kept = Object.entries(current.config).filter(
    ([key]) => key.startsWith('volatile.') && put.config[key] === undefined && (KEPT.has(key) || isAddressOf(current, key)),
  );
  return { ...Object.fromEntries(kept), ...put.config };
}

const IDMAP_KEYS = ['volatile.idmap.base', 'volatile.idmap.current', 'volatile.idmap.next', 'volatile.last_state.idmap'];

/** Files on disk belong to the ids of this map: who forgets it would find them owned by somebody else. */
function refuseLostIdmap(current: InstanceRecord, put: InstancePut): void {
  const isLost = IDMAP_KEYS.some((key) => current.config[key] !== undefined && (put.config[key] ?? '') === '');
  if (isLost) throw invalid("Volatile idmap keys can't be deleted by the user");
}

/** Without these an instance is not itself any more. Others a user may drop, to have them made anew. */
const KEPT = new Set([
  'volatile.uuid',
  'volatile.uuid.generation',
  'volatile.last_state.power',
  'volatile.base_image',
  'volatile.apply_template',
  'volatile.cloud-init.instance-id',
]);

function checkRootDisk(current: InstanceRecord, devices: InstanceRecord['expandedDevices']): void {
  const before = rootDisk(current.expandedDevices)[1]['pool'];
  let after: string | undefined;
  try {
    after = rootDisk(devices)[1]['pool'];
  } catch (cause) {
    throw new Fault('invalid', `Invalid devices: Failed detecting root disk device: ${(cause as Error).message}`, {}, { cause });
  }
  if (before !== after) throw invalid('Cannot update root disk device pool name');
}

/** The writable part of an instance, as PATCH merges into it. */
export const putOf = (record: InstanceRecord): InstancePut => ({
  architecture: architectureOf(record.architecture),
  config: record.config,
  devices: record.devices,
  ephemeral: record.ephemeral,
  profiles: [...record.profiles],
  stateful: record.stateful,
  description: record.description,
});

const disksOf = ({ expandedDevices }: InstanceRecord): unknown =>
  new Map(Object.entries(expandedDevices).flatMap(([name, device]) => (device['type'] === 'disk' ? [[name, { ...device }]] : [])));

const rootSizeOf = ({ expandedDevices }: InstanceRecord): string | undefined => rootDisk(expandedDevices)[1]['size'];
