import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { DeviceMatch, DiskLoss } from '@incus/drivers/instance/guest-reports.js';
import { Log } from '../../core/log.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { setDeviceOption } from '../devices/device-override.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import type { DeviceEntry } from '../core/device-selectors.js';
import { attachedDisks } from '../devices/disk/disk-selectors.js';
import { runningSpec } from '../spec/running-spec.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** Guests eject these after each use, and need them again at their next boot. */
const GENERATED = ['agent:config', 'cloud-init:config'];

const without = (spec: VmSpec, name: string): VmSpec => ({
  ...spec,
  disks: spec.disks.filter(({ device }) => device !== name),
});

/**
 * Keeps a VM and its configuration equal when the guest gives up a disk. An ejected CD-ROM gets `attached=false`. Any other disk is
 * attached again: its removal was reported as failed, or was never requested.
 */
@Injectable()
export class LostDisksService {
  /** Ejected CD-ROMs that wait for the instance's lock. */
  private readonly ejected = new Map<number, DeviceEntry[]>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  /** Handles a driver's report. */
  follow(id: number, loss: DiskLoss, concerns: DeviceMatch): void {
    const disk = attachedDisks(this.current(id)?.expandedDevices ?? {}).find(([name]) => concerns(name));
    if (disk === undefined || (loss === 'ejected' && GENERATED.includes(disk[1]['source'] ?? ''))) return;
    if (loss === 'ejected') this.ejected.set(id, [...(this.ejected.get(id) ?? []), disk]);
    const handle = this.runtime.handle(id);
    const work = async (): Promise<void> => {
      if (loss === 'ejected') await this.recordEjected(id);
      // A new QEMU has all disks.
      else if (this.runtime.handle(id) === handle) await this.attachAgain(id, disk[0]);
    };
    this.runtime
      .exclusive(id, 'update', work)
      .catch((error: unknown) => this.warn(id, `The guest ${loss} disk ${quote(disk[0])}, which is still configured: ${messageOf(error)}`));
  }

  /** Must be called while holding the instance's lock, also before a start: a restart has the lock while the guest ejects. Never fails. */
  async recordEjected(id: number): Promise<void> {
    const disks = this.ejected.get(id) ?? [];
    this.ejected.delete(id);
    for (const disk of disks)
      await this.detach(id, disk).catch((error: unknown) =>
        this.warn(id, `Could not detach disk ${quote(disk[0])}, which the guest ejected. Remove the device: ${messageOf(error)}`),
      );
  }

  private async detach(id: number, [name, ejected]: DeviceEntry): Promise<void> {
    const instance = this.current(id);
    // A change in between may have put a different ISO into the drive.
    const disk = instance?.expandedDevices[name];
    if (instance === undefined || disk?.['source'] !== ejected['source'] || disk?.['pool'] !== ejected['pool']) return;
    const handle = this.runtime.handle(id);
    // A saved state has the drive. Its open tray is found again when the VM resumes.
    if (handle === undefined && instance.stateful) return;
    this.peers.gate.requireSettings({}, {}, { before: { [name]: ejected }, after: { [name]: { ...ejected, attached: 'false' } } });
    const spec = handle === undefined ? undefined : await runningSpec(this.runtime, this.specs, instance);
    if (spec !== undefined) this.runtime.setApplied(id, spec);
    await setDeviceOption(this.store, id, name, { attached: 'false' });
    if (handle === undefined || spec?.type !== 'virtual-machine') return;
    try {
      await this.runtime.driver(instance.type).update(spec, without(spec, name), handle);
    } catch (error) {
      // A VM that reboots or powers off in the meantime starts without the drive.
      if (await this.runtime.untilStopped(id, 1_000)) return;
      throw error;
    }
    this.runtime.setApplied(id, without(spec, name));
  }

  private async attachAgain(id: number, name: string): Promise<void> {
    const [instance, handle] = [this.current(id), this.runtime.handle(id)];
    if (instance === undefined || handle === undefined) return;
    const spec = await runningSpec(this.runtime, this.specs, instance);
    if (spec.type !== 'virtual-machine' || !spec.disks.some(({ device }) => device === name)) return;
    const driver = this.runtime.driver(instance.type);
    // QEMU still has the file open.
    await driver.update(spec, without(spec, name), handle);
    this.runtime.setApplied(id, without(spec, name));
    await driver.update(without(spec, name), spec, handle);
    this.runtime.setApplied(id, spec);
    this.warn(id, `The guest released disk ${quote(name)} late or by itself, and got it back. To detach it, remove the device`);
  }

  private warn(id: number, text: string): void {
    const instance = this.current(id);
    if (instance === undefined) return;
    this.log.warn({ instance: instance.name, project: instance.project, reason: text }, 'a guest gave up a disk');
    this.warnings.report({ kind: 'diskReleased', message: `Instance ${quote(instance.name)}: ${text}`, entity: { type: 'instance', id } });
  }

  private current(id: number): InstanceRecord | undefined {
    return this.store.readNow((view) => findInstanceById(view, id));
  }
}
