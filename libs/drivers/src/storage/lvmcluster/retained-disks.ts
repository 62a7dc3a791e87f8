import type { PoolSpec, VolumeRef } from '../contract/specs.js';
import { disksOf, volumePath } from '../layout/volume-layout.js';
import { deviceOf, isActive } from '../lvm/logical-volumes.js';
import { type OnProblem, reporting, runOk } from '../programs/programs.js';

/** The time that a VM gets to open a disk after it was borrowed. */
const OPENING_MS = 60_000;
const ROUND_MS = 10_000;

/** The custom disks of other members that are active here. Their holders cannot change them, so each goes back when no VM has it open. */
export class RetainedDisks {
  /** By device. */
  private readonly retained = new Map<string, { readonly volume: VolumeRef; readonly sinceMs: number }>();
  private timer: NodeJS.Timeout | undefined;
  private round: Promise<void> | undefined;

  /** @param giveBack Asks {@link isIdle} while holding the volume's lock. */
  constructor(
    private readonly pool: PoolSpec,
    private readonly giveBack: (volume: VolumeRef) => Promise<void>,
    private readonly onProblem: OnProblem,
  ) {}

  add(volume: VolumeRef): void {
    this.retained.set(this.deviceOf(volume), { volume, sinceMs: performance.now() });
    this.timer ??= setInterval(() => void (this.round ??= this.sweep().finally(() => (this.round = undefined))), ROUND_MS).unref();
  }

  delete(volume: VolumeRef): void {
    this.retained.delete(this.deviceOf(volume));
  }

  async isIdle(volume: VolumeRef): Promise<boolean> {
    const mapping = this.retained.get(this.deviceOf(volume));
    return mapping !== undefined && performance.now() - mapping.sinceMs >= OPENING_MS && !(await this.isOpen(volume));
  }

  /** Whether a program on this host has the volume's disk open. */
  async isOpen(volume: VolumeRef): Promise<boolean> {
    const device = this.deviceOf(volume);
    return (await isActive(device)) && Number(await runOk(['dmsetup', 'info', '--columns', '--noheadings', '-o', 'open', device])) !== 0;
  }

  async stop(): Promise<void> {
    clearInterval(this.timer);
    await this.round;
  }

  private async sweep(): Promise<void> {
    for (const { volume } of [...this.retained.values()])
      await reporting(this.onProblem, `Failed to release volume "${volume.diskName}"`, () => this.giveBack(volume));
  }

  private deviceOf(volume: VolumeRef): string {
    return deviceOf(disksOf(this.pool), volumePath(disksOf(this.pool), volume));
  }
}
