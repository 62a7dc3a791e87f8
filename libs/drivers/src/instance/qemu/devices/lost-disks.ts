import type { DeviceMatch, DiskLoss } from '../../guest-reports.js';
import { diskMatch } from './qemu-disks.js';
import { isDeviceId } from '../options/qemu-names.js';
import type { QmpClient, QmpEvent } from '../monitor/qmp-client.js';

/** A tray that the guest closes within this time was no ejection, in milliseconds. */
const TRAY_GRACE_MS = 3_000;

/** Devices whose removal a request waits for, by connection. */
const awaited = new WeakMap<QmpClient, Set<string>>();

/** Runs `removal`, during which the guest is expected to release the device. */
export async function expectingRelease(monitor: QmpClient, id: string, removal: () => Promise<void>): Promise<void> {
  const ids = awaited.get(monitor) ?? new Set<string>();
  awaited.set(monitor, ids.add(id));
  try {
    await removal();
  } finally {
    ids.delete(id);
  }
}

/** Notices the disks that a guest gives up by itself. */
export class LostDisks {
  /** By QEMU's id of the drive. A reset closes trays without an event, so QEMU cannot be asked later. */
  private readonly openTrays = new Map<string, NodeJS.Timeout>();

  constructor(
    private readonly monitor: () => QmpClient,
    private readonly tell: (loss: DiskLoss, concerns: DeviceMatch) => void,
  ) {}

  hear({ event, data }: QmpEvent): void {
    if (event === 'DEVICE_TRAY_MOVED') {
      const id = String(data['id']);
      this.forget(id);
      if (data['tray-open'] === true) this.opened(id);
    }
    const { device } = data;
    if (event !== 'DEVICE_DELETED' || typeof device !== 'string' || !isDeviceId(device)) return;
    for (const id of this.openTrays.keys()) if (id.split('/').includes(device)) this.forget(id);
    if (awaited.get(this.monitor())?.has(device) !== true) this.tell('released', diskMatch([device]));
  }

  /** Finds the trays that the guest opened while no daemon listened. */
  async catchUp(): Promise<void> {
    const drives = await this.monitor().run<readonly { readonly qdev?: string; readonly tray_open?: boolean }[]>('query-block');
    for (const { qdev, tray_open: isOpen } of drives) if (isOpen === true && qdev !== undefined) this.opened(qdev);
  }

  /** Installers eject their ISO right before they reboot or power off. @returns Whether a tray was open. */
  reportOpenTrays(): boolean {
    const ids = [...this.openTrays.keys()];
    for (const id of ids) this.ejected(id);
    return ids.length > 0;
  }

  close(): void {
    for (const id of this.openTrays.keys()) this.forget(id);
  }

  private opened(id: string): void {
    this.forget(id);
    this.openTrays.set(id, setTimeout(() => this.ejected(id), TRAY_GRACE_MS).unref());
  }

  private ejected(id: string): void {
    this.forget(id);
    this.tell('ejected', diskMatch([id]));
  }

  private forget(id: string): void {
    clearTimeout(this.openTrays.get(id));
    this.openTrays.delete(id);
  }
}
