import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { ContainerSpec, InstanceSpec, VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { NicAttachments } from '../../networks/nics/nic-attachments.service.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { withConfig } from '../core/with-config.js';
import type { DeviceHandler, DeviceOwner, DeviceType, HeldResources } from './device-type.js';
import { DEVICE_TYPES, typesFor } from './registry.js';
import { DependentSnapshots } from '../../storage/dependents/dependent-snapshots.js';

/** Runs a hook of {@link DeviceHandler} for all device types. The hooks are described there. */
@Injectable()
export class InstanceDevices {
  private readonly handlers: ReadonlyMap<DeviceType, DeviceHandler | undefined>;

  constructor(
    @StoreOf store: Store,
    @Settings settings: Settings,
    @Inject(NicAttachments) networks: NicAttachments,
    @InstanceVolumes volumes: InstanceVolumes,
    @Inject(DependentSnapshots) dependents: DependentSnapshots,
    @Log private readonly log: Log,
  ) {
    this.handlers = new Map(DEVICE_TYPES.map((type) => [type, type.handler?.({ store, settings, networks, volumes, dependents })]));
  }

  /** @param running The instance before a live update. Undefined for a start. @throws Fault naming the device */
  async withRunKeys(instance: InstanceRecord, running?: InstanceRecord): Promise<InstanceRecord> {
    const keys: ConfigMap = {};
    for (const handler of this.inOrder('runKeys')) Object.assign(keys, await handler.runKeys?.(instance, running));
    return withConfig(instance, keys);
  }

  keysAfterStart(instance: InstanceRecord): ConfigMap {
    return Object.fromEntries(
      this.inOrder('keysAfterStart').flatMap((handler) => Object.entries(handler.keysAfterStart?.(instance) ?? {})),
    );
  }

  /** Call before the commit. */
  async reserve(instance: DeviceOwner, undo: Undo, before?: DeviceOwner): Promise<void> {
    for (const handler of this.inOrder('reserve')) await handler.reserve?.(instance, undo, before);
  }

  async confirm(instance: DeviceOwner): Promise<void> {
    for (const handler of this.inOrder('confirm')) await handler.confirm?.(instance);
  }

  /** @param bare A spec without devices. @throws Fault naming the device */
  render(bare: InstanceSpec, instance: InstanceRecord, applied?: InstanceSpec): Promise<InstanceSpec> {
    return bare.type === 'container'
      ? this.renderContainer(bare, instance, applied?.type === 'container' ? applied : undefined)
      : this.renderVm(bare, instance, applied?.type === 'virtual-machine' ? applied : undefined);
  }

  /** @param running The instance before a live update. Undefined for a start. @throws Fault naming the device */
  async prepare(spec: InstanceSpec, instance: InstanceRecord, running?: InstanceRecord): Promise<void> {
    if (spec.type !== 'container') return;
    for (const handler of this.inOrder('prepareContainer')) await handler.prepareContainer?.(spec, instance, running);
  }

  renderKnown(bare: InstanceSpec, instance: InstanceRecord): InstanceSpec {
    return this.inOrder('renderKnown').reduce((spec, handler) => handler.renderKnown?.(spec, instance) ?? spec, bare);
  }

  /** Call after the commit of a new instance, and before a start. */
  async attach(instance: DeviceOwner, before?: DeviceOwner): Promise<void> {
    for (const handler of this.inOrder('attach')) await handler.attach?.(instance, before);
  }

  /** Call after the commit of a change: detaches the old devices and attaches the new ones. @param after Undefined: it was deleted. */
  async reattach(before: InstanceRecord, after: DeviceOwner | undefined): Promise<void> {
    await (await this.held(before)).detach(after);
    if (after !== undefined) await this.attach(after, before);
  }

  /** Ends all reservations that the instance has on this member under its present name. */
  async release(instance: InstanceRecord): Promise<void> {
    await (await this.held(instance)).release();
  }

  async held(instance: InstanceRecord): Promise<HeldResources> {
    return combined(await Promise.all(this.inOrder('held').map(async (handler) => handler.held?.(instance))));
  }

  /** Like {@link held}, but skips a type that fails: a broken network must not block the deletion of its instances. */
  async heldForDeletion(instance: InstanceRecord): Promise<HeldResources> {
    const skip = (error: unknown): undefined => {
      this.log.warn({ err: error, instance: instance.name }, 'could not release the addresses of a deleted instance');
    };
    return combined(await Promise.all(this.inOrder('held').map(async (handler) => handler.held?.(instance).catch(skip))));
  }

  private async renderContainer(bare: ContainerSpec, instance: InstanceRecord, applied?: ContainerSpec): Promise<ContainerSpec> {
    let spec = bare;
    for (const handler of this.inOrder('renderContainer')) spec = (await handler.renderContainer?.(spec, instance, applied)) ?? spec;
    return spec;
  }

  private async renderVm(bare: VmSpec, instance: InstanceRecord, applied?: VmSpec): Promise<VmSpec> {
    let spec = bare;
    for (const handler of this.inOrder('renderVm')) spec = (await handler.renderVm?.(spec, instance, applied)) ?? spec;
    return spec;
  }

  private inOrder(hook: keyof DeviceHandler): DeviceHandler[] {
    return typesFor(hook).flatMap((type) => this.handlers.get(type) ?? []);
  }
}

const combined = (parts: readonly (HeldResources | undefined)[]): HeldResources => ({
  async release(kept) {
    for (const part of parts) await part?.release(kept);
  },
  async detach(kept) {
    for (const part of parts) await part?.detach(kept);
  },
});
